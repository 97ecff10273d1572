import { BatchFlag, batchFlags } from '../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../replica/types.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import { EndReader, type EndReaderParts } from './end-reader.ts';
import { EndWatches } from './end-watches.ts';
import { Outcomes } from './outcomes.ts';
import { type PlaceParts, Places } from './places.ts';
import { RecentJobs } from './recent-jobs.ts';

/**
 * # The ends of jobs
 *
 * A job with `keepResult` is acknowledged by its result. So a job that its group has passed without one has not
 * finished. The log can always tell which it is (`end-reader.ts`), but that takes several reads, and callers ask again
 * and again while they wait.
 *
 * The leader therefore remembers where recent jobs are, and their results (`recent-jobs.ts`). Whether a job is still at
 * its place needs only the state (`places.ts`). `end-watches.ts` checks that for each awaited job. None of this is
 * replicated.
 */
export class EndService implements Lifecycle {
  readonly outcomes: Outcomes;
  readonly watches: EndWatches;
  readonly #context: BrokerContext;
  readonly #recent: RecentJobs;

  constructor(parts: PlaceParts & Omit<EndReaderParts, 'places' | 'recent'>) {
    const { context } = parts;
    const places = new Places(parts);
    this.#context = context;
    this.#recent = new RecentJobs(context.state);

    const ends = new EndReader({ ...parts, places, recent: this.#recent });
    this.watches = new EndWatches(context, ends, places);
    this.outcomes = new Outcomes(context, ends, this.watches);
  }

  /** @param baseOffset of a half message, it is the number of its transaction */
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
