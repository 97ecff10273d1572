import { MAX_LOOKS, type PopLook } from '../../../protocol/operations/pops.ts';
import { Property } from '../../../protocol/properties.ts';
import type { BrokerContext } from '../../context.ts';
import type { EndReader } from '../ends/end-reader.ts';
import type { Part } from '../pop/serving/outcome.ts';
import { messagesOf, textOf } from '../pop/serving/read-messages.ts';
import type { OpenPop } from '../pop/waiting/open-pop.ts';
import { partsOf } from './part-watch.ts';

/**
 * The longest list of parts that is decompressed here. Thousands of parts can compress to a few bytes, so this bounds
 * the work for each job.
 */
const MAX_LIST_BYTES = 2_048;

/**
 * Adds the results of a job's parts to its delivery. Before a worker runs a job with `after`, it must check that the
 * parts have ended (its *look*), and this saves it a request. The pop service calls addTo() for each answer.
 *
 * Only the leader's cache is used (`../ends/recent-jobs.ts`). If that lacks a part, the worker asks. No read barrier is
 * needed: a result stays true, and a job that falls asleep for a part that has ended is woken at once.
 */
export class Looks {
  readonly #context: BrokerContext;
  readonly #ends: EndReader;

  constructor(context: BrokerContext, ends: EndReader) {
    this.#context = context;
    this.#ends = ends;
  }

  /** @returns the pieces of a pop's answer, with their `looks`. `Part` is such a piece here, not a part of a flow */
  addTo(pop: OpenPop, parts: readonly Part[]): readonly Part[] {
    const { group } = pop.request;
    if (!this.#context.state.notes.isMarked(group, pop.topicId ?? 0)) return parts;

    const room = { bytes: MAX_LOOKS.bytes };
    return parts.map((part) => {
      const looks = room.bytes < 0 ? [] : this.#looksIn(part, pop, room);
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
      if (offset >= baseOffset + count || room.bytes < 0) break;
      const message = messageAt(offset);
      const after = message && textOf(message, Property.after);
      if (after === null) continue;

      const results = this.#resultsOf(after, pop);
      room.bytes -= results?.reduce((sum, json) => sum + Buffer.byteLength(json), 0) ?? 0;
      if (results !== null && room.bytes >= 0) looks.push({ at: offset - baseOffset, results });
      // The turn is used up, so the rest of the answer gets no looks.
      if (scheduler.shouldYield()) room.bytes = -1;
    }
    return looks;
  }

  /**
   * The results of the leading parts that have finished, up to the first unfinished one.
   * @returns null if the worker must ask. Only its request reports a failed part, or a missing permission
   */
  #resultsOf(after: string, { request, session }: OpenPop): string[] | null {
    const { access, state } = this.#context;
    const parts = partsOf(after, request.group, MAX_LIST_BYTES);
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
