import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { LevelDelivery } from './level-delivery.ts';
import type { TimersListener } from './state/timers.ts';
import { WaitingReferences } from './waiting-references.ts';
import { WheelDelivery } from './wheel-delivery.ts';

/**
 * # Delayed messages
 *
 * A delayed batch is stored in the log at once, like any other, but gets no offset. It gets a *timer*: a unit in the
 * index of an internal queue, which points at the batch. When the timer is due, the leader logs a *reference* to the
 * batch, and that gives the messages their offsets. So timers lie on disk, and no body is copied for a delivery.
 *
 * A batch with a delay level waits in the queue of that level, whose first timer is always the next one due
 * (`state/delay-levels.ts`). Any other waits in the *wheel*, which has a queue, called a *bucket*, for each hour
 * (`state/timer-wheel.ts`). This class runs the leader's loops for both: `level-delivery.ts` and `wheel-delivery.ts`.
 *
 * ## One batch with two messages
 *
 * At 12:10, a producer sends M1 and M2 to queue 0 of `mail`, with a delay of two hours.
 *
 *  1. Store. The batch lands at position 5,000 of the log. At apply, `state/timers.ts` appends the timer (14:10,
 *     position 5,000) to the bucket of 14:00. It also counts a use of the batch's segment, so that retention must
 *     relocate the batch before it deletes that segment.
 *  2. Cancel. At 12:30, a client cancels M2. `service.ts` finds the batch by the message's id, and proposes the
 *     cancellation. The timer stays, and `state/cancellations.ts` gets the row (position 5,000, message 1).
 *  3. Load. A bucket is in log order, not in the order of due times. So the leader reads it ahead of time
 *     (`timer-scan.ts`), and keeps the next timers in a heap (`timer-heap.ts`). A new leader loads them again.
 *  4. Propose. At 14:10, `wheel-delivery.ts` takes the timer from the heap, and proposes `timersDue`. The command moves
 *     the wheel's *cursor* from the last delivered timer to this one. Its entry has a reference to M1 alone, because M2
 *     is cancelled (`waiting-references.ts`).
 *  5. Apply. Each replica checks that the cursor is where the command begins, and that the entry's log time has reached
 *     14:10. It gives M1 the next offset of queue 0, forgets the cancellation, and ends the use of the segment. If the
 *     same delivery is proposed again, the cursor has moved on, and apply refuses it. So M1 is delivered exactly once.
 *
 * The leader *postpones* a due timer, that is, replaces it by a later one, in two cases: log time is ahead of the
 * clocks (`clock-wait.ts`), or the message's key has moved to another queue (`../../rescaling/moves/held-timers.ts`).
 */
export class TimerDelivery implements TimersListener, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #references: WaitingReferences;
  /** Level n is at n − 1. */
  readonly #levels: LevelDelivery[] = [];
  readonly #wheel: WheelDelivery;
  /** The levels whose loops must run. Apply adds a level when it gets a message, and afterApply() empties the set. */
  readonly #grown = new Set<number>();

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#references = new WaitingReferences(context, reader);
    this.#wheel = new WheelDelivery(context, commands, this.#references);
    context.state.timers.listen(this);
  }

  /** The timers of the wheel that the leader has in memory, for metrics and lists. */
  get near(): WheelDelivery['near'] {
    return this.#wheel.near;
  }

  /** Log time at which the next message is due; −1 if none is known to wait. */
  get nextDueMs(): number {
    const { near, unreadableFromMs } = this.#wheel;
    const all = [near.nextDueMs, unreadableFromMs, ...this.#levels.map((level) => level.nextDueMs)];
    const dues = all.filter((dueMs) => dueMs >= 0);
    return dues.length === 0 ? -1 : Math.min(...dues);
  }

  onWaits(topicId: number, messages: number, askedDelayMs: number | null): void {
    const topic = this.#context.state.topics.withId(topicId);
    if (topic === undefined || !this.#context.leadership.ready) return;
    this.#context.metrics.timersEnqueued(topic.name, messages, askedDelayMs);
  }

  onPlaced(topicId: number, messages: number): void {
    const topic = this.#context.state.topics.withId(topicId);
    if (topic === undefined || !this.#context.leadership.ready) return;
    this.#context.metrics.timersDequeued(topic.name, messages);
  }

  onLevel(level: number): void {
    this.#grown.add(level);
  }

  onTimer(dueMs: number, position: number, sizeBytes: number, count: number, bloom: number): void {
    this.#wheel.onTimer(dueMs, position, sizeBytes, count, bloom);
  }

  /** The delays of the levels changed, so a sleeping level may have to wake earlier. */
  onLevelsChanged(): void {
    for (let level = 1; level <= this.#context.state.timers.levels.count; level++) this.#grown.add(level);
  }

  becameReady(): void {
    this.onLevelsChanged();
    this.#wheel.becameReady();
  }

  leadershipLost(): void {
    for (const level of this.#levels) level.loop.stop();
    this.#wheel.leadershipLost();
    this.#grown.clear();
  }

  close(): void {
    this.leadershipLost();
  }

  /** Called after each run of applied entries. */
  afterApply(): void {
    if (!this.#context.leadership.ready) {
      this.#grown.clear();
      return;
    }

    for (const level of this.#levels) {
      if (level.loop.awaitsApply) level.loop.run();
    }
    this.#wheel.applied();

    if (this.#grown.size === 0) return;
    for (const level of this.#grown) this.#level(level).loop.run();
    this.#grown.clear();
  }

  #level(level: number): LevelDelivery {
    while (this.#levels.length < level) {
      const next = this.#levels.length + 1;
      this.#levels.push(new LevelDelivery(next, this.#context, this.#commands, this.#references, this.#wheel));
    }
    return this.#levels[level - 1] as LevelDelivery;
  }
}
