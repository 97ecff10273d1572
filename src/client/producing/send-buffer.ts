import { isWithinShare } from '../../base/fair-share.ts';
import { firstWhere } from '../../base/sorted.ts';
import type { Clock } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';

export interface SendBufferBounds {
  readonly maxBufferedBytes: number;
  readonly maxBufferedMessages: number;
  readonly maxWaitingSends: number;
  readonly deliveryTimeoutMs: number;
}

/** The waiting list is compacted when at least this many of its entries are done and they are half of it. */
const COMPACTED_AT = 1_024;

/** A call of send() or sendBatch() that found no capacity. */
export interface WaitingSend {
  readonly sizeBytes: number;
  readonly count: number;
  /** Monotonic ms. */
  readonly calledAt: number;
  /** The share that it needs by the current route. */
  readonly destination: () => BufferShare;
  /** Called when there is capacity, which is already reserved. */
  readonly enter: () => void;
  /** Called if there was no capacity until the delivery deadline: the message was never sent. */
  readonly expire: (error: LedgerError) => void;
}

/**
 * The part of a send buffer that one destination uses: a broker group, or a topic whose route is not known yet. Only
 * the buffer changes it.
 */
export class BufferShare {
  /** For errors, like `broker group broker-a`. */
  readonly destination: string;
  bytes = 0;
  messages = 0;
  /** Calls without capacity. Those of a topic without a route are only counted here. */
  waiting = 0;
  /** Entries before #head are done: shifting a long array for each would be quadratic. */
  #line: WaitingSend[] = [];
  #head = 0;

  constructor(destination: string) {
    this.destination = destination;
  }

  get first(): WaitingSend | undefined {
    return this.#line[this.#head];
  }

  /**
   * Keeps the line in the order of the calls, and so of their deadlines. A call that has waited for its route arrives
   * late.
   */
  add(send: WaitingSend): void {
    const place = firstWhere(
      this.#head,
      this.#line.length,
      (at) => (this.#line[at] as WaitingSend).calledAt > send.calledAt,
    );
    this.#line.splice(place, 0, send);
  }

  takeLine(): WaitingSend[] {
    const line = this.#line.slice(this.#head);
    this.#line = [];
    this.#head = 0;
    this.waiting -= line.length;
    return line;
  }

  shift(): void {
    this.#head++;
    // Compact also while calls are waiting: under constant load the list is never empty, and would keep all entries
    // forever.
    if (this.#head === this.#line.length || (this.#head >= COMPACTED_AT && 2 * this.#head >= this.#line.length)) {
      this.#line = this.#line.slice(this.#head);
      this.#head = 0;
    }
  }
}

/**
 * Limits the messages that a producer has accepted and that are not settled. No destination gets all of the bytes, the
 * messages or the places for waiting calls, so one that does not answer cannot stop the others. Calls that find no
 * capacity wait in the order of their destination, each until its deadline.
 */
export class SendBuffer {
  readonly #clock: Clock;
  readonly #bounds: SendBufferBounds;
  readonly #isShared: () => boolean;
  #bytes = 0;
  #messages = 0;
  #waiting = 0;
  /** The shares that have a line of waiting calls. */
  readonly #lines = new Set<BufferShare>();
  /**
   * Ends the oldest waiting call at its deadline. It is not cleared when no call waits, since a full buffer would start
   * and clear it for each answer.
   */
  #timer: DeadlineTimer | null = null;
  #timerAt = Number.POSITIVE_INFINITY;
  #admitting = false;
  #idle: (() => void)[] | null = null;

  /** @param isShared false if the cluster has only one broker group, which may then use the whole buffer */
  constructor(clock: Clock, bounds: SendBufferBounds, isShared: () => boolean) {
    this.#clock = clock;
    this.#bounds = bounds;
    this.#isShared = isShared;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get idle(): boolean {
    return this.#messages === 0 && this.#waiting === 0;
  }

