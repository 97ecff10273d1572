import type { HistoryLine } from '../history.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';

interface Attempt {
  readonly id: string;
  readonly key: string;
  readonly windowMs: number;
  readonly index: number;
  /** The newest log time that was read when it was sent. */
  readonly notBeforeMs: number;
  /** Index of the line that calls it a duplicate. */
  droppedAt?: number;
  isRefused?: boolean;
  storedMs?: number;
}

/**
 * Stored messages with one deduplication key lie at least a window apart, in the log time of one broker group. A
 * duplicate is never read, and has an original whose window had not ended when it was sent. An original that nobody
 * read may have been deleted, so it counts.
 */
export class DedupChecker implements GuaranteeChecker {
  readonly name = 'deduplication';
  readonly guarantee = 'A deduplication key admits one message in its window, and drops only duplicates.';
  readonly #attempts = new Map<string, Attempt>();
  #logMs = 0;

  invoked({ f, value, index }: HistoryLine): void {
    if (f !== 'dedup-send') return;
    const sent = value as Pick<Attempt, 'id' | 'key' | 'windowMs'>;
    this.#attempts.set(sent.id, { ...sent, index, notBeforeMs: this.#logMs });
  }

  operation({ f, type, completed }: Operation): void {
    if (completed === null || (f !== 'dedup-send' && f !== 'dedup-read')) return;
    const { id, duplicate, logMs } = completed.value as { id: string; duplicate?: boolean; logMs?: number };
    const attempt = this.#attempts.get(id);
    if (attempt === undefined) return;
    if (duplicate === true) attempt.droppedAt = completed.index;
    if (type === 'fail') attempt.isRefused = true;
    if (logMs === undefined) return;
    attempt.storedMs = logMs;
    this.#logMs = Math.max(this.#logMs, logMs);
  }

  end(): readonly Anomaly[] {
    const findings = new Findings(this.name);
    for (const [key, attempts] of Map.groupBy(this.#attempts.values(), (attempt) => attempt.key)) {
      const stored = attempts.flatMap(({ storedMs, ...rest }) =>
        storedMs === undefined ? [] : [{ ...rest, storedMs }],
      );
      stored.sort((a, b) => a.storedMs - b.storedMs);
      for (const [at, { id, index, storedMs, droppedAt, isRefused }] of stored.entries()) {
        if (droppedAt !== undefined || isRefused === true)
          findings.add(`${id} was dropped or refused, and is stored`, index);
        const before = stored[at - 1];
        if (before !== undefined && storedMs < before.storedMs + before.windowMs)
          findings.add(`${id} was stored within the window of ${before.id}, with key ${key}`, before.index, index);
      }
      const originals = attempts.filter(({ droppedAt, isRefused }) => droppedAt === undefined && isRefused !== true);
      for (const { id, index, droppedAt, notBeforeMs } of attempts) {
        if (droppedAt === undefined) continue;
        const isOpen = (other: Attempt): boolean =>
          other.index < droppedAt && (other.storedMs ?? Infinity) + other.windowMs > notBeforeMs;
        if (!originals.some(isOpen))
          findings.add(`${id} was dropped, and no window of key ${key} was open`, index, droppedAt);
      }
    }
    return findings.all;
  }

  seen(): number {
    return this.#attempts.size;
  }

  looked(): string {
    const duplicates = [...this.#attempts.values()].filter(({ droppedAt }) => droppedAt !== undefined);
    return `${this.#attempts.size} sends with a key, ${duplicates.length} duplicates`;
  }
}
