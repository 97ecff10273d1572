import { AssertionError } from '../../../base/assert.ts';
import { readU32, writeU32 } from '../../../base/bytes.ts';
import type { Task } from '../../../base/task.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ProposalLoop, type ProposalSource, proposableLogTimeMs } from '../../requests/proposals/proposal-loop.ts';
import { heldPostponements } from '../../rescaling/moves/held-timers.ts';
import type { PlainCommand } from '../../state/commands.ts';
import {
  type DeliveryReference,
  decodeReference,
  encodeReference,
  REFERENCE_BYTES,
} from '../references/state/delivery.ts';
import { logTimeAheadMs, MAX_SHARED_WAIT_MS, postponementMs } from './clock-wait.ts';
import { BUCKET_MS, bucketOf, isAfter, type TimerKey } from './state/timer-wheel.ts';
import { TimerHeap } from './timer-heap.ts';
import { scanTimers, type TimerColumns } from './timer-scan.ts';
import {
  type Postponement,
  releasedBy,
  type WaitingReferences,
  type WaitingUnit,
  withoutCancelled,
} from './waiting-references.ts';

/** Maximum number of references in one entry: 128 KiB. */
const REFERENCES_PER_ENTRY = 2_048;
/** Timers that are read from a bucket at once. Up to twice as many may be found. */
const LOAD = 65_536;
/** More timers are read when there are fewer than this in memory. */
const LOW = 32_768;
/** With so many timers in memory, the heap grows no further by those that lie beyond the next hour. */
const FAR = 1_024;
/** Timers whose references are read together. */
const FILL = 1_024;
/** Delay before the next try after a bucket could not be read. */
const RELOAD_MS = 1_000;
const END_OF_TIME: TimerKey = { dueMs: Number.POSITIVE_INFINITY, position: Number.POSITIVE_INFINITY };
/** Where an encoded reference has these fields (../references/state/delivery.ts). */
const REFERENCE_TOPIC_AT = 28;
const REFERENCE_COUNT_AT = 24;

/**
 * Delivers the timers of the wheel, at the leader. The first timers after the replicated cursor are in memory, and also
 * their references if the headers of their entries were read. The other timers stay in their buckets on disk until they
 * are next. A bucket beyond the next hour is read only if no earlier timer is left, so a new leader reads few of them,
 * however many there are.
 *
 * For example, the heap has all timers up to 14:20, which is #loadedTo. A new timer for 14:10 goes into the heap at
 * apply. One for 14:40 stays on disk, until the heap runs low and the bucket of 14:00 is scanned again.
 */
export class WheelDelivery implements ProposalSource {
  readonly name = 'timers';
  readonly loop: ProposalLoop;
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  /** The limit of timers in the heap. */
  readonly #maxNear: number;
  /** The smaller limit that applies while the heap reaches beyond the next hour. */
  readonly #maxFar: number;
  readonly #heap = new TimerHeap();
  /** All timers between the cursor and this key are in memory or in a pending entry. */
  #loadedTo: TimerKey = END_OF_TIME;
  /** This replica is the ready leader. */
  #active = false;
  #loading = false;
  /** The bucket of the last load, if that has failed. */
  #unreadableBucket: number | null = null;
  /**
   * Loaded timers are being put on the heap, in log order. Until all are there, its top need not be the first timer.
   */
  #taking = false;
  /** Raised when a running load becomes invalid: the leadership ended, or too many timers were in memory. */
  #loads = 0;
  /** Counts leaderships. Slots of an earlier one are invalid. */
  #leadership = 0;
  /** Apply has added a timer to the heap, so the loop must run again: that timer may be the first one now. */
  #grown = false;
  /**
   * Counts the calls of restart(), which puts earlier timers back on the heap. If that happens while propose() awaits a
   * read, its own timers must not be proposed: the cursor would pass the earlier ones.
   */
  #restarts = 0;
  /** End of the last proposed range, while entries are in flight. */
  #proposedTo: TimerKey = END_OF_TIME;
  /** The heap's slots of the timers whose entries have failed. restart() puts them back on the heap, or frees them. */
  #returned: number[] = [];

  constructor(context: BrokerContext, commands: PendingCommands, references: WaitingReferences) {
    this.#context = context;
    this.#references = references;
    this.#maxNear = context.limits.maxNearTimers;
    this.#maxFar = Math.min(FAR, this.#maxNear / 4);
    this.loop = new ProposalLoop(context, commands, this);
  }

