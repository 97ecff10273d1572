import type { Task } from '../../../../base/task.ts';
import { UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import { isResultsTopic } from '../../../../protocol/names.ts';
import type { LongerRetention } from '../../../../protocol/operations/retentions.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { WaitingReferences, WaitingUnit } from '../../../sending/delay/waiting-references.ts';
import { type BacklogSections, firstUncopied, positionsOf } from '../backlog/sections.ts';
import type { KeptOffsets } from '../backlog/state/backlogs.ts';
import { copyBytesOf, inEntries, maxSlicesIn, type Need, needInQueue } from '../relocation/needs.ts';
import type { Offsets } from '../state/segments.ts';
import { fairShare } from '../unread/shares.ts';
import { type Choice, Quota, type QuotaLimits } from './quota.ts';
import { endOf, type RetainedUnit } from './state/retained-unit.ts';
import { UNREAD_TOPICS } from './state/retentions.ts';
import { messagesPerRun, runLimitsOf } from './state/run-limits.ts';
import { BATCHES_PER_RUN, partOfRun, RunCounter } from './state/runs.ts';

const UNITS_PER_READ = 4_096;

/** Messages of one queue that have to be copied. */
interface QueuePlan {
  readonly queue: QueueState;
  /** Units that were copied before, and whose copies are now before the trim. */
  readonly again: readonly RetainedUnit[];
  /** Offsets of the messages that are still where they were stored. */
  readonly from: number;
  readonly to: number;
}

/**
 * The log times from which an extended retention keeps messages over a trim; Infinity: it keeps none. This is not the
 * period of `../state/periods.ts`.
 */
interface Period {
  /**
   * The oldest time that should stay, by the retention's time and quota. Results beyond their quota are wanted too, so
   * that their loss is counted.
   */
  readonly wantedMs: number;
  /** The oldest time that does stay. It is later than `wantedMs` if the state has too few units. */
  readonly sinceMs: number;
  /** The queue's messages before this offset are given up all the same. */
  readonly abandonedTo?: number;
}

/** The room that a plan may use. */
export interface RetentionRoom {
  /** Retained units that backlogs leave. */
  readonly maxUnits: number;
  /** The quota of all unread topics; 0: they are given up. */
  readonly unreadBytes: number;
}

export interface RetentionPlan {
  /** Size of the copies for extended retentions. */
  readonly bytes: number;
  /** The part of that which keeps results of jobs. */
  readonly resultBytes: number;
  /** Size of the further copies for unread topics. */
  readonly unreadBytes: number;
  /** Size of the messages that get no copy because they exceed their quota. */
  readonly surplusBytes: number;
  readonly queues: readonly QueuePlan[];
  readonly periods: ReadonlyMap<QueueState, Period>;
}

/** The plan of one retention, or of one unread topic. */
interface Subplan extends Period, Pick<RetentionPlan, 'bytes' | 'surplusBytes' | 'queues'> {
  readonly ranges: readonly QueueRange[];
  readonly units: number;
}

/** The messages of some queues that are young enough for their retention. */
interface Weighed {
  readonly ranges: readonly QueueRange[];
  readonly oldestMs: number;
  readonly quota: Quota;
}

/** The messages of one unit of a queue. */
export interface QueueNeed extends Need {
  readonly offset: number;
  readonly logTimeMs: number;
}

/** Consecutive units of a queue: copied and proposed together. */
export interface RetentionRound {
  readonly queue: QueueState;
  readonly needs: readonly QueueNeed[];
}

/** The candidates of one queue: its earlier copies, and the offsets [from, to) that the trim deletes from the log. */
interface QueueRange extends Omit<QueuePlan, 'again'> {
  /** The copies of a trim that failed may have left out the log's messages up to here. */
  readonly skippedTo: number;
  /** The queue's retained units, and positionsOf() them. */
  readonly copies: readonly RetainedUnit[];
  readonly positions: readonly number[];
}

export type QueueUnit = WaitingUnit & Pick<RetainedUnit, 'baseOffset' | 'logTimeMs'>;

export const unitIn = (units: UnitBatch, i: number): QueueUnit => ({
  baseOffset: units.baseOffset[i] as number,
  position: units.position[i] as number,
  sizeBytes: units.sizeBytes[i] as number,
  count: units.count[i] as number,
  tagBloom: units.tagBloom[i] as number,
  logTimeMs: units.logTimeMs[i] as number,
});

/** Reads units as ConsumeQueue.readUnits() does. */
type UnitSource = (from: number, maxUnits: number, into: UnitBatch) => number | Promise<number>;

const inLog =
  ({ index }: QueueState): UnitSource =>
  (from, maxUnits, into) =>
    index.readUnits(from, maxUnits, into);
const inCopies =
  (queue: QueueState): UnitSource =>
  (from, maxUnits, into) =>
    queue.retained?.readUnits(from, Number.POSITIVE_INFINITY, maxUnits, into) ?? 0;

/**
 * Decides, at the leader, which messages of backlogs, extended retentions and unread topics have to be copied before
 * the log is trimmed, and in which order.
 *
 * `../trim-costs.ts` calls plan() only for the size of the copies. `../relocation/relocation.ts` calls it again, adds
 * withBacklogs(), and copies the rounds(). For each retention, plan() *weighs* the messages that are young enough,
 * chooses the newest that fit its quota, and lists those whose bytes the trim would delete.
 */
export class RetentionPlanner {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  readonly #units = new UnitBatch(UNITS_PER_READ);

  constructor(context: BrokerContext, references: WaitingReferences) {
    this.#context = context;
    this.#references = references;
  }

  /**
   * @param position where the log is to begin
   * @param expired where the retained messages of queues begin; both are bases of segments
   */
  async plan(position: number, expired: number, room: RetentionRoom): Promise<RetentionPlan> {
    const { scheduler, state } = this.#context;
    const ends = await scheduler.run(state.segments.offsetsAt(expired, scheduler), { priority: 'background' });
    const byRetention = Map.groupBy(state.retained.topics(), (topic) => state.retentions.keeping(topic));
    const sums = { bytes: 0, resultBytes: 0, unreadBytes: 0, surplusBytes: 0 };
    const queues: QueuePlan[] = [];
    const periods = new Map<QueueState, Period>();
    let { maxUnits } = room;
    const add = (subplan: Subplan): void => {
      for (const { queue } of subplan.ranges) periods.set(queue, subplan);
      for (const queue of subplan.queues) queues.push(queue);
      maxUnits -= subplan.units;
    };

    for (const retention of state.retentions.inForce()) {
      const topics = byRetention.get(retention);
      if (topics === undefined) continue;

      const subplan = await this.#planOne(retention, await this.#rangesIn(topics, ends), position, maxUnits);
      add(subplan);
      sums.bytes += subplan.bytes;
      sums.surplusBytes += subplan.surplusBytes;
      if (isResultsTopic(retention.name)) sums.resultBytes += subplan.bytes;
    }

    const unread = byRetention.get(UNREAD_TOPICS) ?? [];
    for await (const subplan of this.#planUnread(unread, ends, position, { ...room, maxUnits })) {
      add(subplan);
      sums.unreadBytes += subplan.bytes;
    }
    return { ...sums, queues, periods };
  }

  /** The queues whose retention a trim may end early, each with the first offset that was to stay. */
  async wantedOffsets({ periods }: RetentionPlan): Promise<Map<QueueState, number>> {
    const { scheduler } = this.#context;
    const wanted = new Map<QueueState, number>();
    for (const [queue, { wantedMs, sinceMs, abandonedTo }] of periods) {
      const mayLose = queue.messageCount > 0 && (wantedMs < sinceMs || abandonedTo !== undefined);
      if (mayLose) wanted.set(queue, await queue.offsetAtTime(wantedMs));
      if (scheduler.shouldYield()) await scheduler.pause('background');
    }
    return wanted;
  }

  /** The messages before `ends` that have no copies yet. */
  async #rangesIn(topics: readonly TopicState[], ends: Offsets): Promise<QueueRange[]> {
    const { scheduler } = this.#context;
    const ranges: QueueRange[] = [];
    for (const topic of topics) {
      for (const queue of topic.queues) {
        const from = Math.max(queue.logMinOffset, queue.retained?.end ?? 0);
        const to = ends.get(topic.id)?.[queue.queueId] ?? queue.logMinOffset;
        const skippedTo = Math.min(to, queue.retained?.begin ?? 0);
        const copies = queue.retained?.units.slice() ?? [];
        ranges.push({
          queue,
          from,
          to,
          skippedTo,
          copies,
          positions: positionsOf(copies, this.#sectionLengthIn(queue)),
        });
        if (scheduler.shouldYield(1 + copies.length)) await scheduler.pause('background');
      }
    }
    return ranges;
  }

  /**
   * Each trim makes a run for each queue, and a year has thousands of trims. So short runs are joined as those of
   * backlogs are (`../backlog/sections.ts`), until they are full.
   */
  #sectionLengthIn({ retained, topic }: QueueState): number {
    const limits = runLimitsOf(topic, this.#context.state);
    if (retained === null || Number.isFinite(limits.spanMs)) return 1;
    return 2 ** Math.floor(Math.log2(messagesPerRun(retained, limits)));
  }

  /**
   * Adds the kept backlogs to a plan. In one queue, a backlog and an extended retention both keep the newest messages,
   * so the longer range contains the other.
   */
  *withBacklogs(
    plan: RetentionPlan,
    kept: KeptOffsets,
    sections: BacklogSections,
    position: number,
    expired: number,
  ): Task<RetentionPlan> {
    const { scheduler, state } = this.#context;
    const ends = yield* state.segments.offsetsAt(expired, scheduler);
    const queues = new Map(plan.queues.map((each) => [each.queue, each]));
    for (const [queue, keptFrom] of kept) {
      const extended = queues.get(queue);
      const end = ends.get(queue.topic.id)?.[queue.queueId] ?? queue.logMinOffset;
      const from = Math.min(firstUncopied(queue, keptFrom), extended?.from ?? end);
      const to = from < end ? sections.endOf(queue, end) : end;
      const copies = queue.retained?.unitsFrom(Math.min(keptFrom, extended?.again[0]?.baseOffset ?? keptFrom)) ?? [];
      const positions = sections.positionsOf(queue, copies);
      const again = copies.filter((_, at) => (positions[at] as number) < position);
      if (again.length > 0 || from < to) queues.set(queue, { queue, again, from, to });
      if (scheduler.shouldYield(1 + copies.length)) yield;
    }
    return { ...plan, queues: [...queues.values()] };
  }

  /**
   * Plans one extended retention. It chooses twice: the choice without a limit of units shows what that limit loses.
   */
  async #planOne(
    { name, retentionMs, maxBytes }: LongerRetention,
    ranges: readonly QueueRange[],
    position: number,
    maxUnits: number,
  ): Promise<Subplan> {
    const oldestMs = Math.max(0, this.#context.replica.logTimeMs() - retentionMs);
    const weighed = await this.#weigh(ranges, position, oldestMs);
    const chosen = await this.#choose(weighed, { maxBytes, maxUnits });
    const wanted = await this.#choose(weighed, { maxBytes, maxUnits: Number.POSITIVE_INFINITY });

    const wantedMs = isResultsTopic(name) && wanted.bytes >= maxBytes ? oldestMs : Math.max(wanted.sinceMs, oldestMs);
    return this.#subplanOf(weighed, chosen, position, wantedMs);
  }

  /**
   * Plans the unread topics, which divide one quota (`../unread/shares.ts`). A topic's messages that stay in the log
   * count towards its share. Otherwise every message of a busy topic would be copied, only to be displaced by the next
   * ones, and the topic would take twice its space.
   */
  async *#planUnread(
    topics: readonly TopicState[],
    ends: Offsets,
    position: number,
    { maxUnits, unreadBytes }: RetentionRoom,
  ): AsyncGenerator<Subplan> {
    const all: (Weighed & { readonly laterBytes: number })[] = [];
    for (const topic of topics) {
      const ranges = await this.#rangesIn([topic], ends);
      if (unreadBytes === 0) yield { ...GIVEN_UP, ranges };
      else {
        const weighed = await this.#weigh(ranges, position, 0);
        all.push({ ...weighed, laterBytes: weighed.quota.bytes === 0 ? 0 : await this.#laterBytes(ranges) });
      }
    }

    const needs = all.map(({ quota, laterBytes }) => quota.bytes + laterBytes);
    const share = fairShare(needs, unreadBytes);
    let leftUnits = maxUnits;
    for (const weighed of all.sort((a, b) => a.quota.bytes - b.quota.bytes)) {
      const limits = { maxBytes: share - weighed.laterBytes, maxUnits: leftUnits, isStrict: true };
      const subplan = await this.#subplanOf(weighed, await this.#choose(weighed, limits), position, 0);
      leftUnits -= subplan.units;
      yield subplan;
    }
  }

  /** The size of the messages after the ranges. There may be many millions, so it is estimated from the first ones. */
  async #laterBytes(ranges: readonly QueueRange[]): Promise<number> {
    let bytes = 0;
    for (const { queue, from, to } of ranges) {
      const begin = Math.max(from, to);
      if (begin >= queue.nextOffset) continue;

      const sample = await this.#read(queue, inLog(queue), begin, queue.nextOffset, UNITS_PER_READ);
      const sampleBytes = sample.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      const messages = sample.reduce((sum, { count }) => sum + count, 0);
      bytes += (sampleBytes * (queue.nextOffset - begin)) / Math.max(1, messages);
    }
    return bytes;
  }

  #choose({ quota }: Weighed, limits: QuotaLimits): Promise<Choice> {
    const { scheduler } = this.#context;
    return scheduler.run(quota.choose(limits, scheduler), { priority: 'background' });
  }

  async #weigh(ranges: readonly QueueRange[], position: number, oldestMs: number): Promise<Weighed> {
    const { scheduler } = this.#context;
    const quota = new Quota();
    for (const { queue, from, to, skippedTo, copies, positions } of ranges) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');

      const runs = new RunCounter(runLimitsOf(queue.topic, this.#context.state));
      let lastCopy = 0;
      for (const [at, { logTimeMs, sizeBytes, position: copy, run }] of copies.entries()) {
        if (scheduler.shouldYield(1)) await scheduler.pause('background');
        if (logTimeMs < oldestMs) continue;

        const bytes = copy === lastCopy ? 0 : sizeBytes;
        const needsCopy = (positions[at] as number) < position;
        // Single batches are joined when they are copied again.
        quota.add(logTimeMs, bytes, needsCopy && run === undefined ? runs.add(logTimeMs, bytes) : 1, needsCopy);
        lastCopy = copy;
      }

      await this.#weighLog(quota, queue, queue.logMinOffset, skippedTo, oldestMs);
      await this.#weighLog(quota, queue, from, to, oldestMs);
    }
    return { ranges, oldestMs, quota };
  }

  /** Adds the log's messages [from, to) to a quota, unless they are too old. */
  async #weighLog(quota: Quota, queue: QueueState, from: number, to: number, oldestMs: number): Promise<void> {
    const runs = new RunCounter(runLimitsOf(queue.topic, this.#context.state));
    for (let offset = from; offset < to;) {
      const read = await this.#read(queue, inLog(queue), offset, to, UNITS_PER_READ);
      if (read.length === 0) return;

      const young = read.filter(({ logTimeMs }) => logTimeMs >= oldestMs);
      const needs = await this.#needsOf(queue, young);
      const sizes = await copyBytesOf(needs, this.#references, false);
      for (const need of needs) {
        const bytes = sizes.get(need) as number;
        quota.add(need.logTimeMs, bytes, runs.add(need.logTimeMs, bytes), true);
      }
      offset = endOf(read.at(-1) as QueueUnit);
    }
  }

  /** Finds the copies that keep the chosen messages. */
  async #subplanOf(
    { ranges, oldestMs, quota }: Weighed,
    chosen: Choice,
    position: number,
    wantedMs: number,
  ): Promise<Subplan> {
    const { scheduler } = this.#context;
    const sinceMs = Math.max(chosen.sinceMs, oldestMs);
    const queues: QueuePlan[] = [];
    let bytes = chosen.copyBytes;

    for (const { queue, from, to, skippedTo, copies, positions } of ranges) {
      const due: RetainedUnit[] = [];
      let stayingBytes = 0;
      for (const [at, unit] of copies.entries()) {
        if ((positions[at] as number) < position && unit.logTimeMs >= sinceMs) due.push(unit);
        if (unit.position >= position && unit.baseOffset < to) stayingBytes += unit.sizeBytes;
        if (scheduler.shouldYield(1)) await scheduler.pause('background');
      }

      const again = await withoutExpired(queue, due, oldestMs);
      const firstInLog = Number.isFinite(sinceMs) ? await queue.index.offsetAtTime(sinceMs) : to;
      const first = Math.max(queue.logMinOffset, firstInLog);
      // Messages before the queue's first copy must stay. Retained units can only be added at the end, so all is copied
      // anew.
      if (queue.gaps.skip(first) < skippedTo) {
        queues.push({ queue, again: [], from: first, to });
        bytes += stayingBytes;
      } else if (again.length > 0 || Math.max(from, first) < to)
        queues.push({ queue, again, from: Math.max(from, first), to });
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
    }

    const surplusBytes = quota.wantedBytes - chosen.copyBytes;
    return { ranges, queues, bytes, surplusBytes, units: chosen.units, sinceMs, wantedMs };
  }

  /** The rounds of a plan, in the order of offsets: those of a queue must be proposed one after the other. */
  async *rounds({ queues }: RetentionPlan): AsyncGenerator<RetentionRound> {
    for (const { queue, again, from, to } of queues) {
      for (const range of rangesOf(queue, again)) yield* this.#rounds(queue, inCopies(queue), range.from, range.to);
      yield* this.#rounds(queue, inLog(queue), from, to);
    }
  }

  async *#rounds(queue: QueueState, source: UnitSource, from: number, to: number): AsyncGenerator<RetentionRound> {
    for (let offset = from; offset < to;) {
      const units = await this.#read(queue, source, offset, to, BATCHES_PER_RUN);
      if (units.length === 0) return;
      for (const needs of inEntries(await this.#needsOf(queue, units))) yield { queue, needs };
      offset = endOf(units.at(-1) as QueueUnit);
    }
  }

  async #needsOf(queue: QueueState, units: readonly QueueUnit[]): Promise<QueueNeed[]> {
    const references = await this.#references.of(units);
    const maxSlices = maxSlicesIn(queue, this.#context.state);
    return references.map((reference, i) => {
      const { baseOffset: offset, logTimeMs } = units[i] as QueueUnit;
      return { ...needInQueue(reference, offset, queue.gaps, maxSlices), offset, logTimeMs };
    });
  }

  /**
   * Reads consecutive units from one offset up to another, except those within gaps. The event loop can run other work
   * first.
   */
  async #read(queue: QueueState, source: UnitSource, from: number, to: number, maxUnits: number): Promise<QueueUnit[]> {
    const { scheduler } = this.#context;
    await scheduler.pause('background');
    const read = this.#units;
    const units: QueueUnit[] = [];
    for (let offset = queue.gaps.skip(from); offset < to && units.length < maxUnits;) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      const length = await source(offset, maxUnits - units.length, read);
      const begin = length === 0 ? to : (read.baseOffset[0] as number);
      if (begin >= to || (units.length > 0 && begin > offset)) break;
      for (let i = 0; i < length && (read.baseOffset[i] as number) < to; i++) {
        const end = (read.baseOffset[i] as number) + (read.count[i] as number);
        offset = queue.gaps.skip(end);
        if (queue.gaps.skip(read.baseOffset[i] as number) >= end) continue;
        units.push(unitIn(read, i));
      }
    }
    return units;
  }
}

