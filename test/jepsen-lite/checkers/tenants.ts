import type { HistoryLine } from '../history.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';

/** The key of the tenant that floods, and the number of its jobs that wait. */
export const FLOOD = 'flood';
export const FLOOD_BACKLOG = 4_000;
/** Of each key. */
export const CONCURRENCY = 4;
export const INVISIBLE_MS = 3_000;
/** The flood goes on while a quiet job is invisible after a lost answer, and while a new leader reads the keys. */
export const MAX_OVERTAKING = FLOOD_BACKLOG / 2;
/** Log time may run a little faster than the clock of the history. */
const HELD_NS = 0.9 * INVISIBLE_MS * 1e6;

interface Job {
  readonly id: string;
  readonly key: string;
}

/** A quiet tenant's job does not wait for the flood, and no key has more jobs in progress than its limit. */
export class TenantsChecker implements GuaranteeChecker {
  readonly name = 'fairness';
  readonly guarantee = 'A quiet key does not wait for a flood, and no key exceeds its limit.';
  readonly #findings = new Findings(this.name);
  /** Confirmed quiet jobs that were not popped, with the number of the flood's deliveries before them. */
  readonly #waiting = new Map<string, { readonly index: number; readonly flooded: number }>();
  readonly #served = new Set<string>();
  /** Popped jobs whose acknowledgement has not begun. Each holds a place until `untilNs` at least. */
  readonly #held = new Map<string, { readonly key: string; readonly untilNs: number }>();
  #flooded = 0;
  #mostOvertaking = 0;

  invoked({ f, value }: HistoryLine): void {
    if (f === 'tenant-ack') for (const { id } of (value as { jobs: readonly Job[] }).jobs) this.#held.delete(id);
  }

  operation({ f, type, invoked, completed }: Operation): void {
    if (type !== 'ok' || completed === null) return;
    if (f === 'tenant-pop')
      for (const job of (completed.value as { jobs: readonly Job[] }).jobs) this.#popped(job, invoked, completed);
    if (f !== 'tenant-add') return;
    const { id } = completed.value as Job;
    if (!this.#served.has(id)) this.#waiting.set(id, { index: completed.index, flooded: this.#flooded });
  }

  end(): readonly Anomaly[] {
    for (const [id, { index }] of this.#waiting) this.#findings.add(`job ${id} was never delivered`, index);
    return this.#findings.all;
  }

  seen(): number {
    return this.#served.size;
  }

  looked(): string {
    return `${this.#served.size} quiet jobs beside ${this.#flooded} of a flood, of which at most ${this.#mostOvertaking} went before one`;
  }

  #popped({ id, key }: Job, invoked: HistoryLine, { time, index }: HistoryLine): void {
    this.#held.set(id, { key, untilNs: invoked.time + HELD_NS });
    const held = [...this.#held.values()].filter((each) => each.key === key && each.untilNs > time).length;
    if (held > CONCURRENCY) this.#findings.add(`${held} jobs of key ${key} are in progress`, index);
    if (key === FLOOD) this.#flooded++;
    else this.#served.add(id);
    const added = this.#waiting.get(id);
    if (added === undefined) return;
    this.#waiting.delete(id);
    const overtaking = this.#flooded - added.flooded;
    this.#mostOvertaking = Math.max(this.#mostOvertaking, overtaking);
    if (overtaking > MAX_OVERTAKING)
      this.#findings.add(`job ${id} waited for ${overtaking} jobs of the flood`, added.index, index);
  }
}
