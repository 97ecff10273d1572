import { type QueueState, queueKey, type TopicState } from '../../broker/admin/topics/state/topics.ts';
import { QueueEnds } from '../../broker/jobs/state/queue-ends.ts';
import { readsTopic } from '../../broker/jobs/state/worker-groups.ts';
import type { HalfMessage } from '../../broker/sending/transactions/state/half-messages.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import { BROADCAST_PREFIX } from '../../broker/storage/retention/backlog/state/backlogs.ts';
import { dlqTopicOf, isDlqTopic } from '../../protocol/names.ts';
import { heldMessages } from '../../reader/held-messages.ts';
import type { Unit } from '../../reader/offline-state.ts';
import type { SourceGroup } from '../../reader/source.ts';
import { type FoundBatch, referenceOf, StoredBatches } from '../../reader/stored-batches.ts';
import { isTimer, WaitingMessages } from '../../reader/waiting-messages.ts';
import { isOfUsers, type LostTail, replayOf } from '../operating/lost-tail.ts';

/** Stands for all consumer groups of a topic, also future ones. */
export const EVERY_GROUP = '';

/** Messages of a lost tail, or the number of those that need no replay. */
export type TailPart =
  /** `older`: sent before the fork, with a delay or in a transaction. `deleted`: with their topic. */
  | {
      readonly kind: 'older' | 'deleted' | 'unreadable' | 'uncommitted';
      readonly topic: string;
      readonly count: number;
    }
  | { readonly kind: 'batch'; readonly topic: string; readonly found: FoundBatch };

/** Reads the messages of a lost tail, and finds in its last state the consumer groups that have not finished them. */
export class TailReader {
  readonly #tail: LostTail;
  readonly #batches: StoredBatches;
  /** Offsets of the tail's dead letters, by their topic and the place of their job. */
  readonly #letters: ReadonlyMap<string, number>;
  readonly #readers = new Map<TopicState, readonly string[]>();

  private constructor(tail: LostTail, letters: ReadonlyMap<string, number>) {
    this.#tail = tail;
    this.#letters = letters;
    this.#batches = new StoredBatches(tail.source, () => Promise.resolve(tail.state));
  }

  /** Rejects with a StoreError or a SourceError, as parts() does. */
  static async open(tail: LostTail): Promise<TailReader> {
    const letters = new Map<string, number>();
    for await (const { group, units } of (await replayOf(tail)).groups()) {
      for (const unit of units) {
        const reference = isDlqTopic(unit.topic) ? referenceOf(unit, group) : null;
        if (reference === null) continue;
        const origin = queueKey(reference.originTopicId, reference.originQueueId);
        for (let at = 0; at < unit.count; at++)
          letters.set(letterKey(unit.topic, origin, reference.originOffset + at), unit.baseOffset + at);
      }
    }
    return new TailReader(tail, letters);
  }

  /** Log time of the tail's first entry. */
  get sinceMs(): number {
    return this.#tail.sinceMs;
  }

