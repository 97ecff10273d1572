import { type HistoryLine, type ReadRun, type SentRun, type StoredRun, UNREADABLE } from '../history.ts';
import { GrowingInts } from './growing.ts';
import { type Checker, type Operation, shownBy } from './operation.ts';

/** Messages of one producer and key. */
export interface Stream {
  readonly id: number;
  readonly name: string;
  /** Whether the messages have an ordering key, so that their order is guaranteed. */
  readonly keyed: boolean;
  /** One past the highest message number whose send has begun. */
  begun: number;
  /** By message number: queue and offset where the message was first read; −1 = not read. */
  readonly queueOf: GrowingInts;
  readonly offsetOf: GrowingInts;
  /** By message number: history index at which its send failed; −1 = it did not. */
  readonly refusedAt: GrowingInts;
}

/** The content of a queue, combined from all readers. */
export interface SeenQueue {
  readonly id: number;
  readonly name: string;
  /** By offset: stream and number of the message, and the history index at which it was first read. */
  readonly streamAt: GrowingInts;
  readonly numberAt: GrowingInts;
  readonly readAt: GrowingInts;
  /** One past the highest offset read. */
  end: number;
  readonly acknowledged: AcknowledgedRun[];
  /** The reading of the whole queue at the end of the run. */
  final: FinalRead | null;
}

/** Acknowledged messages with consecutive numbers and offsets. */
export interface AcknowledgedRun {
  readonly stream: Stream;
  readonly n: number;
  readonly count: number;
  /** Offset of the first message; null: acknowledged without an offset. */
  readonly offset: number | null;
  readonly invoked: HistoryLine;
  readonly completed: HistoryLine;
}

export interface FinalRead {
  readonly min: number;
  next: number;
  max: number;
  /** Start of the last part of the reading: it must include all messages acknowledged before. */
  beganTime: number;
}

/** A contradiction in the log, such as two messages at one offset, or one message at two offsets. */
export interface Clash {
  readonly text: string;
  readonly indexes: readonly number[];
}

export const message = (stream: string, n: number | string): string => `${stream}:${n}`;

/** Indexes all sent, acknowledged and read messages by offset and by message number, for the other checkers. */
export class SeenLog implements Checker {
  readonly name = 'log';
  readonly streams = new Map<string, Stream>();
  readonly streamList: Stream[] = [];
  readonly queues = new Map<string, SeenQueue>();
  readonly queueList: SeenQueue[] = [];
  /** Messages acknowledged without an offset, because they are delayed. */
  readonly placeless: AcknowledgedRun[] = [];
  readonly twice: Clash[] = [];
  readonly reused: Clash[] = [];
  readonly fabricated: Clash[] = [];
  acknowledgedMessages = 0;
  /** Number of offsets at which a message was read. */
  readMessages = 0;
  readonly #halfSince = new Map<string, HistoryLine>();

  invoked(line: HistoryLine): void {
    if (line.f !== 'send' && line.f !== 'begin') return;
    for (const [name, n, count] of (line.value as { runs: readonly SentRun[] }).runs) {
      const stream = this.stream(name);
      stream.begun = Math.max(stream.begun, n + count);
      if (line.f === 'begin') this.#halfSince.set(message(name, n), line);
    }
  }

  operation(operation: Operation): void {
    const { f, type, invoked, completed } = operation;
    if (completed === null) return;
    if (f === 'send') this.#sent(type, invoked, completed);
    else if (f === 'begin' && type === 'fail')
      this.#refused(completed, (completed.value as { runs: readonly SentRun[] }).runs);
    else if (f === 'end' && type === 'ok')
      this.#ended(completed, (completed.value as { runs?: readonly StoredRun[] }).runs ?? []);
    else if (type === 'ok' && f === 'read') this.#wholeRead(invoked, completed);
    else for (const { queue, runs } of shownBy(operation)) this.#read(this.queue(queue), runs, completed.index, false);
  }

  /** Reports nothing itself; other checkers use the collected data. */
  end(): readonly [] {
    return [];
  }

  stream(name: string): Stream {
    let found = this.streams.get(name);
    if (found === undefined) {
      found = {
        id: this.streamList.length,
        name,
        keyed: !name.endsWith('/-'),
        begun: 0,
        queueOf: new GrowingInts(-1),
        offsetOf: new GrowingInts(-1),
        refusedAt: new GrowingInts(-1),
      };
      this.streams.set(name, found);
      this.streamList.push(found);
    }
    return found;
  }

  queue(name: string): SeenQueue {
    let found = this.queues.get(name);
    if (found === undefined) {
      const places = { streamAt: new GrowingInts(-1), numberAt: new GrowingInts(-1), readAt: new GrowingInts(-1) };
      found = { id: this.queueList.length, name, ...places, end: 0, acknowledged: [], final: null };
      this.queues.set(name, found);
      this.queueList.push(found);
    }
    return found;
  }

