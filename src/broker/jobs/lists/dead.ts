import { dlqTopicOf } from '../../../protocol/names.ts';
import type { SortKey } from '../../../protocol/operations/job-lists.ts';
import type { Candidate, Scope } from './candidates.ts';

/** The list goes backwards, but the index is read forwards. So letters are read in parts of this size, and reversed. */
const PER_PART = 64;

/**
 * The source of the list of dead letters (`candidates.ts`): the group's dead letters from the topic, newest first. A
 * sort key is [−time, −offset].
 *
 * A group has one queue for the dead letters of all its topics. For a letter from another topic only the sort key is
 * yielded, so that a page that runs out of time can end there.
 */
export async function* deadJobs(scope: Scope, after: SortKey): AsyncGenerator<Candidate | Pick<Candidate, 'place'>> {
  const { context, locator, group, topic } = scope;
  const queue = context.state.topics.named(dlqTopicOf(group))?.queues[0];
  if (queue === undefined) return;

  // Letters that were retried or removed stay in the queue. They are not read, and the pass ends with the last dead
  // one.
  const { retries } = context.state;
  let unseen = retries.countDead(group) ?? 0;
  let end = Math.min(queue.nextOffset, -(after[1] ?? Number.NEGATIVE_INFINITY));
  for (; end > queue.minOffset && unseen > 0; end -= PER_PART) {
    if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
    end = queue.gaps.skipBack(end - 1) + 1;
    const part: (Candidate | Pick<Candidate, 'place'>)[] = [];
    for (let offset = Math.max(queue.minOffset, end - PER_PART); offset < end; offset++) {
      if (!retries.isDead(group, offset)) continue;
      unseen--;
      const located = await locator.locate(queue, offset);
      if (located === null) continue;
      const place = [0 - located.timeMs, 0 - offset];
      part.push(located.reference.originTopicId === topic.id ? { place, queue, offset, located } : { place });
    }
    yield* part.reverse();
  }
}
