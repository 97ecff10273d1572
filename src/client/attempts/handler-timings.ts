import { channel } from 'node:diagnostics_channel';
import { Roster, type RosterEntry } from '../../base/roster.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { HandledCall, HandlerStatistics, SlowHandler } from '../types.ts';

/** Upper bounds of the histogram in ms, the same as for broker latencies. +Inf is implied. */
export const HANDLER_DURATION_BUCKETS_MS: readonly number[] = [1, 3, 5, 10, 30, 100, 300, 1_000, 3_000, 10_000];
/** Maximum number of message ids in a report of a slow call. */
const NAMED_IDS = 8;

/**
 * `node:diagnostics_channel`: one HandledCall for each finished call of a handler, one SlowHandler for each slow one.
 */
const handledChannel = channel('ledgermq.consumer.handled');
const slowChannel = channel('ledgermq.consumer.slow');

/** A running handler call. */
export interface HandlerCall {
  readonly queue: { readonly queue: MessageQueue };
  readonly messages: readonly ReceivedMessage[];
  startedMs: number;
  /** The call was already reported as slow while it ran. */
  notified: boolean;
  /** Among the calls that may become slow. */
  slowEntry: RosterEntry<HandlerCall> | null;
}

interface Counts {
  count: number;
  messages: number;
  failures: number;
  sumMs: number;
  maxMs: number;
  /** One for each bound, and one for +Inf. */
  readonly buckets: number[];
}

/**
 * Measures handler calls by topic, with one clock read at each end of a call. Reports calls that take longer than
 * slowHandlerMs while they still run, so that a call that never ends is reported, too.
 */
export class HandlerTimings {
  readonly #clock: Clock;
  readonly #group: string;
  readonly #slowMs: number;
  readonly #onSlow: (slow: SlowHandler) => void;
  readonly #topics = new Map<string, Counts>();
  /** Calls that returned a promise, oldest first. At most `concurrency`. */
  readonly #running = new Roster<HandlerCall>();
  #timer: Timer | null = null;
  #closed = false;
  #endedMs = 0;

  constructor(
    clock: Clock,
    options: { group: string; slowHandlerMs: number; onSlowHandler: (slow: SlowHandler) => void },
  ) {
    this.#clock = clock;
    this.#group = options.group;
    this.#slowMs = options.slowHandlerMs;
    this.#onSlow = options.onSlowHandler;
  }

  /** End time of the last call. Lets the caller reuse it right afterwards instead of reading the clock again. */
  get endedMs(): number {
    return this.#endedMs;
  }

  begin(call: HandlerCall): void {
    call.startedMs = this.#clock.monotonicMs();
    call.notified = false;
  }

  /** The handler returned a promise: watches the call until it ends. */
  running(call: HandlerCall): void {
    // A handler may close its own client and still be running afterwards.
    if (this.#slowMs === 0 || this.#closed) return;
    call.slowEntry = this.#running.add(call);
    this.#timer ??= this.#clock.setTimer(this.#slowMs, () => this.#look());
  }

  end(call: HandlerCall, failed: boolean): void {
    this.#running.remove(call.slowEntry);
    this.#endedMs = this.#clock.monotonicMs();
    const durationMs = this.#endedMs - call.startedMs;
    const { queue } = call.queue;
    const counts = this.#countsOf(queue.topic);
    counts.count += 1;
    counts.messages += call.messages.length;
    if (failed) counts.failures += 1;
    counts.sumMs += durationMs;
    counts.maxMs = Math.max(counts.maxMs, durationMs);
    let bucket = 0;
    while (durationMs > (HANDLER_DURATION_BUCKETS_MS[bucket] ?? Number.POSITIVE_INFINITY)) bucket += 1;
    counts.buckets[bucket] = (counts.buckets[bucket] as number) + 1;
    if (handledChannel.hasSubscribers) {
      const handled: HandledCall = { group: this.#group, queue, messages: call.messages.length, durationMs, failed };
      handledChannel.publish(handled);
    }
    if (this.#slowMs > 0 && durationMs >= this.#slowMs && !call.notified) this.#notify(call, durationMs, false);
  }

  statistics(): HandlerStatistics[] {
    return [...this.#topics]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([topic, counts]) => ({ group: this.#group, topic, ...counts, buckets: [...counts.buckets] }));
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
    this.#running.clear();
  }

  #countsOf(topic: string): Counts {
    let counts = this.#topics.get(topic);
    if (counts === undefined) {
      const buckets = new Array<number>(HANDLER_DURATION_BUCKETS_MS.length + 1).fill(0);
      counts = { count: 0, messages: 0, failures: 0, sumMs: 0, maxMs: 0, buckets };
      this.#topics.set(topic, counts);
    }
    return counts;
  }

  /** Reports calls that have become slow, and sets the timer for the next one that may. */
  #look(): void {
    this.#timer = null;
    const nowMs = this.#clock.monotonicMs();
    for (let oldest = this.#running.head; oldest !== null; oldest = this.#running.head) {
      const call = oldest.item;
      const durationMs = nowMs - call.startedMs;
      if (durationMs < this.#slowMs) {
        this.#timer ??= this.#clock.setTimer(this.#slowMs - durationMs, () => this.#look());
        return;
      }
      this.#running.remove(oldest);
      call.notified = true;
      this.#notify(call, durationMs, true);
    }
  }

  #notify({ queue, messages }: HandlerCall, durationMs: number, running: boolean): void {
    const msgIds = messages.slice(0, NAMED_IDS).map(({ msgId }) => msgId);
    const offset = messages[0]?.offset ?? 0;
    const slow: SlowHandler = {
      group: this.#group,
      queue: queue.queue,
      offset,
      msgIds,
      messages: messages.length,
      durationMs,
      running,
    };
    this.#onSlow(slow);
    if (slowChannel.hasSubscribers) slowChannel.publish(slow);
  }
}
