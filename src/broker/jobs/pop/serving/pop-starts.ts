import type { ErrorCode } from '../../../../protocol/errors.ts';
import { errorCodeOf, LedgerError } from '../../../../protocol/errors.ts';
import type { PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import { queueKey } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Session } from '../../../requests/session.ts';
import type { QueueOffset } from '../../../streams/groups/state/commands.ts';
import type { GroupState } from '../../../streams/groups/state/groups.ts';
import { warnOfDeletedHistory } from '../../../streams/offsets/deleted-history.ts';
import { beginOffset } from '../../../streams/offsets/group-starts.ts';
import { proposeBeginnings } from '../../propose-beginnings.ts';
import { readsTopic } from '../../state/worker-groups.ts';

/**
 * Start offsets in one entry. The leader applies an entry and builds the next one in the same turn of the event loop.
 */
const OFFSETS_PER_ENTRY = 2_000;

type Done = (error: ErrorCode | null) => void;

/** A group's start in a topic, while its entries are committed. */
interface Start {
  readonly topic: TopicState;
  readonly group: string;
  /** `young`: the program has not chosen `from`, and beginOffset() decides for each queue. */
  readonly from: 'first' | 'last' | 'young';
  /**
   * The end of each queue. They are read in one step, so the group begins at the same point of the log in all queues.
   */
  readonly ends: readonly number[];
  /** True for the queues in which the group had begun before. */
  readonly known: readonly boolean[];
  /** Queues after this one were added after the group began to pop the topic: it gets all of their messages. */
  readonly border: number;
  /** The first queue that no entry has covered yet. */
  next: number;
  readonly done: Done;
}

/**
 * Start offsets of groups that pop with `from: 'last'`: the end of each queue at the first pop, or its begin if the
 * queue is young and the pop asks for that. They are committed before the pop waits. If each try looked up the end
 * instead, it would move past every new message.
 *
 * A large topic needs several entries, and no such pop is served before the last one is applied. Another leader may
 * have to finish them. It takes the highest queue with an offset for the border, so that queue is committed first, and
 * added queues in ascending order.
 */