  /** @returns the message read at the offset, as text; null if none was */
  messageAt(queue: SeenQueue, offset: number): string | null {
    const stream = queue.streamAt.get(offset);
    return stream < 0 ? null : message((this.streamList[stream] as Stream).name, queue.numberAt.get(offset));
  }

  #sent(type: Operation['type'], invoked: HistoryLine, completed: HistoryLine): void {
    const { runs, failed = [] } = completed.value as {
      runs: readonly (SentRun | StoredRun)[];
      failed?: readonly SentRun[];
    };
    if (type === 'fail') this.#refused(completed, runs as readonly SentRun[]);
    else this.#acknowledged(invoked, completed, runs as readonly StoredRun[]);
    this.#refused(completed, failed);
  }

  /**
   * Counts the commit from the transaction's begin, because an answer to a check may commit it before its producer
   * does.
   */
  #ended(completed: HistoryLine, runs: readonly StoredRun[]): void {
    for (const run of runs) {
      const half = message(run[0], run[1]);
      this.#acknowledged(this.#halfSince.get(half) ?? completed, completed, [run]);
      this.#halfSince.delete(half);
    }
  }

  #refused(line: HistoryLine, runs: readonly SentRun[]): void {
    for (const [name, first, count] of runs) {
      const stream = this.stream(name);
      for (let n = first; n < first + count; n++) stream.refusedAt.set(n, line.index);
    }
  }

  #acknowledged(invoked: HistoryLine, completed: HistoryLine, runs: readonly StoredRun[]): void {
    for (const [name, n, count, queue, offset] of runs) {
      const run = { stream: this.stream(name), n, count, offset, invoked, completed };
      this.acknowledgedMessages += count;
      if (offset === null) this.placeless.push(run);
      else this.queue(queue).acknowledged.push(run);
    }
  }

  #wholeRead(invoked: HistoryLine, completed: HistoryLine): void {
    const { queue: name, from, next, min, max, final, runs } = completed.value as WholeRead;
    const queue = this.queue(name);
    this.#read(queue, runs, completed.index, final === true);
    if (final !== true) return;
    // A part that does not continue the previous one starts another reading.
    if (queue.final?.next !== from) queue.final = { min: Math.max(from, min), next, max, beganTime: invoked.time };
    else Object.assign(queue.final, { next, max, beganTime: invoked.time });
  }

  #read(queue: SeenQueue, runs: readonly ReadRun[], index: number, final: boolean): void {
    for (const [offset, count, name, n] of runs) {
      if (name === UNREADABLE || typeof n !== 'number') {
        this.fabricated.push({ text: `${queue.name}@${offset} holds bytes that nobody sent: ${n}`, indexes: [index] });
        continue;
      }
      const stream = this.stream(name);
      if (n + count > stream.begun)
        this.fabricated.push({
          text: `${queue.name}@${offset + count - 1} holds ${message(name, n + count - 1)}, which was not sent yet`,
          indexes: [index],
        });
      for (let at = 0; at < count; at++) this.#place(queue, offset + at, stream, n + at, index, final);
      queue.end = Math.max(queue.end, offset + count);
    }
  }

  #place(queue: SeenQueue, offset: number, stream: Stream, n: number, index: number, final: boolean): void {
    const before = queue.streamAt.get(offset);
    if (before === stream.id && queue.numberAt.get(offset) === n) return;
    if (before >= 0) {
      const text = `${queue.name}@${offset} held ${this.messageAt(queue, offset)}, then ${message(stream.name, n)}`;
      this.reused.push({ text, indexes: [queue.readAt.get(offset), index] });
    }
    // If an offset had two messages, the one of the final reading counts for all other checks.
    if (before < 0) this.readMessages++;
    if (before < 0 || final) {
      queue.streamAt.set(offset, stream.id);
      queue.numberAt.set(offset, n);
      queue.readAt.set(offset, index);
    }
    const first = stream.queueOf.get(n);
    if (first < 0) {
      stream.queueOf.set(n, queue.id);
      stream.offsetOf.set(n, offset);
      return;
    }
    if (before >= 0) return;
    const place = `${(this.queueList[first] as SeenQueue).name}@${stream.offsetOf.get(n)}`;
    this.twice.push({
      text: `${message(stream.name, n)} is stored at ${place} and at ${queue.name}@${offset}`,
      indexes: [index],
    });
  }
}

interface WholeRead {
  readonly queue: string;
  readonly from: number;
  readonly next: number;
  readonly min: number;
  readonly max: number;
  readonly final?: boolean;
  readonly runs: readonly ReadRun[];
}
