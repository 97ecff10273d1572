import { LedgerError } from '../../protocol/errors.ts';
import type { ResponseBody } from '../../protocol/operations.ts';
import type { BrokerContext } from '../context.ts';
import { timersIn } from '../delay/timer-walk.ts';
import { WaitingReferences, type WaitingUnit } from '../delay/waiting-references.ts';
import type { Reader } from '../pull/reader.ts';

const UNITS_PER_READ = 256;
/** A count ends after this time, and is then a lower bound. */
const MAX_COUNT_MS = 1_000;
/** A count is reused for this multiple of its duration, so that open pages cost the leader little. */
const REST_FACTOR = 20;
/** A count that takes less is not reused, so a program sees the message that it has just sent. */
const CHEAP_MS = 20;

export interface DelayedCount {
  readonly byTopicId: ReadonlyMap<number, number>;
  readonly isComplete: boolean;
}

/** Counts the delayed sends of all topics. Timers are indexed only by time, so the topic of each is read from the log. */
export class DelayedCounts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  #last: Promise<DelayedCount> | null = null;
  #validUntilMs = 0;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#references = new WaitingReferences(context, reader);
  }

  all(): Promise<DelayedCount> {
    if (this.#last === null || this.#context.clock.monotonicMs() >= this.#validUntilMs) this.#last = this.#count();
    return this.#last;
  }

  async of(topic: string): Promise<ResponseBody<'delayCount'>> {
    const { byTopicId, isComplete } = await this.all();
    return { messages: byTopicId.get(this.#context.state.topics.named(topic)?.id ?? -1) ?? 0, isComplete };
  }

  async #count(): Promise<DelayedCount> {
    const { clock, leadership, state } = this.#context;
    const beganMs = clock.monotonicMs();
    const byTopicId = new Map<number, number>();
    this.#validUntilMs = Number.POSITIVE_INFINITY;
    try {
      for await (const units of this.#waiting()) {
        if (!leadership.ready || clock.monotonicMs() - beganMs > MAX_COUNT_MS) return { byTopicId, isComplete: false };
        for (const { topicId, count, attempts, position } of await this.#references.of(units)) {
          const messages = count - (state.timers.cancelled.of(position)?.length ?? 0);
          if (attempts === 0 && messages > 0) byTopicId.set(topicId, (byTopicId.get(topicId) ?? 0) + messages);
        }
      }
      return { byTopicId, isComplete: true };
    } catch (error) {
      // A part of the log is being repaired, or was trimmed meanwhile.
      if (error instanceof LedgerError) return { byTopicId, isComplete: false };
      throw error;
    } finally {
      const tookMs = clock.monotonicMs() - beganMs;
      this.#validUntilMs = tookMs < CHEAP_MS ? 0 : beganMs + tookMs * REST_FACTOR;
    }
  }

  async *#waiting(): AsyncGenerator<WaitingUnit[]> {
    const { scheduler, state } = this.#context;
    const { levels, wheel } = state.timers;
    const walk = { scheduler, unitsPerRead: UNITS_PER_READ };
    for (let level = 1; level <= levels.count; level++) yield* timersIn(walk, levels.known(level), levels.delivered(level), () => true);
    for (const bucket of wheel.buckets()) {
      if (wheel.pendingIn(bucket) === 0) continue;
      yield* timersIn(walk, wheel.known(bucket), 0, (dueMs, position) => state.timers.isWaiting(dueMs, position));
    }
  }
}