const GIVEN_UP = { queues: [], bytes: 0, surplusBytes: 0, units: 0, sinceMs: Number.POSITIVE_INFINITY, wantedMs: 0 };

/** A run may begin with expired batches. They would never go if they were copied and joined with newer ones. */
async function withoutExpired(queue: QueueState, units: RetainedUnit[], oldestMs: number): Promise<RetainedUnit[]> {
  if (units[0]?.run === undefined || oldestMs === 0) return units;

  const young = await queue.offsetAtTime(oldestMs);
  const left = units.filter((unit) => endOf(unit) > young);
  const [first] = left;
  if (first !== undefined && first.baseOffset < young) left[0] = partOfRun(first, young, endOf(first));
  return left;
}

/**
 * The plan without its copies, for full disks that have no room for them. The trim counts their messages as dropped.
 */
export function abandoned(plan: RetentionPlan): RetentionPlan {
  const periods = new Map(plan.periods);
  for (const { queue, again, from, to } of plan.queues)
    periods.set(queue, {
      ...(periods.get(queue) as Period),
      abandonedTo: from < to ? to : endOf(again.at(-1) as RetainedUnit),
    });
  return { bytes: 0, resultBytes: 0, unreadBytes: 0, surplusBytes: 0, queues: [], periods };
}

/** The first offset of a queue that a plan keeps; Infinity: none. */
export async function firstKept({ periods }: RetentionPlan, queue: QueueState): Promise<number> {
  const { sinceMs = Number.POSITIVE_INFINITY, abandonedTo = 0 } = periods.get(queue) ?? {};
  return Number.isFinite(sinceMs) ? Math.max(abandonedTo, await queue.offsetAtTime(sinceMs)) : Number.POSITIVE_INFINITY;
}

/** The offsets of units, as ranges. A range continues over the queue's gaps. */
function rangesOf(queue: QueueState, units: readonly RetainedUnit[]): { readonly from: number; readonly to: number }[] {
  const ranges: { readonly from: number; to: number }[] = [];
  for (const unit of units) {
    const last = ranges.at(-1);
    if (last !== undefined && queue.gaps.skip(last.to) >= unit.baseOffset) last.to = endOf(unit);
    else ranges.push({ from: unit.baseOffset, to: endOf(unit) });
  }
  return ranges;
}
