import type { Origin } from '../../admin/access/group-access.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { MessageReferences } from '../../sending/references/message-references.ts';
import type { Reader } from '../pull/reader.ts';

/** What all() has read so far of one queue of retries or dead letters. */
interface Seen {
  /** The messages before this offset are read. */
  end: number;
  /** By the id of an origin: the offset of its last message. */
  readonly lastOffsets: Map<number, number>;
  /** Requests read one after the other, so that each continues where the last has stopped. */
  reading: Promise<void>;
}

/**
 * Finds the *origins* of retries and dead letters: the topics to which their messages were first sent. Access control
 * needs them (`admin/access/letter-checks.ts`), because a group's queue mixes the messages of all its topics, and a
 * user may be allowed to read only some of those.
 *
 * Only the references in the log tell an origin: a dead letter outlasts the offsets of its group, and the group itself.
 */
export class LetterOrigins {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  /** Lets all() read only the messages that are new since its last call. An entry goes with its queue. */
  readonly #seen = new WeakMap<QueueState, Seen>();

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
  }

  /**
   * @returns the origins by offset, without the offsets that have no message
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async at(topic: string, offsets: readonly number[]): Promise<Map<number, Origin>> {
    const origins = new Map<number, Origin>();
    const queue = this.#queueOf(topic);
    if (queue === undefined) return origins;

    const { scheduler } = this.#context;
    const references = new MessageReferences(queue, this.#reader);
    for (const offset of offsets) {
      if (scheduler.shouldYield()) await scheduler.pause('request');
      const reference = await references.of(offset);
      if (reference !== null) origins.set(offset, this.#nameOf(reference.originTopicId));
    }
    return origins;
  }

  /** @returns the origins of all messages in the topic @throws as at() */
  async all(topic: string): Promise<Origin[]> {
    const queue = this.#queueOf(topic);
    if (queue === undefined) return [];

    const seen = this.#seen.getOrInsertComputed(queue, () => ({
      end: 0,
      lastOffsets: new Map(),
      reading: Promise.resolve(),
    }));
    const readOn = (): Promise<void> => this.#readOn(queue, seen, queue.nextOffset);
    seen.reading = seen.reading.then(readOn, readOn);
    await seen.reading;

    // If the last letter of an origin has become a gap, only another pass tells whether that origin has earlier ones.
    if (seen.lastOffsets.values().some((offset) => queue.gaps.has(offset))) {
      if (this.#seen.get(queue) === seen) this.#seen.delete(queue);
      return this.all(topic);
    }
    return [...seen.lastOffsets].flatMap(([id, offset]) => (offset >= queue.minOffset ? [this.#nameOf(id)] : []));
  }

  /** @returns the origins of the messages from `from` to before `to` @throws as at() */
  async between(topic: string, from: number, to: number): Promise<Origin[]> {
    const queue = this.#queueOf(topic);
    if (queue === undefined) return [];

    const seen = { end: from, lastOffsets: new Map<number, number>() };
    await this.#readOn(queue, seen, Math.min(to, queue.nextOffset));
    return [...seen.lastOffsets.keys()].map((id) => this.#nameOf(id));
  }

  async #readOn(queue: QueueState, seen: Omit<Seen, 'reading'>, to: number): Promise<void> {
    const { scheduler } = this.#context;
    const references = new MessageReferences(queue, this.#reader);
    for (;;) {
      if (scheduler.shouldYield()) await scheduler.pause('request');
      // Gaps are skipped as a whole, because one can be very long: it may cover all the dead letters that were retried
      // after an old one that still waits.
      const offset = queue.gaps.skip(Math.max(seen.end, queue.minOffset));
      if (offset >= to) return;

      const reference = await references.of(offset, Math.min(to, queue.gaps.firstFrom(offset)) - offset);
      seen.end = offset + (reference?.count ?? 1);
      if (reference !== null) seen.lastOffsets.set(reference.originTopicId, seen.end - 1);
    }
  }

  #nameOf(topicId: number): Origin {
    return this.#context.state.topics.withId(topicId)?.name;
  }

  #queueOf(topic: string): QueueState | undefined {
    return this.#context.state.topics.named(topic)?.queues[0];
  }
}
