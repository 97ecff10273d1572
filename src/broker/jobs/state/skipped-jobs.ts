import type { AtFeatureLevel } from '../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { Topics } from '../../admin/topics/state/topics.ts';
import { StateLimits } from '../../limits.ts';
import type { PopQueue, PopQueueAddress } from '../pop/state/pop-queue.ts';
import { type OffsetOf, RunTable } from './run-table.ts';

/** A full table shrinks to this share of its limit. The work for that fits into a turn. */
const SHRUNK_SHARE = 0.97;

/** The parts of the broker state that the table uses. */
interface Tables extends AtFeatureLevel {
  readonly topics: Topics;
}

/**
 * The jobs that a group has passed although no handler has finished them. Finished jobs are the usual case, and cost
 * nothing: a passed job is finished unless it is here or was removed. Below feature level 14, nothing is recorded.
 *
 * A full table forgets its oldest runs. All earlier jobs of that queue are then in doubt, and none counts as finished.
 */
export class SkippedJobs {
  /** Jobs that have expired, were filtered out, were passed by a reset, or became dead letters. */
  readonly jobs: RunTable = new RunTable('skippedJobs', LevelOf.skippedJobs);
  /**
   * For each group and queue, one run: the oldest jobs, whose ends are forgotten. It needs no limit, because it has at
   * most as many rows as groups have offsets.
   */
  readonly forgotten: RunTable = new RunTable('forgottenEnds', LevelOf.skippedJobs);
  /** The part of `forgotten` in which jobs may have been removed. */
  readonly maybeRemoved: RunTable = new RunTable('forgottenRemovals', LevelOf.skippedJobs);
  readonly parts: readonly RunTable[] = [this.jobs, this.forgotten, this.maybeRemoved];
  readonly minOffsetOf: OffsetOf = ({ topicId, queueId }) =>
    this.#tables.topics.queue(topicId, queueId)?.minOffset ?? 0;
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get isRecording(): boolean {
    return this.#tables.featureLevel >= LevelOf.skippedJobs;
  }

  add(place: PopQueueAddress, from: number, to: number = from + 1): void {
    if (!this.isRecording || from >= to) return;
    this.jobs.addRun(place, from, to);
    if (this.jobs.runCount <= StateLimits.maxSkippedRuns) return;

    this.trimmed();
    const forgotten = this.jobs.shrinkTo(SHRUNK_SHARE * StateLimits.maxSkippedRuns, () => Number.POSITIVE_INFINITY);
    for (const [each, end] of forgotten) this.forget(each, end);
  }

  /** Frees the rows of the jobs that retention has deleted. */
  trimmed(): void {
    for (const table of this.parts) table.deleteBelow(this.minOffsetOf);
  }

  /** The ends of the jobs below `end` cannot be told. */
  forget(place: PopQueueAddress, end: number): void {
    if (this.isRecording) this.forgotten.addRun(place, this.minOffsetOf(place), end);
  }

  /** Like forget(), if some of those jobs were removed. They must stay hidden. */
  forgetRemovals(place: PopQueueAddress, end: number): void {
    this.forget(place, end);
    if (this.isRecording) this.maybeRemoved.addRun(place, this.minOffsetOf(place), end);
  }

  /** The group gets the jobs from this offset on again. */
  rewind(place: PopQueueAddress, offset: number): void {
    for (const table of this.parts) table.deleteFrom(place, offset);
  }

  /**
   * A reset moves the group to `offset`, and so skips its unfinished jobs before that.
   * @param popped as it is before the reset
   */
  reset(place: PopQueueAddress, popped: PopQueue | undefined, committed: number, offset: number): void {
    if (!this.isRecording) return;
    this.rewind(place, offset);

    const skip = (from: number, to: number): void => this.add(place, from, Math.min(to, offset));
    for (const checkpoint of popped?.checkpoints.values() ?? [])
      for (const left of checkpoint.offsetsLeft()) skip(left, left + 1);
    for (const [from, to] of popped?.waiting.runs() ?? []) skip(from, to);
    skip(popped?.isPopping() === true ? popped.cursor : committed, offset);
  }

  /** @param topicId of the only topic to drop; default: all */
  dropGroup(name: string, topicId?: number): void {
    for (const table of this.parts) table.dropGroup(name, topicId);
  }
}
