import { UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import { type QueueState, queueIdOf, type TopicState, topicIdOf } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { StateLimits } from '../../../limits.ts';
import type { WaitingReferences } from '../../../sending/delay/waiting-references.ts';
import { REFERENCE_BYTES, WHOLE_BATCH } from '../../../sending/references/state/delivery.ts';
import { type QueueUnit, unitIn } from '../extended/retention-planner.ts';
import type { RetainedQueue } from '../extended/state/retained-queue.ts';
import { endOf, type RetainedUnit } from '../extended/state/retained-unit.ts';
import { runLimitsOf } from '../extended/state/run-limits.ts';
import { BATCHES_PER_RUN, RunCounter } from '../extended/state/runs.ts';
import { GapPlanner, gapsOf, type PlannedGaps } from '../gaps/planner.ts';
import type { Gaps } from '../gaps/state/gaps.ts';
import { COPIED_SHARES, type Reach } from '../plan.ts';
import { growthOf } from '../relocation/copier.ts';
import { copyBytesOf, maxSlicesIn, type Need, needInQueue, referenceCountOf } from '../relocation/needs.ts';
import { offsetsOf } from '../state/segments.ts';
import { BacklogSections, firstUncopied } from './sections.ts';
import type { KeptOffsets } from './state/backlogs.ts';

/** As many as are copied together: references among them that point at one batch share its copy. */
const UNITS_PER_READ = 1_024;
const MAX_REMEMBERED_RANGES = 100_000;

/** What the copies of some messages take. */
interface Cost {
  /** Bytes that are written to the log. */
  bytes: number;
  /** Retained units that are stored in the state. */
  units: number;
  /** The number of batches that are copied for the first time. */
  batches?: number;
  /** See Reach. */
  hasSharedBatches?: boolean;
}

interface RangeCost extends Cost {
  /** Offset after the range's last batch. */
  end: number;
}

interface Measured {
  readonly needs: readonly Need[];
  readonly bytes: number;
}

export interface SurveyTerms {
  /** The disks have room, so copies leave out unneeded messages even if that takes more space (`reducedBytes()`). */
  readonly erases: boolean;
  /** Copies that a trim may make beyond those that pay. */
  readonly unpaidBytes: number;
}

export interface Survey {
  /** Ascending. They end where the copies could pay for no trim, or would not fit into the state. */
  readonly reaches: readonly Reach[];
  /** For each topic, the share that its backlog takes of the bytes or the units that the copies may have at most. */
  readonly shares: ReadonlyMap<TopicState, number>;
  /**
   * Space that the copies may take beyond what they replace: first copies need references, and sections are copied
   * early.
   */
  readonly growthBytes: number;
  /** The gaps that a trim would make first. All figures leave out the messages in them, as far as the copies would. */
  readonly gaps: PlannedGaps;
}

/**
 * Finds out, at the leader, what it costs to copy the kept backlogs out of the oldest segments. Retention decides by
 * this survey whether a trim pays (`../plan.ts`), and `watch.ts` finds by it the backlogs that pin the log. It reads
 * indexes and sizes, and no bodies.
 */
export class CopyCosts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  readonly #gaps: GapPlanner;
  /**
   * A cache of the costs of ranges of offsets, which each survey fills. A backlog that pins the log is surveyed at
   * every check, and the cost of a range changes only with its gaps.
   */
  #ranges = new Map<string, RangeCost>();
  /** The cache as it was at the last trim. A cost that no survey needs before the next trim is forgotten then. */
  #olderRanges = new Map<string, RangeCost>();
  /**
   * A further cache, for the costs of earlier copies that may shrink. Without it, each survey would read their entries
   * from the log.
   */
  readonly #copies = new WeakMap<
    RetainedUnit,
    { readonly deleted: number; readonly maxSlices: number; readonly erases: boolean; readonly cost: Cost }
  >();
  /** The log's start when `#ranges` was begun. */
  #startPosition = 0;

  constructor(context: BrokerContext, references: WaitingReferences) {
    this.#context = context;
    this.#references = references;
    this.#gaps = new GapPlanner(context);
  }

  #bytesBefore(position: number): number {
    const { replica, state } = this.#context;
    return replica.diskBytes(state.startPosition(), position);
  }

  /**
   * Measures a reach for each trim point up to `upTo`. Each adds the cost of its span to that of the earlier ones: the
   * copies of earlier trims that lie there, and the messages that have no copy yet.
   */
  async survey(kept: KeptOffsets, upTo: number, { erases, unpaidBytes }: SurveyTerms): Promise<Survey> {
    const { scheduler, state } = this.#context;
    const maxBytes = Math.max(1, COPIED_SHARES.short * this.#bytesBefore(upTo) + unpaidBytes);
    const reaches: Reach[] = [];
    const shares = new Map<TopicState, number>();
    const total = { copyBytes: 0, units: 0, hasSharedBatches: false };
    const gaps = await this.#gaps.plan(kept, upTo);
    const survey = { reaches, shares, growthBytes: 0, gaps };
    const sections = new BacklogSections(state, kept, (queue) => gapsOf(queue, gaps));
    /** @returns whether all copies so far fit */
    const add = ({ topic }: QueueState, { bytes, units, batches = 0, hasSharedBatches = false }: Cost): boolean => {
      shares.set(topic, (shares.get(topic) ?? 0) + Math.max(bytes / maxBytes, units / StateLimits.maxRetainedUnits));
      total.copyBytes += bytes;
      total.hasSharedBatches ||= hasSharedBatches;
      total.units += units;
      survey.growthBytes += growthOf(batches, 0) + sections.earlyShare * bytes;
      return total.copyBytes <= maxBytes && (units === 0 || total.units <= StateLimits.maxRetainedUnits);
    };
    const copies = await this.#copiesBySegment(kept, gaps, sections, erases, (queue, units) =>
      add(queue, { bytes: 0, units }),
    );
    const surveyed = new Map<QueueState, number>();
    let base = state.startPosition();
    for (const start of state.segments.starts.filter(({ position }) => position <= upTo)) {
      for (const [queue, cost] of copies.get(base) ?? []) if (!add(queue, cost)) return survey;
      const ends = offsetsOf(start);
      for (let i = 0; i < ends.length; i += 2) {
        if (scheduler.shouldYield(1)) await scheduler.pause('background');
        const key = ends[i] as number;
        const end = ends[i + 1] as number;
        const queue = state.topics.queue(topicIdOf(key), queueIdOf(key));
        if (queue === undefined || !kept.has(queue)) continue;
        const from = surveyed.get(queue) ?? firstUncopied(queue, kept.get(queue) as number);
        if (from >= end) continue;
        const cost = await this.#ofRange(queue, from, end, sections.endOf(queue, end), gapsOf(queue, gaps), erases);
        surveyed.set(queue, cost.end);
        if (!add(queue, cost)) return survey;
      }
      base = start.position;
      reaches.push({ position: base, freedBytes: this.#bytesBefore(base), ...total });
      if (scheduler.shouldYield()) await scheduler.pause('background');
    }
    return survey;
  }

  /**
   * Measures the copies that earlier trims have made of the backlogs: a trim that deletes them must copy them again.
   * @param count called for each queue with the number of its retained units that are still needed
   * @returns by the trim point at which their span begins, then by queue: the bytes of earlier copies that are still
   * needed
   */
  async #copiesBySegment(
    kept: KeptOffsets,
    planned: PlannedGaps,
    sections: BacklogSections,
    erases: boolean,
    count: (queue: QueueState, units: number) => void,
  ): Promise<Map<number, Map<QueueState, Cost>>> {
    const { scheduler, state } = this.#context;
    const bySegment = new Map<number, Map<QueueState, Cost>>();
    for (const [queue, from] of kept) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
      const { retained } = queue;
      if (retained === null) continue;
      const gaps = gapsOf(queue, planned);
      const units = retained.unitsFrom(from);
      const needed = gaps.length === 0 ? units : units.filter((unit) => !gaps.covers(unit.baseOffset, unit.count));
      if (needed.length > 0) count(queue, needed.length);
      const positions = sections.positionsOf(queue, units);
      for (const [at, unit] of units.entries()) {
        const { position, sizeBytes } = unit;
        const before = units[at - 1];
        const base = state.segments.trimPointOf(positions[at] as number);
        const queues = bySegment.get(base) ?? new Map<QueueState, Cost>();
        const hasGaps = gaps.firstFrom(unit.baseOffset) < endOf(unit);
        // Retries and dead letters may share a copy with messages that they no longer need.
        const mayShrink = hasGaps || queue.topic.internal;
        const wholeBytes = referenceBytesOf(unit) + (before?.position === position ? 0 : sizeBytes);
        const left = mayShrink ? await this.#leftOf(queue, retained, unit, gaps, erases) : null;
        const cost = queues.get(queue) ?? { bytes: 0, units: 0 };
        cost.bytes += left?.bytes ?? wholeBytes;
        cost.hasSharedBatches ||= left?.hasSharedBatches === true;
        bySegment.set(base, queues.set(queue, cost));
        if (scheduler.shouldYield(mayShrink ? Math.min(unit.count, BATCHES_PER_RUN) : 1))
          await scheduler.pause('background');
      }
    }
    return bySegment;
  }

  /**
   * The cost of copying a retained unit again, without the messages that are no longer needed. Messages differ in size,
   * so it cannot be derived from the share of the unit's offsets that lie outside gaps.
   */
  async #leftOf(
    queue: QueueState,
    retained: RetainedQueue,
    unit: RetainedUnit,
    gaps: Gaps,
    erases: boolean,
  ): Promise<Cost> {
    const deleted = gaps.countBetween(unit.baseOffset, endOf(unit));
    if (deleted === unit.count) return { bytes: 0, units: 0 };
    const maxSlices = maxSlicesIn(queue, this.#context.state);
    const known = this.#copies.get(unit);
    if (known?.deleted === deleted && known.maxSlices === maxSlices && known.erases === erases) return known.cost;

    // The first run of a backlog begins at its offset, which may lie within a batch.
    const batches = await retained.batchesOf(retained.units[retained.indexOf(unit.baseOffset)] ?? unit);
    const left = batches.filter(
      (batch) => endOf(batch) > unit.baseOffset && !gaps.covers(batch.baseOffset, batch.count),
    );
    const units = left.map((batch) => ({ ...batch, position: batch.referencePosition, sizeBytes: REFERENCE_BYTES }));
    const { needs, bytes } = await this.#measure(queue, units, erases, () => gaps);
    // The copy of a retry or a dead letter has no other messages any more.
    const hasSharedBatches = needs.some(
      ({ reference, slices }) => reference.messageIndex === WHOLE_BATCH && slices !== undefined,
    );
    const cost = { bytes, units: 0, hasSharedBatches };
    this.#copies.set(unit, { deleted, maxSlices, erases, cost });
    return cost;
  }

  /** @returns the size of the units' copies, with their references and the reasons of dead letters */
  async #measure(
    queue: QueueState,
    units: readonly QueueUnit[],
    erases: boolean,
    gapsAt: (offset: number) => Gaps,
  ): Promise<Measured> {
    const maxSlices = maxSlicesIn(queue, this.#context.state);
    const needs: Need[] = [];
    // Letters with the same reason share it.
    const reasons = new Map<number, number>();
    for (const [i, reference] of (await this.#references.of(units)).entries()) {
      const { baseOffset, position } = units[i] as QueueUnit;
      const { storedReason } = reference;
      needs.push(needInQueue(reference, baseOffset, gapsAt(baseOffset), maxSlices));
      if (storedReason !== undefined) reasons.set(position + storedReason.distance, storedReason.sizeBytes);
    }

    const copies = await copyBytesOf(needs, this.#references, erases);
    const bytes = [...copies.values(), ...reasons.values()].reduce(
      (sum, each) => sum + each,
      needs.length * REFERENCE_BYTES,
    );
    return { needs, bytes };
  }

  /**
   * The cost of copying the offsets [from, to) for the first time. Stops counting when the state has no room for the
   * units.
   * @param trimmedTo a trim makes no gaps from here on
   */
  async #ofRange(
    queue: QueueState,
    from: number,
    trimmedTo: number,
    to: number,
    gaps: Gaps,
    erases: boolean,
  ): Promise<RangeCost> {
    const { scheduler, state } = this.#context;
    const limits = runLimitsOf(queue.topic, state);
    const name = [
      queue.topic.id,
      queue.queueId,
      from,
      trimmedTo,
      to,
      limits.maxBytes,
      gaps.countBetween(from, to),
      erases,
    ].join(' ');
    if (this.#startPosition !== state.startPosition()) {
      this.#startPosition = state.startPosition();
      this.#olderRanges = this.#ranges;
      this.#ranges = new Map();
    }
    const known = this.#ranges.get(name) ?? this.#olderRanges.get(name);
    if (known !== undefined) return this.#remember(name, known);
    const cost = { bytes: 0, units: 0, batches: 0, hasSharedBatches: false, end: to };
    const runs = new RunCounter(limits);

    const read = new UnitBatch(Math.min(UNITS_PER_READ, to - from));
    for (
      let offset = gaps.skip(from);
      offset < to && cost.units <= StateLimits.maxRetainedUnits;
      offset = gaps.skip(offset)
    ) {
      const length = await queue.index.readUnits(offset, read.capacity, read);
      if (length === 0) return cost;
      // The units whose copies must be measured: references, and batches with gaps. The index has the size of all
      // others.
      const unknown: QueueUnit[] = [];
      for (let i = 0; i < length && offset < to; i++) {
        const unit = unitIn(read, i);
        offset = endOf(unit);
        if (gaps.covers(unit.baseOffset, unit.count)) continue;
        cost.batches++;
        if (unit.sizeBytes === REFERENCE_BYTES || gaps.firstFrom(unit.baseOffset) < offset) unknown.push(unit);
        else {
          cost.bytes += unit.sizeBytes + REFERENCE_BYTES;
          cost.units += runs.add(unit.logTimeMs, unit.sizeBytes);
        }
      }
      cost.end = Math.max(to, offset);

      const { needs, bytes } = await this.#measure(queue, unknown, erases, (at) =>
        at < trimmedTo ? gaps : queue.gaps,
      );
      cost.bytes += bytes;
      cost.hasSharedBatches ||= needs.some(({ slices }) => slices !== undefined);
      for (const [i, need] of needs.entries()) {
        const { logTimeMs } = unknown[i] as QueueUnit;
        const slices = referenceCountOf(need);
        for (let n = 0; n < slices; n++) cost.units += runs.add(logTimeMs, bytes / needs.length / slices);
      }
      if (scheduler.shouldYield(length)) await scheduler.pause('background');
    }
    return this.#remember(name, cost);
  }

  #remember(name: string, cost: RangeCost): RangeCost {
    if (this.#ranges.size >= MAX_REMEMBERED_RANGES && !this.#ranges.has(name)) this.#ranges.clear();
    this.#ranges.set(name, cost);
    return cost;
  }
}

const referenceBytesOf = ({ count, run }: RetainedUnit): number =>
  Math.min(run?.sizeBytes ?? REFERENCE_BYTES, count * REFERENCE_BYTES);
