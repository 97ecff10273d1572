import { type HistoryLine, type SentRun, type StoredRun, UNREADABLE } from '../history.ts';
import { GrowingInts } from './growing.ts';
import { Findings, type GuaranteeChecker, type Operation } from './operation.ts';
import { message } from './seen-log.ts';

/** Value of `receive`. */
interface Received {
  readonly group: string;
  readonly topic: string;
  readonly runs: readonly (readonly [stream: string, n: number | string, count: number])[];
}

/** Messages of a stream that a group got. */
interface Got {
  /** By message number: history index at which the message first came; −1 = it did not. */
  readonly firstAt: GrowingInts;
  /** Messages that came after a later one, and that one. */
  readonly late: Map<number, number>;
  last: number;
}

interface Group {
  readonly topic: string;
  readonly streams: Map<string, Got>;
  /** Begin of the last wait after which the group had consumed everything. */
  drainedNs: number;
  /** Reported drops that have not explained a missing message yet. */
  dropped: number;
}

/**
 * For clients that tell neither queue nor offset: a group gets every message that was acknowledged before it had
 * consumed everything, gets messages of one key in order, and none that was not sent. A message may come again, and may
 * be stored twice if its client sent it again. One whose send had no answer may be stored at any later time. Each
 * reported drop excuses one missing message.
 */
export class ReceivedChecker implements GuaranteeChecker {
  readonly name = 'received';
  readonly guarantee = "RocketMQ's clients get every acknowledged message, and those of a key in order.";
  readonly #findings = new Findings(this.name);
  /** By stream: one past the highest message number whose send has begun. */
  readonly #begun = new Map<string, number>();
  readonly #acknowledged: { readonly topic: string; readonly run: StoredRun; readonly line: HistoryLine }[] = [];
  readonly #groups = new Map<string, Group>();
  #received = 0;
  #again = 0;

  invoked({ f, value }: HistoryLine): void {
    if (f === 'receive') {
      const { group, topic } = value as Received;
      if (!this.#groups.has(group)) this.#groups.set(group, { topic, streams: new Map(), drainedNs: -1, dropped: 0 });
    }
    if (f !== 'send') return;
    for (const [stream, n, count] of (value as { runs: readonly SentRun[] }).runs)
      this.#begun.set(stream, Math.max(this.#begun.get(stream) ?? 0, n + count));
  }

  operation({ f, type, invoked, completed }: Operation): void {
    if (completed === null || type === 'fail') return;
    if (f === 'send') {
      const { topic, runs } = completed.value as { topic: string; runs: readonly StoredRun[] };
      for (const run of runs) if (run[4] === null) this.#acknowledged.push({ topic, run, line: completed });
    } else if (f === 'receive') this.#receive(completed);
    else if (f === 'drain' && type === 'ok') {
      const { group: name, dropped = 0 } = completed.value as { group: string; dropped?: number };
      const group = this.#groups.get(name);
      if (group === undefined) return;
      group.drainedNs = Math.max(group.drainedNs, invoked.time);
      group.dropped = Math.max(group.dropped, dropped);
    }
  }

  end() {
    for (const [name, group] of this.#groups)
      for (const { topic, run, line } of this.#acknowledged)
        if (topic === group.topic) this.#checkRun(name, group, run, line);
    return this.#findings.all;
  }

  seen(): number {
    return this.#received;
  }

  looked(): string {
    return `${this.#received} messages in ${this.#groups.size} groups, ${this.#again} came again`;
  }

  #checkRun(name: string, group: Group, [stream, first, count]: StoredRun, { time, index }: HistoryLine): void {
    const { topic, streams, drainedNs } = group;
    const got = streams.get(stream);
    for (let n = first; n < first + count; n++) {
      const gotAt = got?.firstAt.get(n) ?? -1;
      const later = got?.late.get(n);
      if (gotAt < 0 && time < drainedNs && group.dropped-- <= 0)
        this.#findings.add(`${message(stream, n)} was acknowledged in ${topic}, and ${name} never got it`, index);
      if (later !== undefined)
        this.#findings.add(`${name} got ${message(stream, n)} after ${message(stream, later)}`, index, gotAt);
    }
  }

  #receive({ value, index }: HistoryLine): void {
    const { group: name, runs } = value as Received;
    const group = this.#groups.get(name) as Group;
    for (const [stream, first, count] of runs) {
      if (stream === UNREADABLE || typeof first !== 'number')
        this.#findings.add(`${name} got bytes that were not sent: ${first}`, index);
      else for (let n = first; n < first + count; n++) this.#got(name, group, stream, n, index);
    }
  }

  #got(name: string, { streams }: Group, stream: string, n: number, index: number): void {
    if (n >= (this.#begun.get(stream) ?? 0)) {
      this.#findings.add(`${name} got ${message(stream, n)}, which was not sent yet`, index);
      return;
    }
    const got = streams.get(stream) ?? { firstAt: new GrowingInts(-1), late: new Map(), last: -1 };
    streams.set(stream, got);
    if (got.firstAt.get(n) >= 0) {
      this.#again++;
      return;
    }
    this.#received++;
    got.firstAt.set(n, index);
    if (n < got.last && !stream.endsWith('/-')) got.late.set(n, got.last);
    got.last = Math.max(got.last, n);
  }
}
