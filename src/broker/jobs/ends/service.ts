import { BatchFlag, batchFlags } from '../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../replica/types.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { EndReader, type EndReaderParts } from './end-reader.ts';
import { EndWatches } from './end-watches.ts';
import { Outcomes } from './outcomes.ts';
import { type PlaceParts, Places } from './places.ts';
import { RecentJobs } from './recent-jobs.ts';

/**
 * # Waiting for the end of a job
 *
 * A job with `keepResult` is acknowledged by its result. So a job that its group has passed without one has not
 * finished. The log can always tell which it is, but that takes several reads, and callers ask again and again while
 * they wait. The leader therefore remembers jobs, and watches them.
 *
 * ## One job and its waiters
 *
 * Job A has `keepResult`, and a caller waits for its outcome. Job B has A in its list `after`: A is a *part* of B. Both
 * are added at 12:00. A gets offset 40 in queue 0 of `resize`, which is its *place*, and its worker needs a minute.
 *
 *  1. Add. When apply appends A to its queue, this file (`service.ts`) passes it to `recent-jobs.ts`, a bounded cache
 *     of the places and results of jobs. A delayed or transactional job enters the cache when it is first traced.
 *  2. Ask. The caller sends `jobOutcomes` (`client/results/outcome.ts`). `outcomes.ts` serves it, and asks
 *     `end-reader.ts`. That uses the cache if it has A's result, or a place at which A still is; `places.ts` checks a
 *     place against the state, without a read. Otherwise it searches the log for a result, and then traces A.
 *  3. Watch. A's group has not finished offset 40, so the request waits for up to 2 s, and the client then repeats it.
 *     `end-watches.ts` has one *watch* for A, however many requests and jobs wait for it.
 *  4. Look. A worker pops B, and needs the ends of its parts (`client/results/earlier-jobs.ts`). Only this *look* lets
 *     B start. The delivery brings them if the cache has them (`../flows/looks.ts`). Otherwise the worker asks with the
 *     request of step 2, but without waiting. A is unfinished, so the worker returns B, and B *sleeps*: its checkpoint
 *     gets that phase, and the longest invisible time, 12 hours.
 *  5. Sleep. On B's leader, `../flows/service.ts` passes that checkpoint to `../flows/sleepers.ts`, which reads B's
 *     list from the log. `../flows/part-watch.ts` watches the parts. In the same broker group, it joins the watch of
 *     step 3. For another group, `../flows/remote-watches.ts` asks A's leader by datagram, again and again because
 *     datagrams get lost. There `../flows/remote-questions.ts` joins the watch, and answers. If a client asks for B's
 *     state meanwhile, `../flows/wait-reports.ts` counts the unfinished parts with the same watches.
 *  6. End. At 12:01, A's worker writes the result. Once that is applied, `finished()` ends the watch, and caches the
 *     result if A is still in the cache. No other end is reported: not a dead letter, a removal or an expiry. So
 *     `rounds.ts` visits all watches at a bounded rate. Had A become a dead letter, a visit would find offset 40 done,
 *     and look A up again. A job that has left its place has either ended or got a new one.
 *  7. Wake. The waiting request is answered with A's end, and a datagram goes to each leader that has asked. When all
 *     parts of B have ended, `../flows/wakes.ts` proposes `popWake`, which makes B due. A worker then looks again.
 *     If A was B's last part, B is woken as soon as A's result is proposed, and a parked pop takes it in the same write
 *     group. So a step of a chain costs one round of consensus.
 *
 * ## What is replicated
 *
 * The log has both jobs, A's result, and the note in which B's worker records that some parts have ended. The state has
 * B's sleeping checkpoint. All else is only in the leader's memory: the cache, watches, waiting requests, questions of
 * other leaders, and wakes that are not proposed yet. Watches and wakes decide only when an end is looked up. A wake
 * that comes too early costs one look. One that never comes delays B until its invisible time ends.
 *
 * A new leader begins with none of that. It finds the sleeping checkpoints in the state, and repeats step 5 for each.
 * Callers repeat their requests. The leaders of other groups see the new term, and repeat their questions.
 */
export class EndService implements Lifecycle {
  readonly reader: EndReader;
  readonly outcomes: Outcomes;
  readonly watches: EndWatches;
  readonly #context: BrokerContext;
  readonly #recent: RecentJobs;

  constructor(parts: PlaceParts & Omit<EndReaderParts, 'places' | 'recent'>) {
    const { context } = parts;
    const places = new Places(parts);
    this.#context = context;
    this.#recent = new RecentJobs(context.state);

    this.reader = new EndReader({ ...parts, places, recent: this.#recent });
    this.watches = new EndWatches(context, this.reader, places);
    this.outcomes = new Outcomes(context, this.reader, this.watches);
  }

  /**
   * Caches the places of newly stored jobs with `keepResult`.
   * @param baseOffset of a half message, it is the number of its transaction
   */
  batchApplied({ topicId, queueId, body }: AppliedEntry, baseOffset: number): void {
    const { leadership, state } = this.#context;
    if (!leadership.ready || !state.notes.hasMarksOf(topicId)) return;

    const queue = state.topics.queue(topicId, queueId);
    if (queue === undefined) return;

    const isHalf = (batchFlags(body, 0) & BatchFlag.half) !== 0;
    if (!isHalf) this.#recent.stored(queue, body, baseOffset);
  }

  /** Apply has accepted a result. */
  finished(topic: TopicState, group: string, id: string, json: string): void {
    this.#recent.finished(topic, group, id, json);
    this.watches.finished(topic, group, id);
  }

  /** Apply has erased all results of a job queue. */
  forgetResults(): void {
    this.#recent.clear();
  }

  afterApply(): void {
    this.watches.stateChanged();
  }

  leadershipLost(): void {
    this.close();
  }

  close(): void {
    this.#recent.clear();
    this.watches.endAll();
  }
}
