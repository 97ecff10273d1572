/**
 * # Has this offset ended, and how?
 *
 * Most jobs finish, and so the state stores nothing for a finished job. It stores how far a group has come in a queue,
 * which jobs before that are still unfinished, and which jobs have ended in another way. These facts lie in several
 * tables, each with its own limit and format. Only this file combines them: states, lists, counts, lags, searches and
 * retention all ask a `QueueEnds`.
 *
 * For example, a queue has the offsets 0 to 9, and the workers of a group have reached offset 6:
 *
 * | offset | what the tables have                   | `endOf()`         |
 * | ------ | -------------------------------------- | ----------------- |
 * | 0      | the group began at offset 1            | `beforeBeginning` |
 * | 1, 2   | nothing                                | `finished`        |
 * | 3      | a checkpoint: it waits for its retry   | null              |
 * | 4      | a skipped job: it became a dead letter | `skipped`         |
 * | 5      | nothing                                | `finished`        |
 * | 6, 7   | nothing                                | null              |
 * | 8      | a removed job                          | `removed`         |
 * | 9      | nothing                                | null              |
 *
 * So `reached` is 6, `firstLeft` is 3, and `countLeft(0, 10)` is 4. No count takes a step for each offset.
 *
 * A further way to end a job needs a name in `End` and a line in `endOf()`. If it can end a job that the group has not
 * reached, `countLeft()` and `skipEnded()` need it, too. Apply uses these answers for trims and deduplication, so an
 * answer may change only with a feature level.
 */

import { type QueueState, queueKey } from '../../admin/topics/state/topics.ts';
import { countLeft, type Passed } from '../../storage/retention/gaps/state/count-left.ts';
import type { Groups } from '../../streams/groups/state/groups.ts';
import type { Retries } from '../../streams/retries/state/retries.ts';
import type { ReadonlyRuns } from '../pop/state/offset-runs.ts';
import { type PopQueue, type PopQueueAddress, placeOf } from '../pop/state/pop-queue.ts';
import type { PopTable } from '../pop/state/pop-table.ts';
import type { GroupBeginnings } from './beginnings.ts';
import { DELETED_GROUPS } from './removed-jobs.ts';

export type End =
  /** The group has passed the offset, and no table says otherwise. */
  | 'finished'
  /** A user has removed the job, or a newer job has replaced it. */
  | 'removed'
  /** The job has expired, was filtered out, was passed by a reset, or became a dead letter. */
  | 'skipped'
  /** The group began behind the offset. */
  | 'beforeBeginning'
  /** The group has passed the offset, but a full table has forgotten whether the job was finished. */
  | 'forgotten'
  /** The group has not reached the offset, and retention has left a gap there. */
  | 'deleted'
  /** A stream has not committed the offset yet, but the message goes on as a retry or a dead letter. */
  | 'sentBack';

/** The parts of the broker state that tell how an offset has ended. */
export interface EndTables {
  readonly groups: Groups;
  readonly pop: PopTable;
  readonly retries: Retries;
  readonly beginnings: GroupBeginnings;
}

/** What one group has ended in one queue. It copies nothing, so its answers stay current while entries are applied. */
export class QueueEnds {
  readonly #tables: EndTables;
  readonly #queue: QueueState;
  readonly #place: PopQueueAddress;

  constructor(tables: EndTables, group: string, queue: QueueState) {
    this.#tables = tables;
    this.#queue = queue;
    this.#place = placeOf(group, queue);
  }

  /** The unfinished jobs before `reached`; null if there are none. */
  get popped(): PopQueue | null {
    const { group, topicId, queueId } = this.#place;
    const popped = this.#tables.pop.queue(group, topicId, queueId);
    return popped?.isPopping() === true ? popped : null;
  }

  /** The offset from which the group has not looked at any message. */
  get reached(): number {
    return this.#reachedWith(this.popped);
  }