  /** Timers in memory, their bytes, and when the first of them is due; −1 if there is none. */
  get near(): { readonly timers: number; readonly bytes: number; readonly nextDueMs: number } {
    const top = this.#heap.top();
    return { timers: this.#heap.size, bytes: this.#heap.bytes, nextDueMs: top < 0 ? -1 : this.#heap.dueMs(top) };
  }

  /** The earliest time at which a timer of a bucket that cannot be read may be due; −1 if there is no such bucket. */
  get unreadableFromMs(): number {
    const bucket = this.#unreadableBucket;
    if (bucket === null || bucket !== this.#nextBucket()) return -1;
    return Math.max(bucket * BUCKET_MS, this.#loadedTo.dueMs);
  }

  /**
   * All timers that are due before this log time are delivered or postponed. Levels ask often, so it must start no
   * load: each one that fails delays the loop's next run.
   */
  passedUntilMs(): number {
    if (this.#taking || !this.loop.isIdle) return this.#context.state.timers.wheel.cursor.dueMs;

    const top = this.#heap.top();
    return Math.min(this.#loadedTo.dueMs, top < 0 ? Number.POSITIVE_INFINITY : this.#heap.dueMs(top));
  }

  becameReady(): void {
    this.#active = true;
    this.#loadedTo = this.#context.state.timers.wheel.cursor;
    this.#loadMore();
  }

  leadershipLost(): void {
    this.loop.stop();
    this.#active = false;
    this.#taking = false;
    this.#loading = false;
    this.#unreadableBucket = null;
    this.#loads++;
    this.#leadership++;
    this.#returned = [];
    this.#heap.clear();
  }

  /** Apply has added a timer to a bucket. It also enters the heap, unless a later scan is going to find it. */
  onTimer(dueMs: number, position: number, sizeBytes: number, count: number, tagBloom: number): void {
    if (!this.#active || isAfter(dueMs, position, this.#loadedTo)) return;
    if (this.#heap.size >= this.#maxNear) this.#forgetAfter(this.#heap.dropLast());
    else if (this.#heap.size >= this.#maxFar && this.#loadedTo.dueMs > this.#horizon().dueMs) this.#retreat();
    if (isAfter(dueMs, position, this.#loadedTo)) return;
    this.#add(dueMs, { position, sizeBytes, count, tagBloom });
    this.#grown = true;
  }

  /** Called after each run of applied entries. */
  applied(): void {
    if (!this.#active) return;
    this.#loadMore();
    if (!this.#grown && !this.loop.awaitsApply) return;
    this.#grown = false;
    this.loop.run();
  }

  #add(dueMs: number, unit: WaitingUnit): void {
    const slot = this.#heap.allocate(dueMs, unit.position);
    const reference = this.#references.hot(unit);
    if (reference === null) this.#setUnread(slot, unit.sizeBytes, unit.count, unit.tagBloom);
    else this.#setReference(slot, reference);
    this.#heap.push(slot);
  }

  /**
   * Stores the unit's fields in the place of the reference until the entry's header is read. Topic id 0, which no topic
   * has, marks such a slot.
   */
  #setUnread(slot: number, sizeBytes: number, count: number, tagBloom: number): void {
    const bytes = this.#heap.referenceBytes(slot);
    const at = this.#heap.referenceAt(slot);
    writeU32(bytes, at + REFERENCE_TOPIC_AT, 0);
    writeU32(bytes, at, sizeBytes);
    writeU32(bytes, at + 4, count);
    writeU32(bytes, at + 8, tagBloom);
  }

  #unreadUnit(slot: number): WaitingUnit {
    const bytes = this.#heap.referenceBytes(slot);
    const at = this.#heap.referenceAt(slot);
    const position = this.#heap.position(slot);
    return { position, sizeBytes: readU32(bytes, at), count: readU32(bytes, at + 4), tagBloom: readU32(bytes, at + 8) };
  }

  #setReference(slot: number, reference: DeliveryReference): void {
    encodeReference(reference, this.#heap.referenceBytes(slot), this.#heap.referenceAt(slot));
  }

  /** Whether the slot has its reference, and not only the fields of its unit. */
  #isReady(slot: number): boolean {
    return readU32(this.#heap.referenceBytes(slot), this.#heap.referenceAt(slot) + REFERENCE_TOPIC_AT) !== 0;
  }

  #reference(slot: number): DeliveryReference {
    return decodeReference(this.#heap.referenceBytes(slot), this.#heap.referenceAt(slot)) as DeliveryReference;
  }

  #unit(slot: number, { position: refersTo, sizeBytes, count, tagBloom }: DeliveryReference): WaitingUnit {
    const position = this.#heap.position(slot);
    return { position, sizeBytes: refersTo === position ? sizeBytes : REFERENCE_BYTES, count, tagBloom };
  }

  /** The end of the next hour. */
  #horizon(): TimerKey {
    return bucketEnd(bucketOf(this.#context.replica.logTimeMs()) + 1);
  }

  /**
   * Makes room for a timer by forgetting the last one beyond the horizon, which is the end of the next hour. It never
   * forgets earlier times: due timers are out of the heap while they are proposed, and would be loaded a second time.
   */
  #retreat(): void {
    const horizon = this.#horizon();
    const hasFarTimers = this.#heap.dueMs(this.#heap.last()) > horizon.dueMs;
    const last = hasFarTimers ? this.#heap.dropLast() : horizon;
    this.#forgetAfter(last.dueMs > horizon.dueMs ? last : horizon);
  }

  /** Later timers are read again when their time comes. @param key no timer in memory lies after it */
  #forgetAfter(key: TimerKey): void {
    this.#loadedTo = key;
    // A running load is invalid: it begins further on.
    this.#loads++;
    this.#loading = false;
  }

  // ---- from the buckets ---------------------------------------------------------------------------------------------

  /** Starts a scan of the next bucket if the heap has room for its timers, or is about to need them. */
  #loadMore(): void {
    if (this.#taking || this.#loading) return;
    const bucket = this.#nextBucket();
    const horizon = this.#horizon();
    const { size } = this.#heap;

    if (bucket !== undefined && bucket * BUCKET_MS < horizon.dueMs) {
      if (size < Math.min(LOW, this.#maxNear / 4) || this.#fitsWhole(bucket)) this.#load(bucket);
      return;
    }

    // Nothing more is due up to the horizon.
    if (this.#loadedTo.dueMs < horizon.dueMs) this.#loadedTo = horizon;
    if (bucket === undefined && size < this.#maxFar) this.#loadedTo = END_OF_TIME;
    if (bucket !== undefined && size === 0) this.#load(bucket);
  }

  /** A bucket that is read while it is small need not be read again: its further timers go straight into memory. */
  #fitsWhole(bucket: number): boolean {
    return this.#context.state.timers.wheel.pendingIn(bucket) <= LOAD && this.#heap.size + 4 * LOAD <= this.#maxNear;
  }

  /** The first bucket that is not completely in memory. */
  #nextBucket(): number | undefined {
    const { dueMs, position } = this.#loadedTo;
    const isComplete = position === Number.POSITIVE_INFINITY;
    return this.#context.state.timers.wheel.firstFrom(bucketOf(isComplete ? dueMs + 1 : dueMs));
  }

  #load(bucket: number): void {
    const { scheduler, state } = this.#context;
    const queue = state.timers.wheel.known(bucket) as QueueState;
    const loads = this.#loads;
    const ended = (): boolean => loads !== this.#loads;
    this.#loading = true;
    const keep = Math.min(LOAD, this.#maxNear / 2);
    scanTimers({ queue, after: this.#loadedTo, last: bucketEnd(bucket), keep, scheduler, ended }, (columns, upTo) => {
      this.#loading = false;
      this.#unreadableBucket = null;
      // A timer that was added meanwhile may be in an earlier bucket, which then has to be loaded first. Or the bucket
      // was freed and made again, with another queue.
      if (this.#nextBucket() === bucket && state.timers.wheel.known(bucket) === queue) {
        // Set before the task begins: the scan has not seen the timers that are added from now on.
        this.#taking = true;
        this.#loadedTo = upTo;
        scheduler.spawn(this.#take(columns, upTo, this.#leadership), { priority: 'request' });
      } else this.#loadMore();
    }).catch((error: unknown) => {
      if (!ended()) {
        this.#loading = false;
        this.#unreadableBucket = bucket;
      }
      this.#notLoaded(bucket, error);
    });
  }

  /** Puts the timers that a scan has found on the heap, in steps, and then reads their references. */
  *#take(columns: TimerColumns, upTo: TimerKey, leadership: number): Task {
    if (leadership !== this.#leadership) return;
    const slots = new Uint32Array(columns.length);
    for (let i = 0; i < columns.length; i++) {
      if (this.#context.scheduler.shouldYield(1)) yield;
      if (leadership !== this.#leadership) return;
      // Earlier timers may have filled the heap between two steps.
      if (isAfter(columns.dueMs[i] as number, columns.position[i] as number, this.#loadedTo)) continue;
      const slot = this.#heap.allocate(columns.dueMs[i] as number, columns.position[i] as number);
      this.#setUnread(slot, columns.sizeBytes[i] as number, columns.count[i] as number, columns.tagBloom[i] as number);
      this.#heap.push(slot);
      slots[i] = slot;
    }
    this.#taking = false;
    this.loop.run();
    this.#fill(columns, slots).catch((error: unknown) => this.#notLoaded(bucketOf(upTo.dueMs), error));
  }

  /** Reports a failed read, and tries again after RELOAD_MS. Missing headers are read when their timers are due. */
  #notLoaded(bucket: number, error: unknown): void {
    if (error instanceof AssertionError) throw error;
    this.#context.metrics.event('timers not loaded', { bucket, error: String(error) });
    if (this.#active) this.loop.sleepUntil(this.#context.replica.logTimeMs() + RELOAD_MS);
  }

  /**
   * Reads the headers in log order. With many timers this is one pass over the log, instead of one read for each timer.
   */
  async #fill(columns: TimerColumns, slots: Uint32Array): Promise<void> {
    const leadership = this.#leadership;
    const wanted: number[] = [];
    for (let i = 0; i < slots.length; i++) {
      if (this.#context.scheduler.shouldYield(1)) await this.#context.scheduler.pause('background');
      if (leadership !== this.#leadership) return;
      // The timer may have been delivered meanwhile, and its slot reused for another one.
      const slot = slots[i] as number;
      if (this.#heap.position(slot) === columns.position[i] && !this.#isReady(slot)) wanted.push(i);
      if (wanted.length < FILL && i < slots.length - 1) continue;
      const references = await this.#references.of(wanted.map((at) => columns.unit(at)));
      if (leadership !== this.#leadership) return;
      wanted.forEach((at, j) => {
        const filled = slots[at] as number;
        if (this.#heap.position(filled) === columns.position[at])
          this.#setReference(filled, references[j] as DeliveryReference);
      });
      wanted.length = 0;
    }
  }

  // ---- due timers ---------------------------------------------------------------------------------------------------

  /** Proposes one entry for the timers that are due. @returns false if there is nothing to propose */
  async propose(): Promise<boolean> {
    if (this.#taking) return false;
    const { state } = this.#context;
    this.#loadMore();
    const leadership = this.#leadership;
    const restarts = this.#restarts;
    const asOf = state.appliedIndex;
    const asOfLogTimeMs = state.logTimeMs;
    const aheadMs = logTimeAheadMs(this.#context);
    const isFarAhead = aheadMs > MAX_SHARED_WAIT_MS;
    const slots = this.#takeDue(isFarAhead ? 0 : aheadMs);
    if (slots.length === 0) {
      // The timers in memory may all have been relocated.
      this.#loadMore();
      return false;
    }
    let postponed: readonly (Postponement | undefined)[] = [];
    try {
      await this.#makeReady(slots);
      if (isFarAhead && leadership === this.#leadership) postponed = await this.#waitsOf(slots);
      if (state.keyMoves.holds.size > 0 && leadership === this.#leadership) {
        const references = slots.map((slot) => this.#reference(slot));
        const held = await heldPostponements(this.#context, this.#references, references);
        // No message of a batch is delivered before the clocks have reached its time.
        postponed = held.map((each, i) => postponed[i] ?? each);
      }
    } catch (error) {
      if (leadership === this.#leadership) this.#putBack(slots);
      throw error;
    }
    if (leadership !== this.#leadership) return true;
    const last = this.#heap.key(slots.at(-1) as number);
    // A timer that was added while headers were read may be due before the last of these.
    const overtaken = state.timers.wheel.addedIndex > asOf && last.dueMs > asOfLogTimeMs;
    if (overtaken || restarts !== this.#restarts) this.#putBack(slots);
    else this.#propose(slots, postponed, asOf, asOfLogTimeMs);
    return true;
  }

  /**
   * Takes the due timers off the heap, and drops those that retention has relocated. If none is due, the loop sleeps
   * until the first one is.
   * @param waitMs how long every timer waits beyond its due time
   */
  #takeDue(waitMs: number): number[] {
    const limitMs = Math.min(proposableLogTimeMs(this.#context), this.#context.replica.logTimeMs() - waitMs);
    const slots: number[] = [];
    for (let top = this.#heap.top(); top >= 0 && slots.length < REFERENCES_PER_ENTRY; top = this.#heap.top()) {
      const dueMs = this.#heap.dueMs(top);
      if (!this.#context.state.timers.isWaiting(dueMs, this.#heap.position(top))) {
        this.#heap.free(this.#heap.pop());
        continue;
      }
      if (dueMs > limitMs) {
        if (slots.length === 0) this.loop.sleepUntil(dueMs + waitMs);
        break;
      }
      slots.push(this.#heap.pop());
    }
    return slots;
  }

  #putBack(slots: readonly number[]): void {
    for (const slot of slots) this.#heap.push(slot);
  }

  async #makeReady(slots: readonly number[]): Promise<void> {
    const leadership = this.#leadership;
    const missing = slots.filter((slot) => !this.#isReady(slot));
    if (missing.length === 0) return;
    const references = await this.#references.of(missing.map((slot) => this.#unreadUnit(slot)));
    if (leadership !== this.#leadership) return;
    missing.forEach((slot, i) => {
      this.#setReference(slot, references[i] as DeliveryReference);
    });
  }

  /** @returns for each due timer, how it must wait for the clocks; undefined: they have reached its time */
  async #waitsOf(slots: readonly number[]): Promise<(Postponement | undefined)[]> {
    const { replica } = this.#context;
    const duesMs = slots.map((slot) => this.#heap.dueMs(slot));
    const timesMs = await this.#references.deliverAtOf(slots.map((slot) => this.#reference(slot)));
    const aheadMs = logTimeAheadMs(this.#context);
    const logTimeMs = replica.logTimeMs();
    return timesMs.map((timeMs, i) => {
      const waitMs = postponementMs(Math.min(timeMs, duesMs[i] as number), logTimeMs, aheadMs);
      return waitMs > 0 ? { waitMs, except: [] } : undefined;
    });
  }

  /** @param postponed by the index in `due`; missing: the timer is delivered */
  #propose(
    due: readonly number[],
    postponed: readonly (Postponement | undefined)[],
    asOf: number,
    asOfLogTimeMs: number,
  ): void {
    const { state } = this.#context;
    const from = this.loop.inFlight > 0 ? this.#proposedTo : state.timers.wheel.cursor;
    const all = due.map((slot) => this.#reference(slot));
    const found = due.map((slot, i) => this.#unit(slot, all[i] as DeliveryReference));
    const { units: taken, references, waitsMs, cancelled } = withoutCancelled(all, state.timers.cancelled, postponed);
    const slots = due.slice(0, taken);
    const units = found.slice(0, taken);
    this.#putBack(due.slice(taken));
    const to = this.#heap.key(slots.at(-1) as number);
    const passed = new Map<number, number>();
    for (const slot of slots) {
      const bucket = bucketOf(this.#heap.dueMs(slot));
      passed.set(bucket, (passed.get(bucket) ?? 0) + 1);
    }
    this.#proposedTo = to;
    const range = {
      fromDueMs: from.dueMs,
      fromPosition: from.position,
      toDueMs: to.dueMs,
      toPosition: to.position,
      asOf,
      asOfLogTimeMs,
      passed: [...passed].flat(),
      cancelled,
      released: releasedBy(units, all, (at) => state.relocated.baseOf(at)),
    };
    const command: PlainCommand = waitsMs.some((waitMs) => waitMs > 0)
      ? { type: 'timersPostpone', ...range, waitsMs }
      : { type: 'timersDue', ...range };
    this.loop.propose(command, references, (error) => {
      if (error === null) this.#passed(slots, postponed);
      else this.#returned.push(...slots);
    });
  }

  /** The entry of these timers was applied: counts their messages, and frees their slots. */
  #passed(slots: readonly number[], postponed: readonly (Postponement | undefined)[]): void {
    const { metrics, replica } = this.#context;
    const now = replica.logTimeMs();
    for (const [i, slot] of slots.entries()) {
      const messages = readU32(this.#heap.referenceBytes(slot), this.#heap.referenceAt(slot) + REFERENCE_COUNT_AT);
      const delivered = postponed[i]?.except.length ?? messages;
      if (delivered > 0) metrics.delayedDelivered(delivered, now - this.#heap.dueMs(slot));
      this.#heap.free(slot);
    }
  }

  /**
   * Entries failed. Entries of an earlier leader may have delivered some of their timers; the others go back on the
   * heap.
   */
  restart(): void {
    const { cursor } = this.#context.state.timers.wheel;
    this.#restarts++;
    for (const slot of this.#returned) {
      if (isAfter(this.#heap.dueMs(slot), this.#heap.position(slot), cursor)) this.#heap.push(slot);
      else this.#heap.free(slot);
    }
    this.#returned = [];
  }
}

function bucketEnd(bucket: number): TimerKey {
  return { dueMs: (bucket + 1) * BUCKET_MS - 1, position: Number.POSITIVE_INFINITY };
}
