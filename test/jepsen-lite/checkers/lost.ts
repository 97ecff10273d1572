import type { HistoryLine, SentRun } from '../history.ts';
import { Findings, type GuaranteeChecker, type Operation } from './operation.ts';
import { type AcknowledgedRun, message, type SeenLog, type SeenQueue } from './seen-log.ts';

/**
 * Every acknowledged message is in the log: at the acknowledged offset, or anywhere if the acknowledgement had none.
 * Uses everything that readers saw, and the final reading of the whole topic. Messages acknowledged after that reading
 * began are not checked. Messages that retention deleted before any reader saw them cannot be checked, and are counted.
 */
export class LostChecker implements GuaranteeChecker {
  readonly name = 'lost';
  readonly guarantee = 'Every acknowledged message is in the log, at its offset.';
  readonly #log: SeenLog;
  /** Stored half messages whose transactions are planned to commit. */
  readonly #halves: HistoryLine[] = [];
  /** By topic: the time when all half messages had an outcome. */
  readonly #settled = new Map<string, number>();
  readonly #seen = new Map<string, boolean>();
  /** By queue: the number of acknowledged messages that retention deleted before any reader saw them. */
  readonly unjudged = new Map<string, number>();

  constructor(log: SeenLog) {
    this.#log = log;
  }

  operation({ f, type, completed }: Operation): void {
    if (type !== 'ok' || completed === null) return;
    if (f === 'begin' && (completed.value as Half).plan === 'commit') this.#halves.push(completed);
    else if (f === 'settle') this.#settled.set((completed.value as Half).topic, completed.time);
  }

  end() {
    const findings = new Findings(this.name);
    for (const queue of this.#log.queueList)
      for (const run of queue.acknowledged) this.#checkPlaced(findings, queue, run);
    for (const run of this.#log.placeless) this.#checkPlaceless(findings, run);
    for (const half of this.#halves) this.#checkHalf(findings, half);
    return findings.all;
  }

  seen(): number {
    return this.#log.acknowledgedMessages + this.#halves.length;
  }

  looked(): string {
    return `${this.#log.acknowledgedMessages} acknowledged messages, ${this.#halves.length} half messages to be committed`;
  }

  #checkPlaced(findings: Findings, queue: SeenQueue, { stream, n, count, offset, completed }: AcknowledgedRun): void {
    const { final } = queue;
    for (let at = 0; at < count; at++) {
      const place = (offset as number) + at;
      const found = queue.streamAt.get(place);
      if (found === stream.id && queue.numberAt.get(place) === n + at) continue;
      const said = `${message(stream.name, n + at)} was acknowledged at ${queue.name}@${place}`;
      if (found >= 0)
        findings.add(
          `${said}, where ${this.#log.messageAt(queue, place)} is`,
          completed.index,
          queue.readAt.get(place),
        );
      else if (final !== null && place < final.min)
        this.unjudged.set(queue.name, (this.unjudged.get(queue.name) ?? 0) + 1);
      else if (final !== null && completed.time < final.beganTime)
        findings.add(`${said}, and nothing is there: the queue was read to ${final.next}`, completed.index);
    }
  }

  #checkPlaceless(findings: Findings, { stream, n, count, completed }: AcknowledgedRun): void {
    const { topic } = completed.value as { topic: string };
    if (!this.#wasReadAfter(topic, completed.time)) return;
    for (let at = 0; at < count; at++) {
      if (stream.queueOf.get(n + at) < 0)
        findings.add(`${message(stream.name, n + at)} was acknowledged in ${topic}, and never came`, completed.index);
    }
  }

  #checkHalf(findings: Findings, { value, index, time }: HistoryLine): void {
    const { topic, runs } = value as Half;
    const settled = this.#settled.get(topic) ?? Number.NEGATIVE_INFINITY;
    if (settled < time || !this.#wasReadAfter(topic, settled)) return;
    for (const [stream, n] of runs) {
      if (this.#log.stream(stream).queueOf.get(n) < 0)
        findings.add(`${message(stream, n)} was committed in ${topic}, and never came`, index);
    }
  }

  /**
   * Whether all known queues of the topic were read to the end after `time`, and every deleted message was read before.
   */
  #wasReadAfter(topic: string, time: number): boolean {
    const queues = this.#log.queueList.filter(({ name }) => name.startsWith(`${topic}/`));
    return (
      queues.length > 0 &&
      queues.every(({ final }) => final !== null && time < final.beganTime) &&
      this.#isSeen(topic, queues)
    );
  }

  /** Whether other readers saw all messages that retention deleted before the final reading. */
  #isSeen(topic: string, queues: readonly SeenQueue[]): boolean {
    let seen = this.#seen.get(topic);
    if (seen === undefined) {
      seen = queues.every(({ final, streamAt }) => {
        for (let offset = 0; offset < (final?.min ?? 0); offset++) if (streamAt.get(offset) < 0) return false;
        return true;
      });
      this.#seen.set(topic, seen);
    }
    return seen;
  }
}

/** Value of `begin` and `settle`. */
interface Half {
  readonly topic: string;
  readonly runs: readonly SentRun[];
  readonly plan?: string;
}
