import type { Task } from '../../../base/task.ts';
import type { QueueHealth } from '../../../protocol/operations/job-health.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { type Answer, inSteps, type ReadyAnswer } from '../../answers.ts';
import type { DelayedCount, DelayedCounts } from '../../diagnosis/delayed-counts.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import type { Session } from '../../session.ts';
import { type HealthSources, jobTopicsOf, readQueue, type Sample } from './reading.ts';
import { possibleHoldOf } from './rule.ts';
import { queueKeyOf } from './state.ts';
import { lastKnownTrouble } from './verdict.ts';
import { HealthWatch, type WatchedQueue } from './watch.ts';

/** An answer ends with the group that reaches this number of queues. */
const PART_ROWS = 500;

type Request = RequestBody<'jobQueueHealth'>;

/** Lists the job queues with their present counts, and their last judgement. */
export class HealthService {
  readonly watch: HealthWatch;
  readonly #sources: HealthSources;
  readonly #delayed: DelayedCounts;

  constructor(sources: HealthSources, delayed: DelayedCounts, commands: PendingCommands) {
    this.#sources = sources;
    this.#delayed = delayed;
    this.watch = new HealthWatch(sources, commands);
  }

  list(request: Request, session: Session): Answer<'jobQueueHealth'> {
    const partWith = (delayed: DelayedCount | null): ReadyAnswer<'jobQueueHealth'> => inSteps(() => this.#part(session, request, delayed));
    return request.countsDelayed ? this.#delayed.all().then(partWith) : partWith(null);
  }

  *#part(session: Session, { from, group: only }: Request, delayed: DelayedCount | null): Task<ResponseBody<'jobQueueHealth'>> {
    const { context } = this.#sources;
    const { access, replica, state } = context;
    const viewer = access.pinned(session);
    const queues: QueueHealth[] = [];
    for (const group of only === undefined ? state.groups.from(from) : [state.groups.named(only) ?? []].flat()) {
      const topics = yield* jobTopicsOf(context, group);
      if (topics.length === 0 || !access.seesGroup(viewer, group.name)) continue;
      if (queues.length >= PART_ROWS) return { queues, next: group.name };
      for (const topic of topics.filter(({ name }) => access.seesTopic(viewer, name))) {
        const now = yield* readQueue(this.#sources, group, topic);
        const { unfinished, inProgress, dependent, heldBy } = now;
        const retrying = now.sample.retrying + now.dueRetries;
        const row = state.troubles.rows.get(queueKeyOf(topic.id, group.name));
        const lastKnown = lastKnownTrouble(row, possibleHoldOf(now), Math.floor(replica.logTimeMs()));
        queues.push({
          group: group.name,
          topic: topic.name,
          waiting: Math.max(0, unfinished - inProgress - retrying),
          dependent,
          inProgress,
          retrying,
          ...(delayed?.isComplete === true && { delayed: delayed.byTopicId.get(topic.id) ?? 0 }),
          deadLetters: state.retries.countDead(group.name) ?? 0,
          workers: now.workers.length,
          ...(heldBy !== undefined && { heldBy }),
          ...reportOf(this.watch.of(now), lastKnown, access.mayInspectGroup(viewer, group.name)),
        });
      }
    }
    return { queues };
  }
}

function reportOf(
  watched: WatchedQueue | undefined,
  lastKnown: QueueHealth['trouble'],
  namesWorker: boolean,
): Pick<QueueHealth, 'isJudged' | 'trouble' | 'finished' | 'failed'> {
  const { samples = [], trouble: found, fault, hold } = watched ?? {};
  // A new leader needs some steps to confirm a suspicion, or what it has inherited.
  const isJudged = found !== undefined || (fault === null && hold === null) || samples.length > 2;
  const trouble = isJudged ? found : lastKnown;
  const stepsOf = (counter: 'finished' | 'failed'): number[] =>
    samples.slice(1).map((sample, before) => sample[counter] - (samples[before] as Sample)[counter]);
  return {
    isJudged,
    ...(trouble !== undefined && { trouble: namesWorker ? trouble : { kind: trouble.kind, forMs: trouble.forMs } }),
    finished: stepsOf('finished'),
    failed: stepsOf('failed'),
  };
}