  /**
   * Reserves capacity.
   * @returns false, without reserving any, if there is none or earlier calls of this destination wait for it
   */
  take(share: BufferShare, sizeBytes: number, count: number): boolean {
    if (share.waiting > 0 || !this.#hasCapacity(share, sizeBytes, count)) return false;
    this.#add(share, sizeBytes, count);
    return true;
  }

  /** @throws LedgerError BUSY if too many calls wait */
  wait(share: BufferShare, send: WaitingSend): void {
    this.countWaiting(share);
    share.add(send);
    this.#lines.add(share);
    this.#expireBy(send);
  }

  /**
   * Moves each waiting call to the line of its current destination. Otherwise later calls with its key would overtake
   * it there.
   */
  redirectWaiting(): void {
    const sends = [...this.#lines].flatMap((share) => share.takeLine()).sort((a, b) => a.calledAt - b.calledAt);
    this.#lines.clear();
    for (const send of sends) {
      const share = send.destination();
      share.add(send);
      share.waiting++;
      this.#lines.add(share);
    }
    if (sends.length > 0) this.#capacityFreed();
  }

  /** Counts a call that waits elsewhere, until handOver(). @throws LedgerError BUSY if too many calls wait */
  countWaiting(share: BufferShare): void {
    const { maxWaitingSends } = this.#bounds;
    const hasPlace = isWithinShare(share.waiting, 1, this.#waiting, maxWaitingSends) || !this.#isShared();
    if (this.#waiting >= maxWaitingSends || !hasPlace) {
      const waiting = `too many sends are waiting for room in the send buffer: ${share.waiting} for this destination, of maxWaitingSends ${maxWaitingSends}`;
      throw new LedgerError('BUSY', `${waiting}; ${this.fullText(share)}`);
    }
    share.waiting++;
    this.#waiting++;
  }

  /** Why the destination has no capacity, and what helps. */
  fullText({ destination, bytes, messages }: BufferShare): string {
    const { maxBufferedBytes, maxBufferedMessages } = this.#bounds;
    return `${destination} has ${messages} unsettled messages with ${bytes} bytes, and all destinations share maxBufferedMessages ${maxBufferedMessages} and maxBufferedBytes ${maxBufferedBytes}: wait for earlier sends, or raise these options`;
  }

  /** Charges messages to another destination, even if that has no capacity. */
  move(from: BufferShare, to: BufferShare, sizeBytes: number, count: number): void {
    this.#add(from, -sizeBytes, -count);
    this.#add(to, sizeBytes, count);
  }

  /**
   * Frees the capacity of a call, or its place among the waiting ones if `count` is 0, and lets it ask again at another
   * destination. The buffer does not become idle in between.
   */
  handOver(share: BufferShare, sizeBytes: number, count: number, askAgain: () => void): void {
    this.#add(share, -sizeBytes, -count);
    if (count === 0) this.#uncount(share);
    askAgain();
    this.#capacityFreed();
  }

  release(share: BufferShare, sizeBytes: number, count: number): void {
    this.#add(share, -sizeBytes, -count);
    this.#capacityFreed();
  }

  /** Calls back once all accepted messages have settled. */
  whenIdle(callback: () => void): void {
    if (this.#idle === null) this.#idle = [callback];
    else this.#idle.push(callback);
  }

  /** Resolves when all accepted messages have settled. */
  async empty(): Promise<void> {
    if (!this.idle) await new Promise<void>((resolve) => this.whenIdle(resolve));
  }

  /** To be called when nothing more is sent. */
  close(): void {
    this.#timer?.clear();
  }

  #hasCapacity({ bytes, messages }: BufferShare, sizeBytes: number, count: number): boolean {
    const { maxBufferedBytes, maxBufferedMessages } = this.#bounds;
    if (this.#bytes >= maxBufferedBytes || this.#messages >= maxBufferedMessages) return false;
    const isFair =
      isWithinShare(bytes, sizeBytes, this.#bytes, maxBufferedBytes) &&
      isWithinShare(messages, count, this.#messages, maxBufferedMessages);
    return isFair || !this.#isShared();
  }

  #add(share: BufferShare, sizeBytes: number, count: number): void {
    share.bytes += sizeBytes;
    share.messages += count;
    this.#bytes += sizeBytes;
    this.#messages += count;
  }

  #uncount(share: BufferShare): void {
    share.waiting--;
    this.#waiting--;
  }

  /**
   * Lets waiting calls enter. A call that is rejected as it enters releases its capacity, which calls this method
   * again: without the flag, a long queue would overflow the stack.
   */
  #capacityFreed(): void {
    if (this.#admitting) return;
    this.#admitting = true;
    try {
      if (this.#waiting > 0) for (const share of this.#lines) this.#admit(share);
    } finally {
      this.#admitting = false;
    }

    const callbacks = this.#idle;
    if (callbacks === null || !this.idle) return;
    this.#idle = null;
    for (const callback of callbacks) callback();
  }

  #admit(share: BufferShare): void {
    for (
      let send = share.first;
      send !== undefined && this.#hasCapacity(share, send.sizeBytes, send.count);
      send = share.first
    ) {
      this.#shift(share);
      this.#add(share, send.sizeBytes, send.count);
      send.enter();
    }
  }

  #shift(share: BufferShare): void {
    share.shift();
    this.#uncount(share);
    if (share.waiting === 0) this.#lines.delete(share);
  }

  #expireBy({ calledAt }: WaitingSend): void {
    const deadlineAt = calledAt + this.#bounds.deliveryTimeoutMs;
    if (this.#timerAt <= deadlineAt) return;
    this.#timer?.clear();
    this.#timerAt = deadlineAt;
    this.#timer = new DeadlineTimer(this.#clock, deadlineAt - this.#clock.monotonicMs(), (nowMs) =>
      this.#expire(nowMs),
    );
  }

  #expire(nowMs: number): void {
    this.#timer = null;
    this.#timerAt = Number.POSITIVE_INFINITY;
    const { deliveryTimeoutMs } = this.#bounds;
    for (const share of this.#lines) {
      let send = share.first;
      for (; send !== undefined && send.calledAt + deliveryTimeoutMs <= nowMs; send = share.first) {
        this.#shift(share);
        send.expire(
          new LedgerError(
            'RETRIES_EXHAUSTED',
            `the send buffer was full until deliveryTimeoutMs ended: ${this.fullText(share)}`,
          ),
        );
      }
      if (send !== undefined) this.#expireBy(send);
    }
    // The call behind an expired one may be smaller.
    this.#capacityFreed();
  }
}
