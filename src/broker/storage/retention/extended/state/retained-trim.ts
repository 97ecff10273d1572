import { placeIn, sortedInSteps } from '../../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../../base/task.ts';
import { isResultsTopic } from '../../../../../protocol/names.ts';
import type { LongerRetention } from '../../../../../protocol/operations/retentions.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../../limits.ts';
import type { KeptOffsets } from '../../backlog/state/backlogs.ts';
import type { RetainedQueue } from './retained-queue.ts';
import type { RetainedUnit } from './retained-unit.ts';
import { type ExtendedRetentions, UNREAD_TOPICS } from './retentions.ts';

/** A trim of the log, as far as it affects retained messages. */
export interface LogTrim {
  /** Where the log begins after it. */
  readonly position: number;
  readonly logTimeMs: number;
  readonly kept: KeptOffsets;
  /** The queue's logMinOffset after it. */
  logMinOffsetOf(queue: QueueState): number;
}

/** The retained messages that a trim leaves. */
export interface RetainedTrim {
  /** Queues with retained messages, by queueKey. */
  readonly queues: Map<number, QueueState>;
  /** Number of units in all of them. */
  readonly size: number;
  /** Queues that lose units, and the rest of each. */
  readonly rests: ReadonlyMap<QueueState, RetainedQueue | null>;
  /**
   * Queues whose extended retention the limit of units or the quota of results ends early, each with the first offset
   * that was to stay.
   */
  readonly crowdedOut: ReadonlyMap<QueueState, number>;
}

/** One queue during the computation. Each rule can only raise `from`: the units from that index on are left so far. */
interface Left {
  readonly key: number;
  readonly queue: QueueState;
  readonly retention: LongerRetention | undefined;
  /** Without the units that lie in gaps. */
  readonly retained: RetainedQueue;
  readonly units: readonly RetainedUnit[];
  /** Index of the first unit of a kept backlog. No age and no quota drops it, or a later one. */
  readonly keptFrom: number;
  from: number;
  /** `from` by the time and the quota of an extended retention alone. For results, only by the time. */
  wantedFrom?: number;
}

/** Cost of the unit at an index. */
type Cost = (left: Left, at: number) => number;

/** A copy that several references point at counts once. */
const ownBytes: Cost = ({ units, from }, at) => {
  const { position, sizeBytes } = units[at] as RetainedUnit;
  return at > from && position === (units[at - 1] as RetainedUnit).position ? 0 : sizeBytes;
};

/**
 * Computes which retained units a trim leaves, for apply (`../../state/log-trims.ts`). It changes no state. Queues lose
 * their oldest units, by three rules in turn:
 *  - A unit goes if the trim deletes its copy, or if it is too old for its extended retention.
 *  - Each extended retention drops what exceeds its quota of bytes.
 *  - All queues together drop what exceeds the state's limit of units.
 *
 * The units of a kept backlog go only if the trim deletes their copies.
 * @param queues those with retained messages, by queueKey
 */
export function* retainedAfter(
  trim: LogTrim,
  queues: ReadonlyMap<number, QueueState>,
  { featureLevel, retentions }: { readonly featureLevel: number; readonly retentions: ExtendedRetentions },
  budget: Budget,
): Task<RetainedTrim> {
  const all: Left[] = [];
  let freeUnits: number = StateLimits.maxRetainedUnits;
  const byRetention = new Map<LongerRetention, Left[]>();
  for (const key of yield* sortedInSteps(queues.keys(), budget)) {
    const queue = queues.get(key) as QueueState;
    const retained = yield* (queue.retained as RetainedQueue).outside(queue.gaps, budget);
    const { units, end } = retained;
    const retention = retentions.keeping(queue.topic);
    const oldestMs = trim.logTimeMs - (retention?.retentionMs ?? 0);
    let lost = 0;
    let young = units.length;
    for (let at = 0; at < units.length; at++) {
      const { position, logTimeMs } = units[at] as RetainedUnit;
      if (position < trim.position) lost = at + 1;
      if (at < young && logTimeMs >= oldestMs) young = at;
      if (budget.shouldYield(1)) yield;
    }
    // The trim deletes uncopied messages after the last unit. A queue cannot have such a hole, so all units are
    // dropped.
    if (queue.gaps.skip(end) < trim.logMinOffsetOf(queue)) lost = units.length;
    const keptFrom = Math.max(lost, retained.indexOf(trim.kept.get(queue) ?? end));
    const left = { key, queue, retention, retained, units, keptFrom, from: Math.min(keptFrom, Math.max(lost, young)) };
    freeUnits -= units.length - keptFrom;
    all.push(left);
    if (retention !== undefined) byRetention.getOrInsert(retention, []).push(left);
    if (budget.shouldYield()) yield;
  }
  for (const [{ name, maxBytes }, lefts] of byRetention) {
    if (isResultsTopic(name)) for (const left of lefts) left.wantedFrom = left.from;
    yield* dropOldest(lefts, maxBytes, ownBytes, budget);
    for (const left of lefts) left.wantedFrom ??= left.from;
  }

  for (const lefts of featureLevel < LevelOf.extendedRuns ? [all] : byRank(all)) {
    yield* dropOldest(lefts, Math.max(0, freeUnits), ({ keptFrom }, at) => (at < keptFrom ? 1 : 0), budget);
    for (const { from, keptFrom } of lefts) freeUnits -= keptFrom - from;
  }
  return yield* resultOf(all, budget);
}

