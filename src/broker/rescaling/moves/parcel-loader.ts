import { MAX_DELAY_MS } from '../../../base/delay-table.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { MAX_PARCEL_JOBS, type PackRequest } from '../../../protocol/operations/moves.ts';
import type { BatchReader } from '../../../protocol/record-batch-reader.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { timeOfDayOf } from '../../sending/delay/clock-wait.ts';
import { type PendingTimer, pendingTimers } from '../../sending/delay/pending-timers.ts';
import type { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import { isHeld } from './held-timers.ts';
import { KeyQueues, placingKeyOf } from './key-queues.ts';
import { isClosedIn } from './remains.ts';
import type { LeavingJob } from './state/commands.ts';
import { LEFT_TOPIC_ID, type MoveMark, markAsMoved } from './state/moved-batch.ts';
import { batchesOf, type WaitingBatch } from './waiting-batch.ts';
import type { LeavingTimer, Walk } from './walks.ts';

/** A larger job gets a parcel of its own. */
const PARCEL_BYTES = 512 * 1024;
/** A request ends after so many timers, even if all were of other topics. */
const MAX_TIMERS = 32_768;
const TIMERS_PER_READ = 256;

/**
 * Reads the delayed jobs for one parcel. `service.ts` makes a ParcelLoader for each request of a walk, and proposes the
 * result as `parcelPack`. The ParcelLoader changes no state: apply decides which of the jobs leave.
 */
export class ParcelLoader {
  /** In the order of their due times (`walks.ts`). */
  readonly jobs: LeavingJob[] = [];
  /** For each of `jobs`, the reference that says in the log that the job has left this broker group. */
  readonly references: DeliveryReference[] = [];
  /** Whether this is the last walk under a hold, whose parcels also take the successors (`held-timers.ts`). */
  readonly isRelease: boolean;
  readonly #context: BrokerContext;
  readonly #waiting: WaitingReferences;
  readonly #topic: TopicState;
  readonly #request: PackRequest;
  readonly #queues: KeyQueues;
  /** Jobs that are due later stay, because their addressee would refuse them. */
  readonly #lastDueMs: number;
  /**
   * Whether jobs with a delay level must arrive as successors. After a second change under one hold, earlier messages
   * of their keys may still come from a third broker group.
   */
  readonly #marksSuccessors: boolean;
  readonly #ids = new Set<string>();
  #sizeBytes = 0;

  constructor(context: BrokerContext, waiting: WaitingReferences, topic: TopicState, request: PackRequest) {
    this.#context = context;
    this.#waiting = waiting;
    this.#topic = topic;
    this.#request = request;
    this.#queues = new KeyQueues(context.state, topic);
    this.#lastDueMs = request.takesLongDelays ? Number.POSITIVE_INFINITY : context.replica.logTimeMs() + MAX_DELAY_MS;

    const hold = context.state.keyMoves.holds.get(topic.id);
    this.isRelease = hold !== undefined && request.releases === hold.index;
    this.#marksSuccessors = hold !== undefined && hold.changes > 1 && !this.isRelease;
  }

  /**
   * Finds the walk's next timers, and fills `jobs` and `references` with their messages.
   * @returns false if no timer remains after those of this parcel
   * @throws LedgerError TOO_MANY if a held message cannot leave now
   */
  async fill(walk: Walk): Promise<boolean> {
    // A timer that was postponed or relocated since the last request has been replaced by a newer one, which the scan
    // finds.
    walk.timers = walk.timers.filter((timer) => this.#waits(timer));
    const hasSeenAll = await this.#scan(walk);
    walk.sort();
    if (!hasSeenAll) return true;

    const passed = new Set<LeavingTimer>();
    const isFull = await this.#addAll(walk, passed);
    walk.timers = walk.timers.filter((timer) => !passed.has(timer));
    if (isFull || !walk.hasOmitted) return isFull;

    if (walk.timers.length === 0) walk.restart();
    return true;
  }

  #waits({ level, dueMs, timerPosition }: PendingTimer): boolean {
    const { timers } = this.#context.state;
    return level > 0 ? timers.levels.isPending(level, timerPosition) : timers.isWaiting(dueMs, timerPosition);
  }

  /** Gives the walk the timers that it has not seen. @returns false if there may be more */
  async #scan(walk: Walk): Promise<boolean> {
    let seen = 0;
    for await (const timers of pendingTimers(this.#context, this.#waiting, walk.offsets)) {
      const own = timers.filter((timer) => this.#isCandidate(timer, walk));
      for await (const [timer, batch] of batchesOf(this.#context, this.#waiting, own)) {
        const { length } = this.#leavingOf(timer, batch);
        if (length === 0) continue;

        if (this.#stays(timer, batch)) walk.left += length;
        else walk.add({ ...timer, leavingDueMs: this.#dueMsOf(timer, batch) });
      }

      seen += timers.length;
      if (seen >= MAX_TIMERS) return false;
    }
    return true;
  }

  /**
   * A cheap test that saves reading the batch: false if the timer is of no use to this walk. A timer that was never
   * postponed or relocated has the due time of its messages, unless that was already over when they were stored.
   */
  #isCandidate({ reference, messages, dueMs, timerPosition }: PendingTimer, walk: Walk): boolean {
    if (reference.topicId !== this.#topic.id || reference.attempts > 0 || messages <= 0) return false;

    const isOriginal = timerPosition === reference.position;
    return !isOriginal || dueMs <= Math.max(walk.omitsAfterMs, this.#context.replica.logTimeMs() + 1);
  }

  /**
   * @param passed gets the timers that have nothing to load. A loaded one stays in the walk, because apply may leave it
   * out
   * @returns whether the parcel has ended before the last timer
   */
  async #addAll(walk: Walk, passed: Set<LeavingTimer>): Promise<boolean> {
    for (let from = 0; from < walk.timers.length; from += TIMERS_PER_READ) {
      const some = walk.timers.slice(from, from + TIMERS_PER_READ);
      for await (const [timer, batch] of batchesOf(this.#context, this.#waiting, some)) {
        const leaving = this.#leavingOf(timer, batch);
        if (leaving.length === 0 || this.#stays(timer, batch)) {
          walk.left += leaving.length;
          passed.add(timer);
        } else if (!this.#add(timer, batch, leaving)) return true;
      }
    }
    return false;
  }

  /** The indexes of the batch's messages that belong into a parcel of this walk. */
  #leavingOf(timer: PendingTimer, batch: WaitingBatch): number[] {
    const wasHeld = this.#wasHeld(timer, batch);
    return batch.indexes().filter((i) => this.#isForAddressee(batch, i, wasHeld));
  }

  /**
   * The due time with which a timer's messages travel. A time of day that the sender has named comes first. A
   * postponement by the hold does not count, or it would make the messages late.
   */
  #dueMsOf(timer: PendingTimer, batch: WaitingBatch): number {
    return timeOfDayOf(batch.bytes) || (this.#wasHeld(timer, batch) ? batch.askedDueMs : timer.dueMs);
  }

  /** @returns false if the parcel ends before all these jobs are in it */
  #add(timer: LeavingTimer, batch: WaitingBatch, leaving: readonly number[]): boolean {
    const { level, timerPosition, reference } = timer;
    const obstacle = this.#obstacle(timer);
    if (obstacle !== null && this.jobs.length === 0) throw new LedgerError('TOO_MANY', obstacle);
    if (obstacle !== null) return false;

    const reader = batch.open() as BatchReader;
    for (const i of leaving) {
      const single = reader.single(i) as Uint8Array;
      // A repeated import stores an id twice, and the receiver awaits each id of a parcel once.
      if (!this.#hasRoomFor(single) || this.#ids.has(reader.messageId(i))) return false;

      markAsMoved(single, timer.leavingDueMs, this.#markOf(batch));
      this.jobs.push([level, timer.dueMs, timerPosition, single]);
      this.references.push({ ...reference, messageIndex: i, count: 1, topicId: LEFT_TOPIC_ID });
      this.#ids.add(reader.messageId(i));
      this.#sizeBytes += single.length;
    }
    return true;
  }

  #markOf({ keepsLevelOrder }: WaitingBatch): MoveMark {
    if (!keepsLevelOrder || !this.#request.takesLevelMarks) return 'plain';
    return this.#marksSuccessors ? 'successor' : 'level';
  }

  #hasRoomFor({ length }: Uint8Array): boolean {
    const jobs = this.jobs.length;
    return jobs === 0 || (jobs < MAX_PARCEL_JOBS && this.#sizeBytes + length <= PARCEL_BYTES);
  }

  /** Whether the hold has postponed this timer. */
  #wasHeld({ timerPosition, reference }: PendingTimer, batch: WaitingBatch): boolean {
    const { replica, state } = this.#context;
    const hold = state.keyMoves.holds.get(this.#topic.id);
    const isLaterReference = hold !== undefined && timerPosition > Math.max(hold.position, reference.position);
    return isLaterReference && batch.askedDueMs <= replica.logTimeMs();
  }

  /**
   * Whether message `i` belongs into a parcel for `request.to`.
   * @param wasHeld the hold has postponed its timer. Then even a message that stays in its queue needs a parcel, which
   * gives it back its due time: it could not be split off its batch, or its key has come back
   */
  #isForAddressee(batch: WaitingBatch, i: number, wasHeld: boolean): boolean {
    const { brokerName } = this.#context.state;
    const { to, purpose } = this.#request;
    // Without a purpose, a whole job queue moves. At the removal of this broker group, all messages leave except those
    // whose keys belong to a third one. Otherwise only the messages leave whose keys have moved.
    if (purpose === undefined) return true;

    if (purpose === 'removal') {
      const key = placingKeyOf(batch.bytes, i);
      const queue = key && this.#queues.otherQueue(key, batch.reference.queueId);
      return queue === undefined || queue.brokerName === to;
    }

    const move = batch.keyMove(this.#queues, i);
    if (move !== undefined) return move.to.brokerName === to;
    if (batch.isSuccessor(this.#queues, i)) return this.isRelease;
    return wasHeld && (to === brokerName || isClosedIn(this.#topic, brokerName));
  }

  /** @returns why the jobs of a timer cannot leave now; null if they can */
  #obstacle({ dueMs }: PendingTimer): string | null {
    const { brokerName, timers } = this.#context.state;
    if (dueMs > this.#lastDueMs) return `broker group ${this.#request.to} has no room for further long delays`;
    if (timers.cancelled.hasRoomFor(this.#topic.id)) return null;
    return `${this.#topic.name} has used up its share of cancelled and moved messages in broker group ${brokerName}`;
  }

  /**
   * Whether the walk leaves these jobs behind, because their batch cannot be split or an obstacle stops them. It never
   * leaves a held message behind an obstacle: the hold ends with the walk, and the message would enter the wrong queue.
   */
  #stays(timer: PendingTimer, batch: WaitingBatch): boolean {
    if (this.#obstacle(timer) === null) return batch.open() === null;
    return !this.#context.state.keyMoves.holds.has(this.#topic.id) || !isHeld(batch, this.#queues);
  }
}
