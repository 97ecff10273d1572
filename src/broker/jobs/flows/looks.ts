import { MAX_LOOKS, type PopLook } from '../../../protocol/operations/pops.ts';
import { Property } from '../../../protocol/properties.ts';
import type { BrokerContext } from '../../context.ts';
import type { Part } from '../../pop/serving/outcome.ts';
import { messagesOf, textOf } from '../../pop/serving/read-messages.ts';
import type { OpenPop } from '../../pop/waiting/open-pop.ts';
import type { EndReader } from '../ends/end-reader.ts';
import { partsOf } from './part-watch.ts';

/** A longer list is not even inflated. */
const MAX_AFTER_CHARACTERS = 1_024;

/**
 * Answers a worker's look in the delivery, as far as the leader remembers the parts. The entry of the delivery has just
 * been applied, so this is as current as after a read barrier. For all other jobs, the worker asks.
 */
export class Looks {
  readonly #context: BrokerContext;
  readonly #ends: EndReader;

  constructor(context: BrokerContext, ends: EndReader) {
    this.#context = context;
    this.#ends = ends;
  }

  /** @returns the parts of an answer, with their `looks` */
  addTo(pop: OpenPop, parts: readonly Part[]): readonly Part[] {
    const { group } = pop.request;
    if (!this.#context.state.notes.isMarked(group, pop.topicId ?? 0)) return parts;

    const room = { bytes: MAX_LOOKS.bytes };
    return parts.map((part) => {
      const looks = this.#looksIn(part, pop, room);
      return looks.length === 0 ? part : { ...part, messages: { ...part.messages, looks } };
    });
  }

  #looksIn({ queue, messages, read }: Part, pop: OpenPop, room: { bytes: number }): PopLook[] {
    const { scheduler, state } = this.#context;
    const { checkpoint: id, baseOffset, count } = messages;
    const checkpoint = state.pop.queue(pop.request.group, queue.topic.id, queue.queueId)?.checkpoints.get(id);
    const messageAt = messagesOf(read);

    const looks: PopLook[] = [];
    for (const offset of checkpoint?.offsetsLeft() ?? []) {
      const message = offset < baseOffset + count ? messageAt(offset) : null;
      const after = message && textOf(message, Property.after);
      if (after === null || after.length > MAX_AFTER_CHARACTERS) continue;

      const results = this.#resultsOf(after, pop);
      room.bytes -= results?.reduce((sum, json) => sum + Buffer.byteLength(json), 0) ?? 0;
      if (room.bytes < 0) break;
      if (results !== null) looks.push({ at: offset - baseOffset, results });
      if (scheduler.shouldYield()) break;
    }
    return looks;
  }

  /** @returns null if the worker must ask. Only its request reports a failed part, or a missing permission */
  #resultsOf(after: string, { request, session }: OpenPop): string[] | null {
    const { access, state } = this.#context;
    const parts = partsOf(after, request.group);
    if (parts.length === 0 || parts.length > MAX_LOOKS.parts) return null;

    const results: string[] = [];
    for (const { brokerName, topic: name, group, msgId } of parts) {
      const topic = brokerName === state.brokerName ? state.topics.named(name) : undefined;
      if (topic === undefined || !access.mayRead(session, name)) return null;

      const end = this.#ends.known(topic, group, msgId, true);
      if (end?.state === 'unfinished') break;
      if (end?.state !== 'finished') return null;
      results.push(end.json ?? '');
    }
    return results;
  }
}
