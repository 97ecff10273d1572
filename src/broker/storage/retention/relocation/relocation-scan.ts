import { UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { BUCKET_MS } from '../../../sending/delay/state/timer-wheel.ts';
import type { WaitingReferences, WaitingUnit } from '../../../sending/delay/waiting-references.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../../sending/references/state/delivery.ts';
import type { HalfMessage } from '../../../sending/transactions/state/half-messages.ts';
import { firstOffsetFrom } from '../../search/stored-entries.ts';
import type { Cost } from '../plan.ts';
import { NeededBatches } from './needed-batches.ts';
import { copyBytesOf, isNeeded, type Need, needOfTimer } from './needs.ts';

/** Decoding and noting the references of so many units takes about 3 ms. */
const UNITS_PER_READ = 2_048;
/** Maximum number of units that one round relocates, since all of them are in memory. */
const UNITS_PER_ROUND = 16_384;
/** Messages that are due within this time are not relocated. The trim waits for their delivery. */
const DUE_SOON_MS = 2_000;

/**
 * The timer of a delayed batch or a retry, and the reference that delivers it. `position` is that of the timer, and
 * `reference.position` is where the batch was stored first.
 */
export interface RelocatedUnit extends Need {
  readonly position: number;
  readonly dueMs: number;
  /** The batch is copied with the unit, whose new reference names the copy. Otherwise the batch keeps its name. */
  readonly takesBatch: boolean;
}

/** The first waiting units of a delay level. */
export interface RelocatedLevel {
  readonly level: number;
  /** Offset in the level's queue. */
  readonly from: number;
  readonly units: readonly RelocatedUnit[];
}

type Visit = (name: number, sizeBytes: number) => void;
type UnitTest = (units: UnitBatch, i: number) => boolean;

/** A queue in which delayed messages wait. */
interface WaitingQueue {
  readonly queue: QueueState;
  readonly from: number;
  readonly isPending: UnitTest;
}

/** Units with their due times. */
interface Found {
  readonly units: WaitingUnit[];
  readonly dueMs: number[];
}

/**
 * Finds, at the leader, what still refers to the log before a trim: half messages, the timers of delayed messages, and
 * references in queues. `../trim-costs.ts` asks for the size of their copies, and `relocation.ts` for the items to
 * copy. The event loop can run other work between reads.
 *
 * A timer before the trim is *relocated*: a new one at the log's head replaces it. A reference in a queue cannot be
 * changed, so its batch is copied *under its name*, the position at which it was stored first
 * (`state/relocated-batches.ts`).
 */
export class RelocationScan {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  readonly #before: number;
  readonly #retainedFrom: number;
  readonly #erases: boolean;
  readonly #units = new UnitBatch(UNITS_PER_READ);

  /**
   * @param before where the log is to begin
   * @param retainedFrom where the retained messages of queues begin; both are bases of segments
   * @param erases see reducedBytes()
   */
  constructor(
    context: BrokerContext,
    references: WaitingReferences,
    before: number,
    retainedFrom: number,
    erases = false,
  ) {
    this.#context = context;
    this.#references = references;
    this.#before = before;
    this.#retainedFrom = retainedFrom;
    this.#erases = erases;
  }

  /** The copies that are needed, without those of backlogs and extended retentions. */
  async cost(): Promise<
    Pick<Cost, 'waitingBytes' | 'waitingTopic' | 'deliveredBytes' | 'hasRows' | 'hasSharedBatches'>
  > {
    const { relocated, topics } = this.#context.state;
    const names = new NeededBatches();
    const byTopic = new Map<number, number>();
    let waitingBytes = 0;
    let rows = 0;
    let hasSharedBatches = false;
    const count = (topicId: number, bytes: number): void => {
      waitingBytes += bytes;
      byTopic.set(topicId, (byTopic.get(topicId) ?? 0) + bytes);
    };
    /** @returns the size of the batch's copy; 0 if it is counted already */
    const named = (name: number, sizeBytes: number): number => {
      const before = names.bytes;
      names.add(name, sizeBytes);
      if (names.bytes > before && relocated.placeOf(name) === name) rows++;
      return names.bytes - before;
    };
    await this.halfMessages((half) => count(half.topicId, half.sizeBytes));
    await this.#eachWaiting(true, async (units) => {
      const moved = units.filter(({ position }) => position < this.#before).filter(isNeeded);
      hasSharedBatches ||= moved.some(({ slices }) => slices !== undefined);
      const copies = await copyBytesOf(
        moved.filter(({ takesBatch }) => takesBatch),
        this.#references,
        this.#erases,
      );
      for (const unit of moved) count(unit.reference.topicId, REFERENCE_BYTES + (copies.get(unit) ?? 0));
      for (const { reference } of units.filter((unit) => this.#needsName(unit)))
        count(reference.topicId, named(reference.position, reference.sizeBytes));
    });
    let deliveredBytes = 0;
    await this.#deliveredNames(({ position: name, sizeBytes, messageIndex }) => {
      deliveredBytes += named(name, sizeBytes);
      hasSharedBatches ||= messageIndex !== WHOLE_BATCH;
    });
    const [largest] = [...byTopic].reduce((a, b) => (b[1] > a[1] ? b : a), [0, 0]);
    return {
      waitingBytes,
      waitingTopic: topics.withId(largest)?.name ?? '',
      deliveredBytes,
      hasRows: rows <= relocated.freeBatchRows,
      hasSharedBatches,
    };
  }

  /** @param visit called for each half message before the trim */
  async halfMessages(visit: (half: HalfMessage) => void): Promise<void> {
    const { scheduler } = this.#context;
    for (const half of this.#context.state.transactions.halfMessages.all()) {
      // They are in the order of `transaction`, and `position` is never lower than that.
      if (half.transaction >= this.#before) return;
      if (half.position < this.#before) visit(half);
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
    }
  }

  /**
   * The first units of a delay level before the trim; null if there are none. Ends at the first message that is due
   * soon, and then sets `soon`.
   */
  async level(level: number): Promise<{ readonly relocated: RelocatedLevel | null; readonly soon: boolean }> {
    const { levels } = this.#context.state.timers;
    const queue = levels.known(level);
    const from = levels.delivered(level);
    if (queue === undefined) return { relocated: null, soon: false };
    const delayMs = levels.waitMs(level);
    let soon = false;
    const found = await this.#gather(queue, from, (units, i) => {
      if ((units.position[i] as number) >= this.#before) return 'end';
      const dueMs = (units.logTimeMs[i] as number) + delayMs;
      soon ||= this.#isSoon(dueMs);
      return soon ? 'end' : dueMs;
    });
    return {
      relocated: found.units.length === 0 ? null : { level, from, units: await this.#withReferences(found) },
      soon,
    };
  }

  /**
   * Hands the wheel's timers before the trim to `move`, in rounds. A round of far buckets has each bucket's pending
   * timers in order and omits none, so apply can record them as relocated by one position. Near buckets may have timers
   * that are due soon, which are left out. So their relocated timers need a row each.
   * @returns false if timers were left out
   */
  async timers(move: (timers: readonly RelocatedUnit[], isNear: boolean) => Promise<void>): Promise<boolean> {
    const found: Found = { units: [], dueMs: [] };
    let isNear = false;
    let isComplete = true;
    const flush = async (): Promise<true> => {
      const round = { units: found.units.splice(0), dueMs: found.dueMs.splice(0) };
      if (round.units.length > 0) await move(await this.#withReferences(round), isNear);
      return true;
    };
    // The far ones go first: near ones need rows, and must not keep the others waiting if there are too few.
    for (const { bucket, queue, from, isPending } of [...this.#buckets()].reverse()) {
      if (!isNear && this.#isSoon(bucket * BUCKET_MS)) isNear = await flush();
      await this.#visit(queue, from, (units, i) => {
        if ((units.position[i] as number) >= this.#before) return false;
        if (!isPending(units, i)) return true;
        const dueMs = units.logTimeMs[i] as number;
        if (isNear && this.#isSoon(dueMs)) isComplete = false;
        else {
          found.units.push(unitOf(units, i));
          found.dueMs.push(dueMs);
        }
        return found.units.length < UNITS_PER_ROUND || flush();
      });
    }
    await flush();
    return isComplete;
  }

  /**
   * Finds the batches before the trim that must be copied under their names, because references in queues or waiting
   * timers point at them.
   * @param visit called with the name and the size of each
   */
  async names(visit: Visit): Promise<void> {
    await this.#eachWaiting(false, (units) => {
      for (const unit of units) if (this.#needsName(unit)) visit(unit.reference.position, unit.reference.sizeBytes);
    });
    await this.#deliveredNames(({ position, sizeBytes }) => visit(position, sizeBytes));
  }

  /** Visits the references that stay in queues after the trim, and whose batches lie before it. */
  async #deliveredNames(visit: (reference: DeliveryReference) => void): Promise<void> {
    const { scheduler, state } = this.#context;
    const newest = state.pinned.newestReferring(this.#before);
    if (newest < this.#retainedFrom) return;
    const end = state.segments.starts.find(({ position }) => position > newest)?.position ?? Number.POSITIVE_INFINITY;
    for (const topic of state.topics.all()) {
      if (state.timers.waitIn(topic)) continue;
      for (const queue of topic.queues) {
        const references = { queue, from: await firstOffsetFrom(queue, this.#retainedFrom), isPending: isReference };
        await this.#eachRead([references], end, async ({ units }) => {
          for (const reference of await this.#references.of(units))
            if (this.#liesBefore(reference.position)) visit(reference);
        });
        // A queue without retained units is not read, and so gives the event loop no turn.
        if (scheduler.shouldYield()) await scheduler.pause('background');
      }
    }
  }

  /**
   * Visits the waiting references in the whole log.
   * @param withBatches also the delayed batches in the part before the trim
   */
  async #eachWaiting(
    withBatches: boolean,
    visit: (units: readonly RelocatedUnit[]) => void | Promise<void>,
  ): Promise<void> {
    if (!this.#context.state.timers.referenceCounts.referBefore(this.#before)) return;
    const queues = [...this.#levels(), ...this.#buckets()].map((waiting): WaitingQueue => {
      const isPending: UnitTest = (units, i) =>
        (isReference(units, i) || (withBatches && (units.position[i] as number) < this.#before)) &&
        waiting.isPending(units, i);
      return { ...waiting, isPending };
    });
    await this.#eachRead(queues, Number.POSITIVE_INFINITY, async (found) => visit(await this.#withReferences(found)));
  }

  /**
   * Visits the pending units before `end`, as many at a time as one read takes. Small queues share a visit, because
   * their references are often neighbours in the log. The times are due times only in the wheel.
   */
  async #eachRead(queues: readonly WaitingQueue[], end: number, visit: (found: Found) => Promise<void>): Promise<void> {
    const found: Found = { units: [], dueMs: [] };
    const flush = async (): Promise<true> => {
      if (found.units.length > 0) await visit({ units: found.units.splice(0), dueMs: found.dueMs.splice(0) });
      return true;
    };

    for (const { queue, from, isPending } of queues) {
      await this.#visit(queue, from, (units, i) => {
        if ((units.position[i] as number) >= end) return false;
        if (!isPending(units, i)) return true;
        found.units.push(unitOf(units, i));
        found.dueMs.push(units.logTimeMs[i] as number);
        return found.units.length < UNITS_PER_READ || flush();
      });
    }
    await flush();
  }

  /** A timer of a deleted topic needs no copy of its batch: apply drops it when it is relocated. */
  #isOfDeletedTopic({ topicId }: DeliveryReference): boolean {
    return this.#context.state.topics.withId(topicId) === undefined;
  }

  /**
   * Whether a timer's batch is copied with it, and gets a new name. That is possible for a batch that was never
   * delivered, since it has no other reference. A retry shares its batch with other messages.
   */
  #takesBatch(position: number, reference: DeliveryReference): boolean {
    const isOnlyReference = reference.attempts === 0 && reference.messageIndex === WHOLE_BATCH;
    const isCopied = reference.position === position || (isOnlyReference && this.#liesBefore(reference.position));
    return isCopied && !this.#isOfDeletedTopic(reference);
  }

  /**
   * The cancelled messages that a relocation of this timer leaves out. Such a timer takes its batch wherever that lies:
   * otherwise the two could be relocated by different trims for ever.
   */
  #cancelledIn(reference: DeliveryReference): readonly number[] | undefined {
    const { relocated, timers } = this.#context.state;
    const { attempts, messageIndex, position } = reference;
    if (attempts > 0 || messageIndex !== WHOLE_BATCH) return undefined;
    return relocated.isLost(position) || this.#isOfDeletedTopic(reference) ? undefined : timers.cancelled.of(position);
  }

  /** Whether the batch of a waiting unit has to be copied under its name. */
  #needsName({ position, reference, takesBatch }: RelocatedUnit): boolean {
    const isSettledByMove = position < this.#before && (takesBatch || this.#isOfDeletedTopic(reference));
    return !isSettledByMove && this.#liesBefore(reference.position);
  }

  /**
   * Whether this trim would delete a batch. One that an earlier trim removed does not count: it cannot be copied, and
   * must not prevent further trims for ever.
   */
  #liesBefore(name: number): boolean {
    const { state } = this.#context;
    const place = state.relocated.placeOf(name);
    return place >= state.startPosition() && place < this.#before;
  }

  #isSoon(dueMs: number): boolean {
    return dueMs <= this.#context.replica.logTimeMs() + DUE_SOON_MS;
  }

  *#levels(): Generator<WaitingQueue> {
    const { levels } = this.#context.state.timers;
    for (let level = 1; level <= levels.count; level++) {
      const queue = levels.known(level);
      if (queue !== undefined) yield { queue, from: levels.delivered(level), isPending: () => true };
    }
  }

  /** Ascending. */
  *#buckets(): Generator<WaitingQueue & { readonly bucket: number }> {
    const { timers } = this.#context.state;
    const isPending: UnitTest = (units, i) =>
      timers.isWaiting(units.logTimeMs[i] as number, units.position[i] as number);
    for (const bucket of timers.wheel.buckets()) {
      const queue = timers.wheel.known(bucket);
      if (queue !== undefined && timers.wheel.pendingIn(bucket) > 0)
        yield { bucket, queue, from: queue.minOffset, isPending };
    }
  }

  /** @param choose returns the unit's due time; null: skips it; 'end': stops */
  async #gather(
    queue: QueueState,
    from: number,
    choose: (units: UnitBatch, i: number) => number | null | 'end',
  ): Promise<Found> {
    const found: Found = { units: [], dueMs: [] };
    await this.#visit(queue, from, (units, i) => {
      if (found.units.length >= UNITS_PER_ROUND) return false;
      const dueMs = choose(units, i);
      if (dueMs === 'end') return false;
      if (dueMs !== null) {
        found.units.push(unitOf(units, i));
        found.dueMs.push(dueMs);
      }
      return true;
    });
    return found;
  }

  async #withReferences({ units, dueMs }: Found): Promise<RelocatedUnit[]> {
    const { scheduler } = this.#context;
    const relocated: RelocatedUnit[] = [];
    for (let from = 0; from < units.length; from += UNITS_PER_READ) {
      if (from > 0) await scheduler.pause('background');
      for (const [i, reference] of (await this.#references.of(units.slice(from, from + UNITS_PER_READ))).entries()) {
        const { position } = units[from + i] as WaitingUnit;
        const cancelled = this.#cancelledIn(reference);
        const need = cancelled === undefined ? { reference } : needOfTimer(reference, cancelled);
        const takesBatch = cancelled !== undefined || this.#takesBatch(position, reference);
        relocated.push({ ...need, position, dueMs: dueMs[from + i] as number, takesBatch });
        if (cancelled !== undefined && scheduler.shouldYield(cancelled.length)) await scheduler.pause('background');
      }
    }
    return relocated;
  }

  /** @param visit called for each unit from an offset on; returns false to stop */
  async #visit(
    queue: QueueState,
    from: number,
    visit: (units: UnitBatch, i: number) => boolean | Promise<boolean>,
  ): Promise<void> {
    for (let offset = from; offset < queue.nextOffset;) {
      await this.#context.scheduler.pause('background');
      const length = await queue.index.readUnits(offset, UNITS_PER_READ, this.#units);
      if (length === 0) return;
      for (let i = 0; i < length; i++) {
        const goesOn = visit(this.#units, i);
        if (goesOn === false || (goesOn !== true && !(await goesOn))) return;
      }
      offset = (this.#units.baseOffset[length - 1] as number) + (this.#units.count[length - 1] as number);
    }
  }
}

const isReference: UnitTest = (units, i) => units.sizeBytes[i] === REFERENCE_BYTES;

const unitOf = (units: UnitBatch, i: number): WaitingUnit => ({
  position: units.position[i] as number,
  sizeBytes: units.sizeBytes[i] as number,
  count: units.count[i] as number,
  tagBloom: units.tagBloom[i] as number,
});