  /** In the order of the log. */
  async *parts(): AsyncGenerator<TailPart> {
    const { state, point } = this.#tail;
    const waiting = new WaitingMessages(state, this.#batches, isOfUsers);
    const replay = await replayOf(this.#tail);
    for await (const { group, units } of replay.groups()) {
      if (group.header.lastIndex <= point.lastIndex) continue;
      for (const unit of units) {
        const topic = replay.state.topics.withId(unit.topicId);
        if (topic !== undefined && isOfUsers(topic)) yield await this.#queued(unit, group, replay.state);
        const found = isTimer(unit) && !this.#isOlder(unit, group) ? await waiting.of(unit, group) : null;
        if (found !== null) yield { kind: 'batch', topic: found.batch.queue.topic, found: { ...found, cursor: [] } };
      }
    }

    // The site that serves has the transactions from before the fork, and asks their producers.
    const isLost = ({ transaction }: HalfMessage): boolean => transaction >= point.endPosition;
    for await (const { half, topic, found } of heldMessages(state, this.#batches, isOfUsers)) {
      if (!isLost(half)) yield { kind: 'older', topic, count: 1 };
      else if (found === null) yield { kind: 'unreadable', topic, count: 1 };
      else yield { kind: 'batch', topic, found: { ...found, cursor: [] } };
    }

    for (const half of state.transactions.halfMessages.all()) {
      const topic = state.topics.withId(half.topicId)?.name;
      if (topic !== undefined && isLost(half) && half.isHeld !== true) yield { kind: 'uncommitted', topic, count: 1 };
    }
  }

  /**
   * The consumer groups that must get a message again: all, except for workers that have finished it. A stream is a
   * record that further readers may need, so it gets all its messages.
   * @param offset null: the message is delayed or held
   * @param addressee the only group for which it was meant
   */
  recipientsOf(name: string, queueId: number, offset: number | null, addressee = EVERY_GROUP): readonly string[] {
    const { state } = this.#tail;
    const queue = state.topics.named(name)?.queues[queueId];
    if (queue === undefined || offset === null) return [addressee];

    const groups = addressee === EVERY_GROUP ? this.#readersOf(queue.topic) : [addressee];
    const open = groups.filter((group) => !state.workerGroups.has(group) || !this.#hasFinished(group, queue, offset));
    return open.length === groups.length ? [addressee] : open;
  }

  /**
   * Whether a message had its deduplication key at the end of the tail.
   * @param group the one whose progress releases a key with `dedupUntil`; null: the key has a window
   */
  holdsKey(name: string, msgId: string, key: string, group: string | null): boolean {
    const { dedupKeys, jobKeys, logTimeMs, topics } = this.#tail.state;
    const topicId = topics.named(name)?.id ?? 0;
    const bytes = Buffer.from(key);
    const holder =
      group === null ? dedupKeys.find(topicId, bytes, logTimeMs) : jobKeys.find(topicId, bytes, group, logTimeMs);
    return holder?.msgId === msgId;
  }

  async #queued(unit: Unit, group: SourceGroup, state: BrokerStateMachine): Promise<TailPart> {
    const { topic, topicId, count } = unit;
    if (this.#isOlder(unit, group)) return { kind: 'older', topic, count };
    if (this.#tail.state.topics.withId(topicId) === undefined) return { kind: 'deleted', topic, count };
    const batch = await this.#batches.ofUnit(unit, group, state);
    return batch === null
      ? { kind: 'unreadable', topic, count }
      : { kind: 'batch', topic, found: { batch, cursor: [] } };
  }

  #isOlder(unit: Unit, group: SourceGroup): boolean {
    return (referenceOf(unit, group) ?? unit).position < this.#tail.point.endPosition;
  }

  #readersOf(topic: TopicState): readonly string[] {
    let names = this.#readers.get(topic);
    if (names === undefined) {
      const groups = this.#tail.state.groups.consumersOf(topic).filter((group) => readsTopic(group, topic));
      names = groups.map(({ name }) => name).filter((name) => !name.startsWith(BROADCAST_PREFIX));
      this.#readers.set(topic, names);
    }
    return names;
  }

  /** A removed job counts, too. A dead letter does not, unless an operator has removed or retried it. */
  #hasFinished(group: string, queue: QueueState, offset: number): boolean {
    const { state } = this.#tail;
    const end = new QueueEnds(state, group, queue).endOf(offset);
    if (end === 'removed') return true;
    if (end === null || end === 'sentBack' || end === 'deleted') return false;

    const key = queueKey(queue.topic.id, queue.queueId);
    const letter = this.#letters.get(letterKey(dlqTopicOf(group), key, offset));
    if (letter === undefined) return true;
    const firstLetter = state.topics.named(dlqTopicOf(group))?.queues[0]?.minOffset ?? 0;
    return letter < firstLetter || state.retries.marks(group, letter, letter + 1).length > 0;
  }
}

const letterKey = (letterTopic: string, originKey: number, offset: number): string =>
  `${letterTopic} ${originKey} ${offset}`;
