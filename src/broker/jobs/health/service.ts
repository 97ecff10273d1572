import type { Task } from '../../../base/task.ts';
import { basicKindOf, type QueueHealth } from '../../../protocol/operations/job-health.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { DelayedCount, DelayedCounts } from '../../admin/diagnosis/delayed-counts.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import { type Answer, inSteps, type ReadyAnswer } from '../../requests/answers.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Session } from '../../requests/session.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';
import { type HealthSources, isStream, judgedTopicsOf, readQueue, type Sample } from './reading.ts';
import { isProgressing, possibleRestrictionOf } from './rule.ts';
import { queueKeyOf } from './state.ts';
import { lastKnownTrouble } from './verdict.ts';
import { HealthWatch, type WatchedQueue } from './watch.ts';

/** An answer ends with the group that reaches this number of queues. */
const PART_ROWS = 500;

type Request = RequestBody<'jobQueueHealth'>;

/**
 * Serves `jobQueueHealth`, which the dashboard and the commands show. It lists the job queues and streams with their
 * present counts, and with the last judgement of `watch.ts`.
 */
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
    const partWith = (delayed: DelayedCount | null): ReadyAnswer<'jobQueueHealth'> =>
      inSteps(() => this.#part(session, request, delayed));
    return request.countsDelayed ? this.#delayed.all().then(partWith) : partWith(null);
  }

  *#part(
    session: Session,
    { from, group: only, withStreams = false }: Request,
    delayed: DelayedCount | null,
  ): Task<ResponseBody<'jobQueueHealth'>> {
    const { context } = this.#sources;
    const { access, scheduler, state } = context;
    const viewer = access.pinned(session);
    const queues: QueueHealth[] = [];
    for (const group of only === undefined ? state.groups.from(from) : [state.groups.named(only) ?? []].flat()) {
      if (scheduler.shouldYield(1)) yield;
      const ofStream = isStream(context, group);
      if (ofStream && !withStreams) continue;
      const topics = yield* judgedTopicsOf(context, group);
      if (topics.length === 0 || !access.seesGroup(viewer, group.name)) continue;
      if (queues.length >= PART_ROWS) return { queues, next: group.name };

      for (const topic of topics.filter(({ name }) => access.seesTopic(viewer, name))) {
        // Streams are listed only to report their judgement. Leaving out those without one bounds their number.
        if (ofStream && this.watch.leavesOut(group, topic)) continue;
        const health = yield* this.#healthOf(group, topic, access.mayInspectGroup(viewer, group.name));
        queues.push({
          ...health,
          ...(delayed?.isComplete === true && { delayed: delayed.byTopicId.get(topic.id) ?? 0 }),
        });
      }
    }
    return { queues };
  }

  *#healthOf(group: GroupState, topic: TopicState, namesWorker: boolean): Task<QueueHealth> {
    const { replica, state } = this.#sources.context;
    const now = yield* readQueue(this.#sources, group, topic);
    const { sample, unfinished, inProgress, dependent, heldBy, crashes } = now;
    const retrying = sample.retrying + now.dueRetries;
    const deadLetters = state.retries.countDead(group.name) ?? 0;
    const watched = this.watch.of(now);
    const row = state.troubles.rows.get(queueKeyOf(topic.id, group.name));
    return {
      group: group.name,
      topic: topic.name,
      ...(now.isStream && { isStream: true }),
      waiting: now.isStream ? unfinished : Math.max(0, unfinished - inProgress - retrying),
      dependent,
      inProgress,
      retrying,
      deadLetters,
      ...(deadLetters > 0 && sample.died > (watched?.samples[0]?.died ?? 0) && { hasNewDeadLetters: true }),
      ...(isProgressing(now) && { isProgressing: true }),
      ...(crashes !== undefined && { crashes }),
      workers: now.consumers,
      ...(heldBy !== undefined && { heldBy }),
      ...reportOf(
        watched,
        lastKnownTrouble(row, possibleRestrictionOf(now), Math.floor(replica.logTimeMs())),
        namesWorker,
      ),
    };
  }
}

type ReportedTrouble = NonNullable<QueueHealth['trouble']>;

/** Clients refuse an unknown `kind`, so a trouble that was added later goes into `exactKind`. */
function reported({ kind: exactKind, forMs, worker }: ReportedTrouble, namesWorker: boolean): ReportedTrouble {
  const kind = basicKindOf(exactKind);
  return {
    kind,
    ...(kind !== exactKind && { exactKind }),
    forMs,
    ...(namesWorker && worker !== undefined && { worker }),
  };
}

/** The judgement for an answer. Until this leader has one, it reports the trouble that the last leader has stored. */
function reportOf(
  watched: WatchedQueue | undefined,
  lastKnown: QueueHealth['trouble'],
  namesWorker: boolean,
): Pick<QueueHealth, 'isJudged' | 'trouble' | 'finished' | 'failed'> {
  const { samples = [], trouble: found, fault, restriction } = watched ?? {};
  // A new leader needs some steps to confirm a suspicion, or what it has inherited.
  const isJudged = found !== undefined || (fault === null && restriction === null) || samples.length > 2;
  const trouble = isJudged ? found : lastKnown;
  const stepsOf = (counter: 'finished' | 'failed'): number[] =>
    samples.slice(1).map((sample, before) => sample[counter] - (samples[before] as Sample)[counter]);
  return {
    isJudged,
    ...(trouble !== undefined && { trouble: reported(trouble, namesWorker) }),
    finished: stepsOf('finished'),
    failed: stepsOf('failed'),
  };
}
