/**
 * # Removal by force
 *
 * Running jobs add further ones, and move between the lists of states. So this removal walks each queue by offset,
 * which a job keeps in all its states. The client repeats the walk until nothing is left
 * (`client/admin/job-removal.ts`). Take the job "split" with the key K, whose handler adds "page" jobs with K:
 *
 *  1. The first step revokes the running jobs with K, so that "split" stops before a long backlog is read.
 *  2. Its worker gets a notice (`worker-notices.ts`). It aborts the signal, refuses further jobs with K from that
 *     handler, waits for those that are under way, and confirms (`client/jobs/follow-ups.ts`).
 *  3. The first walk reads each queue up to its present end, and removes the unfinished jobs with K. It ends when the
 *     workers have confirmed.
 *  4. The client removes the delayed jobs with K.
 *  5. A further walk reads only what was stored since the last one, such as a page that was under way. A job with K
 *     counts even if it has finished, because it may have added another one. If the walk meets any, steps 4 and 5
 *     are repeated.
 *
 * If a further walk meets none, no job with K has run since the walk before it, and none is left to add more. The
 * client then removes the dead letters. The cursors of a walk are in its requests, so a new leader continues it.
 */

import { isUnfinished } from '../../../protocol/operations/jobs.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { Session } from '../../requests/session.ts';
import type { Candidate, Scope } from '../lists/candidates.ts';
import { Rows } from '../lists/rows.ts';
import { Sieve } from '../lists/sieve.ts';
import { CANDIDATES } from '../lists/sources.ts';
import { QueueEnds } from '../state/queue-ends.ts';
import { checkMayFilter, isNarrowed, MAX_FOUND, MIN_WALK_MS, type RemovalParts } from './bulk-removal.ts';
import type { EarlierCopies } from './earlier-copies.ts';
import { Removals } from './removals.ts';

type Request = RequestBody<'jobRevokeAll'>;

interface Found {
  readonly unfinished: Candidate[];
  /** The jobs that the client must count: the unfinished ones, and in a further walk also those that have ended. */
  matched: number;
  /** The last job that was looked at; null: there are no more. */
  last: Candidate | null;
}

/** The fields of a request by which workers recognise the jobs that it may have removed. */
export const subjectOf = ({ group, topic, key }: Request): { group: string; topic: string; key?: string } => ({
  group,
  topic,
  ...(key !== undefined && { key }),
});

export class ForcedRemoval {
  readonly #parts: RemovalParts;

  constructor(parts: RemovalParts) {
    this.#parts = parts;
  }

  /**
   * Serves one `jobRevokeAll`. Without `from`, that is step 1. Otherwise it continues a walk: `from` and `to` have an
   * offset for each queue.
   * @param endMs monotonic time at which the search ends
   */
  async step(session: Session, scope: Scope, request: Request, endMs: number): Promise<ResponseBody<'jobRevokeAll'>> {
    const { commands, entries, notices, pops, states } = this.#parts;
    const { group, topic } = scope;
    checkMayFilter(session, scope, request);

    const { from, to = topic.queues.map(({ nextOffset }) => nextOffset) } = request;
    const copies = this.#parts.copiesOf(group);
    const candidates = (): AsyncIterable<Candidate | Pick<Candidate, 'place'>> =>
      from === undefined ? CANDIDATES.inProgress(scope, []) : jobsBetween(scope, request, from, to);
    const { unfinished, matched, last } = await entries.steadily(
      () => this.#find(scope, request, candidates(), copies, endMs),
      () => false,
    );

    const removals = new Removals(scope, commands, session);
    const subject = subjectOf(request);
    const remove = (): Promise<number> =>
      removals.byForce(unfinished, copies, states, (jobs) => notices.proposed(subject, jobs));
    const removed = await notices
      .telling(subject, true, remove)
      .finally(() => pops.receipts.removed(topic.name, group));

    if (from === undefined) return { removed, matched, from: [], isDone: false };
    if (last === null) return { removed, matched, from: to, isDone: true };

    const reached = to.map((end, queueId) => (queueId < last.queue.queueId ? end : (from[queueId] ?? 0)));
    return { removed, matched, from: reached.with(last.queue.queueId, (last.offset as number) + 1), to, isDone: false };
  }

  /** Looks at one job even if the time is over, so that every request makes progress. */
  async #find(
    scope: Scope,
    request: Request,
    candidates: AsyncIterable<Candidate | Pick<Candidate, 'place'>>,
    copies: EarlierCopies,
    endMs: number,
  ): Promise<Found> {
    const { states } = this.#parts;
    const { clock, scheduler } = scope.context;
    const rows = new Rows(scope, states, { ...request, state: 'waiting' });
    const untilMs = Math.max(endMs, clock.monotonicMs() + MIN_WALK_MS);

    const found: Found = { unfinished: [], matched: 0, last: null };
    for await (const job of candidates) {
      if (!('queue' in job)) continue;
      const mayRun = isUnfinished(states.inQueue(scope.group, job.queue, job.offset as number));
      const counts = mayRun || request.isFurtherWalk;
      if (counts && (!isNarrowed(request) || (await rows.passesFilters(job)))) {
        found.matched++;
        if (mayRun) {
          found.unfinished.push(job);
          await copies.add(job);
        }
      }

      if (found.unfinished.length === MAX_FOUND || clock.monotonicMs() >= untilMs) return { ...found, last: job };
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }
    return found;
  }
}

/** The first walk begins at the oldest unfinished job of each queue. A further one also needs the ended jobs. */
async function* jobsBetween(
  { context: { state }, reader, group, topic }: Scope,
  request: Request,
  from: readonly number[],
  to: readonly number[],
): AsyncGenerator<Candidate> {
  const sieve = Sieve.for(reader, request);
  for (const queue of topic.queues) {
    const { queueId } = queue;
    const ends = new QueueEnds(state, group, queue);
    const oldest = request.isFurtherWalk ? queue.minOffset : ends.firstLeft;
    const first = Math.max(from[queueId] ?? 0, oldest);
    const end = Math.min(to[queueId] ?? 0, queue.nextOffset);

    for (let offset = queue.gaps.skip(first); offset < end; offset = queue.gaps.skip(offset + 1)) {
      // The first walk reads no ended job, so the sieve must not read those either.
      const isRead = offset >= queue.minOffset && (request.isFurtherWalk || ends.endOf(offset) === null);
      if (sieve !== null && isRead) offset = await sieve.firstFrom(queue, offset);
      if (offset < end && !queue.gaps.has(offset)) yield { place: [queueId, offset], queue, offset };
    }
  }
}