/** In the order in which they get the units that backlogs leave: operators' retentions, results, unread topics. */
function byRank(all: readonly Left[]): Left[][] {
  const isUnread = ({ retention }: Left): boolean => retention === UNREAD_TOPICS;
  const isOfResults = ({ queue }: Left): boolean => isResultsTopic(queue.topic.name);
  return [all.filter((left) => !isUnread(left) && !isOfResults(left)), all.filter(isOfResults), all.filter(isUnread)];
}

/**
 * Drops the oldest units until the others cost no more than `limit`. Among units of the same time, those of the queue
 * with the lower key stay first, and within a queue those with higher offsets.
 * @param lefts by ascending key
 */
function* dropOldest(lefts: readonly Left[], limit: number, cost: Cost, budget: Budget): Task {
  let count = 0;
  let total = 0;
  yield* eachUnit(lefts, budget, (left, at) => {
    count++;
    total += cost(left, at);
  });
  if (total <= limit) return;
  const { edgeMs, capacity } = yield* edgeOf(lefts, count, limit, cost, budget);
  let free = capacity;
  for (const left of lefts) {
    let staying = 0;
    for (let at = left.units.length - 1; at >= left.from; at--) {
      const { logTimeMs } = left.units[at] as RetainedUnit;
      if (logTimeMs === edgeMs) free -= cost(left, at);
      if (logTimeMs > edgeMs || (logTimeMs === edgeMs && free >= 0)) staying++;
      if (budget.shouldYield(1)) yield;
    }
    left.from = Math.min(left.keptFrom, left.units.length - staying);
  }
}

/**
 * @param count number of units, which together exceed the limit
 * @returns the newest log time whose units do not all fit, and how much of the limit the newer units leave for them
 */
function* edgeOf(
  lefts: readonly Left[],
  count: number,
  limit: number,
  cost: Cost,
  budget: Budget,
): Task<{ readonly edgeMs: number; readonly capacity: number }> {
  const unsorted = new Float64Array(count);
  let filled = 0;
  yield* eachUnit(lefts, budget, ({ units }, at) => {
    unsorted[filled++] = (units[at] as RetainedUnit).logTimeMs;
  });
  const timesMs = yield* sortedInSteps(unsorted, budget);
  // The cost of all units of one time is at the last index that has this time.
  const costs = new Float64Array(count);
  yield* eachUnit(lefts, budget, (left, at) => {
    const place = placeIn(timesMs, (left.units[at] as RetainedUnit).logTimeMs) - 1;
    costs[place] = (costs[place] as number) + cost(left, at);
  });
  let capacity = limit;
  let edge = count - 1;
  while ((costs[edge] as number) <= capacity) capacity -= costs[edge--] as number;
  return { edgeMs: timesMs[edge] as number, capacity };
}

function* eachUnit(lefts: readonly Left[], budget: Budget, visit: (left: Left, at: number) => void): Task {
  for (const left of lefts) {
    for (let at = left.from; at < left.units.length; at++) {
      visit(left, at);
      if (budget.shouldYield(1)) yield;
    }
  }
}

function* resultOf(lefts: readonly Left[], budget: Budget): Task<RetainedTrim> {
  const queues = new Map<number, QueueState>();
  const rests = new Map<QueueState, RetainedQueue | null>();
  const crowdedOut = new Map<QueueState, number>();
  let size = 0;
  for (const { key, queue, retained, units, from, wantedFrom = from } of lefts) {
    if (wantedFrom < from) crowdedOut.set(queue, (units[wantedFrom] as RetainedUnit).baseOffset);
    size += units.length - from;
    if (from < units.length) queues.set(key, queue);
    if (from > 0 || retained !== queue.retained) rests.set(queue, yield* retained.without(from, budget));
    if (budget.shouldYield()) yield;
  }
  return { queues, size, rests, crowdedOut };
}
