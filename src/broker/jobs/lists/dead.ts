import { dlqTopicOf } from '../../../protocol/names.ts';
import type { ListPlace } from '../../../protocol/operations/job-lists.ts';
import type { Candidate, Scope } from './candidates.ts';

/** The index is read forwards, so letters are found in parts of this size. */
const PER_PART = 64;

/** The group's dead letters from the topic, newest first. A place is [−time, −offset]. */
export async function* deadJobs(scope: Scope, after: ListPlace): AsyncGenerator<Candidate | Pick<Candidate, 'place'>> {
  const { context, locator, group, topic } = scope;
  const queue = context.state.topics.named(dlqTopicOf(group))?.queues[0];
  if (queue === undefined) return;
  for (let end = Math.min(queue.nextOffset, -(after[1] ?? Number.NEGATIVE_INFINITY)); end > queue.minOffset; end -= PER_PART) {
    if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
    const part: (Candidate | Pick<Candidate, 'place'>)[] = [];
    const first = Math.max(queue.minOffset, end - PER_PART);
    for (let offset = first; offset < end; offset++) {
      // Letters that were retried or removed are not read, except for one place at which a page can end.
      if (offset > first && !context.state.retries.isDead(group, offset)) continue;
      const located = await locator.locate(queue, offset);
      if (located === null) continue;
      const place = [0 - located.timeMs, 0 - offset];
      part.push(located.reference.originTopicId === topic.id ? { place, queue, offset, located } : { place });
    }
    yield* part.reverse();
  }
}
