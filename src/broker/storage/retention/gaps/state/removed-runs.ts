/**
 * Removed jobs ahead of a group's cursor, and removed dead letters, become gaps from feature level 14 on. Otherwise each
 * trim would copy them with their backlog, and they would stay on the disks for as long as that does. From level 15 on,
 * the same holds for dead letters that were retried.
 */

import type { Budget, Task } from '../../../../../base/task.ts';
import { DLQ_TOPIC_PREFIX, isDlqTopic } from '../../../../../protocol/names.ts';
import type { QueueState } from '../../../../admin/topics/state/topics.ts';
import type { ReadonlyRuns } from '../../../../jobs/pop/state/offset-runs.ts';
import { type EndTables, QueueEnds } from '../../../../jobs/state/queue-ends.ts';
import type { Backlog } from '../../backlog/state/backlogs.ts';
import { Gaps } from './gaps.ts';
import { thinned } from './thinned.ts';

/** The first offset and the end of each run, ascending. Runs may touch, but do not overlap. */
export type Bounds = ArrayLike<number>;

/**
 * The offsets before `to` that each backlog has removed or finished; none if nothing is removed there. In a queue of
 * dead letters, the group that owns them must not need them either.
 */
export function* removedRuns(
  tables: EndTables,
  queue: QueueState,
  backlogs: readonly Backlog[],
  to: number,
  budget: Budget,
): Task<Bounds> {
  const { topic, minOffset, nextOffset } = queue;
  const end = Math.min(to, nextOffset);
  const owner = isDlqTopic(topic.name) ? topic.name.slice(DLQ_TOPIC_PREFIX.length) : null;
  const readers = backlogs.filter(({ group }) => group !== owner);
  const removedBy = ({ group }: Backlog): ReadonlyRuns | undefined => new QueueEnds(tables, group, queue).removed;

  let runs: Bounds = [minOffset, end];
  if (owner !== null) runs = yield* common(runs, yield* tables.retries.unneededLetters(owner, budget), budget);
  else if (!readers.some((backlog) => (removedBy(backlog)?.firstFrom(minOffset) ?? end) < end)) return [];

  for (const backlog of readers) {
    if (runs.length === 0) break;
    const removed = yield* boundsOf(removedBy(backlog), budget);
    const finished = yield* thinned(queue, [backlog], end, budget);
    const passed = yield* withRuns(finished, removed, budget);
    runs = yield* common(runs, passed.bounds, budget);
  }
  return runs;
}

function* boundsOf(runs: ReadonlyRuns | undefined, budget: Budget): Task<Bounds> {
  const endsFirst = runs?.copy() ?? [];
  const bounds: number[] = [];
  for (let at = 0; at < endsFirst.length; at += 2) {
    bounds.push(endsFirst[at + 1] as number, endsFirst[at] as number);
    if (budget.shouldYield(1)) yield;
  }
  return bounds;
}

/** The offsets that are in both lists. */
function* common(a: Bounds, b: Bounds, budget: Budget): Task<Bounds> {
  const both: number[] = [];
  for (let i = 0, j = 0; i < a.length && j < b.length;) {
    const start = Math.max(a[i] as number, b[j] as number);
    const end = Math.min(a[i + 1] as number, b[j + 1] as number);
    if (start < end) both.push(start, end);

    if (end === a[i + 1]) i += 2;
    else j += 2;
    if (budget.shouldYield(1)) yield;
  }
  return both;
}

/** The gaps, with these runs added. */
export function* withRuns(gaps: Gaps, runs: Bounds, budget: Budget): Task<Gaps> {
  if (runs.length === 0) return gaps;

  const { bounds } = gaps;
  const all: number[] = [];
  for (let i = 0, j = 0; i < bounds.length || j < runs.length;) {
    const takesGap = (bounds[i] ?? Number.POSITIVE_INFINITY) < (runs[j] ?? Number.POSITIVE_INFINITY);
    const start = (takesGap ? bounds[i++] : runs[j++]) as number;
    const end = (takesGap ? bounds[i++] : runs[j++]) as number;

    const lastEnd = all.at(-1) ?? -1;
    if (start > lastEnd) all.push(start, end);
    else all[all.length - 1] = Math.max(lastEnd, end);
    if (budget.shouldYield(1)) yield;
  }
  return yield* Gaps.of(Float64Array.from(all), budget);
}