export class PopStarts {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** Pending commits, by group and topic. A second commit would begin after the messages that came since the first. */
  readonly #waiting = new Map<string, Done[]>();
  /**
   * A cache for areKnown(): the number of queues that a topic had when a group had begun in all of them. A group loses
   * its offsets in a topic only all at once, so it is enough to check that of queue 0.
   */
  readonly #begun = new WeakMap<TopicState, WeakMap<GroupState, number>>();

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /**
   * Retention keeps a backlog only in the queues in which its group has an offset, so a start from `first` is
   * committed, too. The pop need not wait for that. After a failure, the next pop tries again.
   */
  commitFirst(topic: TopicState, request: PopRequest, session: Session): void {
    const { group } = request;
    if (this.areKnown(topic, group) || this.#waiting.has(`${topic.id} ${group}`)) return;

    const isNew = !readsTopic(this.#context.state.groups.named(group), topic);
    this.commit(topic, request, (error) => {
      if (isNew && error === null) warnOfDeletedHistory(this.#context, session, group, topic.queues);
    });
  }

  /** Whether the group has begun in every queue of the topic. */
  areKnown(topic: TopicState, name: string): boolean {
    const group = this.#context.state.groups.named(name);
    if (
      group?.offsets.has(queueKey(topic.id, 0)) === true &&
      this.#begun.get(topic)?.get(group) === topic.queues.length
    )
      return true;
    if (!topic.queues.every(({ queueId }) => this.#isKnown(topic, name, queueId))) return false;
    if (group !== undefined)
      this.#begun.getOrInsertComputed(topic, () => new WeakMap()).set(group, topic.queues.length);
    return true;
  }

  /** @param done gets null when the start offsets are committed, or an error */
  commit(topic: TopicState, { group, from, young }: PopRequest, done: Done): void {
    const key = `${topic.id} ${group}`;
    const waiting = this.#waiting.get(key);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    const all = [done];
    this.#waiting.set(key, all);
    this.#begin(topic, group, from === 'last' && young === true ? 'young' : from, (error) => {
      this.#waiting.delete(key);
      for (const each of all) each(error);
    });
  }

  #begin(topic: TopicState, group: string, from: Start['from'], done: Done): void {
    const known = topic.queues.map(({ queueId }) => this.#isKnown(topic, group, queueId));
    const last = known.lastIndexOf(true);
    const ends = topic.queues.map(({ nextOffset }) => nextOffset);
    this.#continue({ topic, group, from, ends, known, border: last < 0 ? ends.length - 1 : last, next: 0, done });
  }

  #refusal({ id }: TopicState): ErrorCode | null {
    const { leadership, state } = this.#context;
    return leadership.refusal() ?? (state.topics.withId(id) === undefined ? 'TOPIC_NOT_FOUND' : null);
  }

  /** Proposes the next entry, or ends the start. */
  #continue(start: Start): void {
    const { topic, group, done } = start;
    const refusal = this.#refusal(topic);
    const queues = refusal === null ? this.#nextQueues(start) : [];
    if (queues.length === 0) {
      done(refusal);
      return;
    }
    const propose = (found: readonly number[]): void => {
      if (start.from === 'young')
        for (const [i, queue] of queues.entries())
          if (!this.#isPreset(group, topic.id, queue.queueId))
            this.#context.observations.skipped.note(group, queue, found[i] as number);
      const places = queues.map(({ queueId }, i): QueueOffset => [topic.id, queueId, found[i] as number, 0]);
      // A reset or a deletion of the group may be in the log and not applied yet, so only apply can tell what to keep.
      this.#commands.propose({ type: 'offsetStart', group, offsets: places }, (error, results) => {
        const refused = results.find((result) => result !== 0);
        if (error === null && refused === undefined) this.#continue(start);
        else done(error ?? errorCodeOf(refused as number));
      });
      proposeBeginnings(this.#context, this.#commands, group, places);
      this.#proposeWorkers(group);
    };
    const offsets = this.#offsets(start, queues);
    if (offsets.every((offset) => typeof offset === 'number')) propose(offsets);
    else
      Promise.all(offsets).then(propose, (error: unknown) =>
        done(error instanceof LedgerError ? error.code : 'INTERNAL'),
      );
  }

  /** Records that the group has workers. Offsets alone do not show that, and its workers may never get a job. */
  #proposeWorkers(group: string): void {
    if (!this.#context.state.workerGroups.has(group))
      this.#commands.propose({ type: 'workersSeen', group }, () => undefined);
  }

  #nextQueues(start: Start): QueueState[] {
    const { topic, group, known, border } = start;
    const isKnown = (queueId: number): boolean => this.#isKnown(topic, group, queueId);
    // Checked after each entry, also the last one: the group may have been deleted before it, and the entry has created
    // it again.
    const queueIds = isKnown(border) ? [] : [border];
    for (; start.next < known.length && queueIds.length < OFFSETS_PER_ENTRY; start.next++)
      if (start.next !== border && !known[start.next] && !isKnown(start.next)) queueIds.push(start.next);
    return queueIds.map((queueId) => topic.queues[queueId] as QueueState);
  }

  #offsets({ from, ends, border }: Start, queues: readonly QueueState[]): (number | Promise<number>)[] {
    const { state } = this.#context;
    const begin = { from, timeMs: 0 };
    return queues.map((queue) => {
      if (queue.queueId > border) return queue.minOffset;
      const end = ends[queue.queueId] as number;
      const offset = beginOffset(queue, begin, state);
      return typeof offset === 'number' ? Math.min(offset, end) : offset.then((found) => Math.min(found, end));
    });
  }

  #isPreset(group: string, topicId: number, queueId: number): boolean {
    return this.#context.state.groups.named(group)?.preset.has(queueKey(topicId, queueId)) === true;
  }

  #isKnown({ id }: TopicState, group: string, queueId: number): boolean {
    const { groups, pop } = this.#context.state;
    return groups.hasBegun(group, queueKey(id, queueId)) || pop.queue(group, id, queueId) !== undefined;
  }
}