  /** All stored messages before this offset have ended. */
  get firstLeft(): number {
    return this.skipEnded(Math.max(this.#queue.minOffset, this.popped?.doneOffset() ?? this.#committed));
  }

  /** The removed jobs, for readers that pass whole runs of them; undefined if there are none. */
  get removed(): ReadonlyRuns | undefined {
    return this.#tables.pop.removed.of(this.#place);
  }

  /** @returns null if the job is unfinished. The queue must still have the offset, or have a gap there. */
  endOf(offset: number): End | null {
    const { popped } = this;
    const isPassed = offset < this.#reachedWith(popped);
    const isPopped = isPassed && (popped?.waiting.has(offset) === true || popped?.checkpointWith(offset) !== undefined);
    if (isPopped) return null;
    if (this.removed?.has(offset) === true) return 'removed';

    if (!isPassed) {
      if (this.#queue.gaps.has(offset)) return 'deleted';
      return this.#sentBackWith(popped)?.has(offset) === true ? 'sentBack' : null;
    }

    const { beginnings, pop } = this.#tables;
    if (pop.skipped.jobs.has(this.#place, offset)) return 'skipped';
    if (offset < beginnings.of(this.#place.group, this.#queue)) return 'beforeBeginning';
    return pop.skipped.forgotten.has(this.#place, offset) ? 'forgotten' : 'finished';
  }

  /**
   * Whether the job must stay hidden. A full table forgets old removals, and keeps only the range in which they were.
   * Each ended job of that range may be one of them.
   */
  mayBeRemoved(offset: number): boolean {
    const { pop } = this.#tables;
    if (this.removed?.has(offset) === true) return true;
    if (!pop.skipped.maybeRemoved.has(this.#place, offset)) return false;
    return this.#place.group === DELETED_GROUPS || pop.hasEnded(this.#place, offset);
  }

  /** Whether mayBeRemoved() can be true for an offset from this one on. */
  mayHaveRemovedFrom(offset: number): boolean {
    const forgotten = this.#tables.pop.skipped.maybeRemoved.of(this.#place);
    return [this.removed, forgotten].some((runs) => Number.isFinite(runs?.firstFrom(offset)));
  }

  /** Passes the removed jobs that begin at an offset, and then a gap. More of both may follow. */
  skipEnded(offset: number): number {
    return this.#queue.gaps.skip(this.removed?.firstMissing(offset) ?? offset);
  }

  /** Number of unfinished messages in [from, to). Before `reached`, it takes a step for each checkpoint. */
  countLeft(from: number, to: number): number {
    const { popped, removed } = this;
    return this.#count(from, to, popped, { gaps: this.#queue.gaps, removed, sentBack: this.#sentBackWith(popped) });
  }

  /**
   * Number of messages from an offset on that the group's consumers still have to pass. That can be more than
   * countLeft(): the members of a stream get removed jobs like any other, and must also commit what they have sent back.
   */
  lagFrom(offset: number): number {
    const { gaps, nextOffset } = this.#queue;
    const hasMembers = (this.#tables.groups.named(this.#place.group)?.members.size ?? 0) > 0;
    return this.#count(offset, nextOffset, this.popped, { gaps, removed: hasMembers ? undefined : this.removed });
  }

  #count(from: number, to: number, popped: PopQueue | null, passed: Passed): number {
    if (from >= to) return 0;
    // Workers acknowledge gaps and removed jobs as they reach them, so `popped` has none of those.
    const begun = popped === null ? 0 : popped.leftFrom(from) - popped.leftFrom(to);
    return begun + countLeft(Math.max(from, this.#reachedWith(popped)), to, passed);
  }

  /** A queue without an offset was added while the group was away, and is read from its first message. */
  get #committed(): number {
    const { group, topicId, queueId } = this.#place;
    return this.#tables.groups.named(group)?.offsets.get(queueKey(topicId, queueId)) ?? 0;
  }

  #reachedWith(popped: PopQueue | null): number {
    return Math.max(this.#queue.minOffset, popped?.cursor ?? this.#committed);
  }

  /**
   * Workers that have taken a stream over get its uncommitted messages again, also those that it had sent back. While
   * the workers are idle, such a message counts as ended. That loses nothing, because a takeover waits for all retries.
   */
  #sentBackWith(popped: PopQueue | null): ReadonlyRuns | undefined {
    const { group, topicId, queueId } = this.#place;
    return popped === null ? this.#tables.retries.sentBackIn(group, queueKey(topicId, queueId)) : undefined;
  }
}

/** The groups for which mayBeRemoved() can be true in a queue. `DELETED_GROUPS` can be among them. */
export function removersIn({ pop }: EndTables, { topic, queueId }: QueueState): Set<string> {
  return new Set([pop.removed, pop.skipped.maybeRemoved].flatMap((table) => table.groupsIn(topic.id, queueId)));
}
