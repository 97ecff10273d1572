/**
 * # The list of delayed jobs
 *
 * Timers are indexed by time only, and a bucket of the wheel is not sorted. So each pass reads the levels and the next
 * buckets, keeps the earliest timers after the cursor, and then reads their topics from the log.
 *
 * A sort key is [due time, kind of order, …]. Timers with the same due time are ordered by their message ids, because
 * retention moves timers within the log, and a cursor must survive that. If there are too many of them to read all ids
 * for each page, they are ordered by position. A relocation only raises positions, so it can repeat such jobs, but
 * never hide one.
 */
import { compareSortKeys, type SortKey } from '../../../protocol/operations/job-lists.ts';
import { BUCKET_MS, bucketOf } from '../../sending/delay/state/timer-wheel.ts';
import { type TimerUnit, timersIn } from '../../sending/delay/timer-walk.ts';
import { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../sending/references/state/delivery.ts';
import { type Candidate, Earliest, type Scope } from './candidates.ts';

/** The second number of a sort key. `passed` lies behind all timers with that due time. */
const Order = { byId: 0, byPosition: 1, passed: 2 } as const;
const MAX_ORDERED_BY_ID = 1_024;
/** More than MAX_ORDERED_BY_ID, so that every pass makes progress. */
const PER_PASS = 2_048;
/** Timers whose topics are read together, unless more have the same due time. */
const PER_PART = 256;

interface Timer {
  /** [due time, position] */
  readonly place: readonly [number, number];
  readonly unit: TimerUnit;
  /** 0: it is in the wheel. */
  readonly level: number;
}

/** Timers in the order of their sort keys, with the kind of order of each. */
interface TimerPage {
  readonly timers: (Timer & { readonly order: number })[];
  /** No later timer lies at or before this sort key. */
  end: SortKey;
}

/**
 * Yields the topic's delayed jobs after a sort key, earliest due time first. An item with only a `place` (a sort key)
 * is no job: it says how far the search has come, so that a page that runs out of time can end there (`Candidates` in
 * `candidates.ts`).
 */
export async function* delayedJobs(scope: Scope, after: SortKey): AsyncGenerator<Candidate | Pick<Candidate, 'place'>> {
  for (let from = after; ;) {
    const { items, hasMore } = (await earliestTimers(scope, from)).take();
    for (const part of partsOf(items, hasMore, from)) {
      for await (const candidate of jobsOf(scope, part))
        if (compareSortKeys(candidate.place, after) > 0) yield candidate;
      from = part.end;
      yield { place: from };
    }
    if (!hasMore) return;
  }
}

/** The lowest log position that is wanted among the timers that are due at the very time of a sort key. */
function firstPositionOf(order: number, rest: readonly number[]): number {
  if (order === Order.byId) return 0;
  if (order === Order.byPosition) return rest[0] ?? 0;
  return Number.POSITIVE_INFINITY;
}

/**
 * The first PER_PASS timers of all topics after a sort key. It reads the delay levels before the wheel: a timer that is
 * moved meanwhile goes to the end of a bucket, where it is still found.
 */
async function earliestTimers(
  { context }: Scope,
  [fromMs = 0, order = Order.byId, ...rest]: SortKey,
): Promise<Earliest<Timer>> {
  const { scheduler, state } = context;
  const { levels, wheel } = state.timers;
  const walk = { scheduler, unitsPerRead: PER_PASS };
  const earliest = new Earliest<Timer>(PER_PASS);
  const fromPosition = firstPositionOf(order, rest);
  const isWanted = (dueMs: number, position: number): boolean =>
    (dueMs > fromMs || (dueMs === fromMs && position >= fromPosition)) && earliest.mayKeep(dueMs);
  for (let level = 1; level <= levels.count; level++) {
    const queue = levels.known(level);
    const waitMs = levels.waitMs(level);
    if (queue === undefined || levels.pending(level) === 0) continue;
    const offset = Math.max(await queue.offsetAtTime(Math.max(0, fromMs - waitMs)), levels.delivered(level));
    let read = 0;
    for await (const units of timersIn(walk, queue, offset, (timeMs) => timeMs + waitMs >= fromMs)) {
      const later = units.filter(({ timeMs, position }) => timeMs + waitMs > fromMs || position >= fromPosition);
      for (const unit of later) earliest.add({ place: [unit.timeMs + waitMs, unit.position], unit, level });
      // A level is sorted, so its further timers are not among the earliest.
      read += later.length;
      if (read > PER_PASS) break;
    }
  }
  for (const bucket of wheel.buckets(bucketOf(fromMs))) {
    if (!earliest.mayKeep(bucket * BUCKET_MS)) break;
    if (wheel.pendingIn(bucket) === 0) continue;
    const waits = (dueMs: number, position: number): boolean =>
      isWanted(dueMs, position) && state.timers.isWaiting(dueMs, position);
    for await (const units of timersIn(walk, wheel.known(bucket), 0, waits))
      for (const unit of units) earliest.add({ place: [unit.timeMs, unit.position], unit, level: 0 });
  }
  return earliest;
}

/**
 * Divides sorted timers into pages of about PER_PART, and chooses the kind of order for each due time. Timers with the
 * same due time stay in one page, so that they can be sorted by id.
 * @param hasMore further timers follow, perhaps with the due time of the last one
 */
function* partsOf(timers: readonly Timer[], hasMore: boolean, [fromMs, fromOrder]: SortKey): Generator<TimerPage> {
  let part: TimerPage = { timers: [], end: [] };
  for (const [dueMs, equals] of Map.groupBy(timers, ({ place }) => place[0])) {
    const last = equals.at(-1) as Timer;
    const isByPosition = equals.length > MAX_ORDERED_BY_ID || (dueMs === fromMs && fromOrder === Order.byPosition);
    const isCut = hasMore && last === timers.at(-1);
    if (isCut && !isByPosition) break;
    for (const timer of equals) part.timers.push({ ...timer, order: isByPosition ? Order.byPosition : Order.byId });
    part.end = isCut ? [dueMs, Order.byPosition, last.unit.position + 1] : [dueMs, Order.passed];
    if (part.timers.length < PER_PART) continue;
    yield part;
    part = { timers: [], end: [] };
  }
  if (part.timers.length > 0) yield part;
}

/** The topic's messages among the timers. Timers with attempts are the retries of streams. */
async function* jobsOf({ context, reader, topic }: Scope, { timers }: TimerPage): AsyncGenerator<Candidate> {
  const waiting = new WaitingReferences(context, reader);
  const references = await waiting.of(timers.map(({ unit }) => unit));
  const own = timers
    .map((timer, i) => ({ ...timer, reference: references[i] as DeliveryReference }))
    .filter(({ reference }) => reference.topicId === topic.id && reference.attempts === 0);
  const ids = await waiting.firstIdsOf(own.map(({ reference }) => reference));
  const batches = own.map(({ place: [dueMs, position], order, level, reference }, i) => {
    const timer = { level, position, messages: reference.count };
    return {
      place: [dueMs, order, ...(order === Order.byId ? (ids[i] as number[]) : [position])],
      timeMs: dueMs,
      timer,
      reference,
    };
  });
  for (const { place, timeMs, timer, reference } of batches.sort((a, b) => compareSortKeys(a.place, b.place))) {
    const queue = topic.queues[reference.queueId];
    const first = reference.messageIndex === WHOLE_BATCH ? 0 : reference.messageIndex;
    for (let messageIndex = first; queue !== undefined && messageIndex < first + reference.count; messageIndex++)
      yield {
        place: [...place, messageIndex],
        queue,
        offset: null,
        timer,
        located: { reference: { ...reference, messageIndex }, timeMs },
      };
  }
}
