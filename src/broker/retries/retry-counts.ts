import { within } from '../../io/waits.ts';
import { retryTopicOf } from '../../protocol/names.ts';
import type { BrokerContext } from '../context.ts';
import { type ByOrigin, NO_RETRIES } from '../delay/state/retry-tally.ts';
import { isAfter } from '../delay/state/timer-wheel.ts';
import { timersIn } from '../delay/timer-walk.ts';
import { WaitingReferences } from '../delay/waiting-references.ts';
import type { Reader } from '../pull/reader.ts';
import { REFERENCE_BYTES } from '../references/state/delivery.ts';
import type { BrokerStateMachine } from '../state/state-machine.ts';
import type { QueueState } from '../topics/state/topics.ts';

const UNITS_PER_READ = 1_024;
/** A request waits this long for a recount. The recount goes on without it. */
const MAX_WAIT_MS = 1_000;

/** The timers that waited in a level or a bucket at one moment. */
interface TimerRange {
  readonly queue: QueueState;
  readonly from: number;
  readonly waited: (timeMs: number, position: number) => boolean;
}

/**
 * Tells how many retries of a stream wait for their time. Such a retry is only a timer, so it is no part of any lag.
 *
 * Every replica keeps a tally as it applies the log. A snapshot has none, and a timer's index unit does not name its group. So the first
 * question after a restore begins a recount: it starts an empty tally, and reads from the log the timers that waited at that moment. Apply
 * enters all later changes in the same tally, so the sum is exact however long the reading takes.
 */
export class RetryCounts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  #recounting: Promise<void> | null = null;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#references = new WaitingReferences(context, reader);
  }

  /** @returns null while they are being counted */
  byOrigin(group: string): ByOrigin | null {
    const { timers, topics } = this.#context.state;
    const retryTopic = topics.named(retryTopicOf(group));
    if (retryTopic === undefined) return NO_RETRIES;
    if (timers.retries.isComplete) return timers.retries.of(retryTopic.id);

    void this.#recount();
    return null;
  }

  /** @param topic default: all @returns null while they are being counted */
  of(group: string, topic = ''): number | null {
    const byOrigin = this.byOrigin(group);
    if (byOrigin === null) return null;
    if (topic !== '') return byOrigin.get(this.#context.state.topics.named(topic)?.id ?? -1) ?? 0;

    let sum = 0;
    for (const messages of byOrigin.values()) sum += messages;
    return sum;
  }

  /** Calls `read` as soon as the counts are known, and after a second at the latest. @param group default: all */
  whenCounted<T>(read: () => T | Promise<T>, group?: string): T | Promise<T> {
    const { clock, state } = this.#context;
    const isKnown = group === undefined ? state.timers.retries.isComplete : this.byOrigin(group) !== null;
    return isKnown ? read() : within(clock, MAX_WAIT_MS, this.#recount()).then(read);
  }

  #recount(): Promise<void> {
    this.#recounting ??= this.#readTimers()
      // A part was trimmed meanwhile, or is damaged, which its reader has reported. The next question begins again.
      .catch(() => {})
      .finally(() => {
        this.#recounting = null;
      });
    return this.#recounting;
  }

  async #readTimers(): Promise<void> {
    const { leadership, scheduler, state } = this.#context;
    // The question may come from a callback of apply, and the moment must lie between two entries.
    await scheduler.pause('background');
    if (!leadership.ready) return;

    const tally = state.timers.restartTally();
    for (const { queue, from, waited } of timerRanges(state)) {
      for await (const units of timersIn({ scheduler, unitsPerRead: UNITS_PER_READ }, queue, from, waited)) {
        if (!leadership.ready) return;
        const ofReferences = units.filter(({ sizeBytes }) => sizeBytes === REFERENCE_BYTES);
        for (const reference of await this.#references.of(ofReferences)) tally.add(reference);
      }
      // The walk may have missed units that were deleted.
      if (queue.minOffset > from) return;
    }
    tally.isComplete = true;
  }
}

/** The timers that wait now. Later deliveries and moves do not change the result. */
function timerRanges({ endPosition, relocated, timers: { levels, wheel } }: BrokerStateMachine): TimerRange[] {
  const ranges: TimerRange[] = [];
  for (let level = 1; level <= levels.count; level++) {
    if (levels.pending(level) === 0) continue;
    const waited = (_timeMs: number, position: number): boolean => position < endPosition;
    ranges.push({ queue: levels.known(level) as QueueState, from: levels.delivered(level), waited });
  }

  const { cursor } = wheel;
  for (const bucket of wheel.buckets()) {
    if (wheel.pendingIn(bucket) === 0) continue;
    const queue = wheel.known(bucket) as QueueState;
    const movedPosition = wheel.movedPositionOf(bucket);
    const waited = (dueMs: number, position: number): boolean =>
      position > movedPosition && position < endPosition && isAfter(dueMs, position, cursor) && !relocated.isMoved(position);
    ranges.push({ queue, from: queue.minOffset, waited });
  }
  return ranges;
}
