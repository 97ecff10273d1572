import { sortedInSteps } from '../../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../../base/task.ts';
import type { QueueState } from '../../../../admin/topics/state/topics.ts';
import type { Backlog } from '../../backlog/state/backlogs.ts';
import { Gaps } from './gaps.ts';

/**
 * Runs of offsets, which may overlap. Their union does not depend on which start belongs to which end, so both lists
 * are sorted apart.
 */
interface OverlappingRuns {
  readonly starts: Float64Array;
  readonly ends: Float64Array;
}

/**
 * The gaps that a queue has after the messages before `to` that no backlog needs are deleted (`gap-table.ts`). If the
 * only group has popped the offsets 0 to 99, and 7 and 40 are unfinished, the gaps are 0–6, 8–39 and 41–99.
 *
 * It changes no state. If workers go on between its turns, the result may spare jobs that they have finished meanwhile.
 */
export function* thinned(queue: QueueState, backlogs: readonly Backlog[], to: number, budget: Budget): Task<Gaps> {
  const { gaps, minOffset, nextOffset } = queue;
  const reached = backlogs.reduce(
    (least, { from, popped }) => Math.min(least, popped?.cursor ?? from),
    Math.min(to, nextOffset),
  );
  if (reached <= minOffset) return gaps;
  const { starts, ends } = yield* unfinishedBefore(reached, backlogs, budget);

  const bounds = new Float64Array(2 * (starts.length + 1 + gaps.length));
  let length = 0;
  const add = (start: number, end: number): void => {
    if (start >= end) return;
    if (length > 0 && bounds[length - 1] === start) length--;
    else bounds[length++] = start;
    bounds[length++] = end;
  };
  for (let run = 0; run <= starts.length; run++) {
    add(Math.max(minOffset, ends[run - 1] ?? 0), starts[run] ?? reached);
    if (budget.shouldYield(1)) yield;
  }
  for (const [start, end] of gaps.between(reached, nextOffset)) {
    add(start, end);
    if (budget.shouldYield(1)) yield;
  }
  return yield* Gaps.of(bounds.slice(0, length), budget);
}

/** The unfinished messages that the groups' cursors have passed: popped ones, and those that wait behind their key. */
function* unfinishedBefore(before: number, backlogs: readonly Backlog[], budget: Budget): Task<OverlappingRuns> {
  const starts: number[] = [];
  const ends: number[] = [];
  const add = (start: number, end: number): void => {
    if (start >= before) return;
    if (ends.at(-1) === start) ends.pop();
    else starts.push(start);
    ends.push(end);
  };

  for (const { popped } of backlogs) {
    if (popped === null) continue;
    // A job moves from the waiting room to a checkpoint, and from there to newer ones. So a walk in this order cannot
    // miss it.
    const waiting = popped.waiting.copy();
    for (let at = 0; at < waiting.length; at += 2) {
      add(waiting[at + 1] as number, waiting[at] as number);
      if (budget.shouldYield(1)) yield;
    }
    for (const checkpoint of popped.checkpoints.values()) {
      for (const offset of checkpoint.offsetsLeft()) add(offset, offset + 1);
      if (budget.shouldYield(checkpoint.count)) yield;
    }
  }
  return { starts: yield* sortedInSteps(starts, budget), ends: yield* sortedInSteps(ends, budget) };
}
