import { equalBytes } from '../../../base/bytes.ts';
import { type MessageId, parseMessageId } from '../../../protocol/message-id.ts';
import { type EventRow, MAX_EVENTS } from '../../../protocol/operations/job-events.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { QueueState, TopicState } from '../../topics/state/topics.ts';
import { sightingsFor } from '../job-state.ts';
import type { Sighting, Trace } from '../trace.ts';
import { type Fact, inOrder } from './journal-reader.ts';
import { type EventParts, isRemovedAt, journalOf, MAX_TEXT_BYTES, sizeOf } from './parts.ts';
import { takenHash } from './state/taken-ids.ts';
import { EventTexts } from './texts.ts';

const ENDS: ReadonlySet<string> = new Set(['finished', 'deadLetter', 'skipped', 'removed']);

/** Answers from the journal with the history of one job. */
export class Histories {
  readonly #parts: EventParts;

  constructor(parts: EventParts) {
    this.#parts = parts;
  }

  /** @throws LedgerError REPAIRING */
  async of(
    { group, id }: RequestBody<'jobHistory'>,
    trace: Trace,
    isRemoved: boolean,
  ): Promise<ResponseBody<'jobHistory'>> {
    const journal = journalOf(this.#parts, group, trace.topic);
    const texts = new EventTexts(this.#parts.entries);
    const seen = sightingsFor(group, trace).filter(({ queue }) => queue.topic === trace.topic);
    const places = seen.length > 0 ? seen : await this.#formerPlaces(trace.topic, parseMessageId(id), texts);
    const events: EventRow[] = [];
    let isComplete = trace.isComplete && trace.storedPosition >= 0;

    for (const { queue, offset, timeMs, isReplay, addedMs } of places.sort((a, b) => a.timeMs - b.timeMs)) {
      const due = timeMs > addedMs && { dueAtMs: timeMs };
      if (addedMs > 0) events.push({ type: isReplay ? 'retried' : 'added', timeMs: Math.min(addedMs, timeMs), ...due });
      if (offset === null) continue;

      const found = await journal.ofJob(queue.queueId, offset);
      const resets = (await journal.resets(queue.queueId)).filter((reset) => reset.timeMs >= timeMs);
      const facts = withResets(found.facts, resets, offset);
      const isHidden = isRemoved || isRemovedAt(this.#parts, group, queue, offset);
      isComplete &&= found.isComplete && facts.length <= MAX_EVENTS;
      for (const fact of facts.slice(-MAX_EVENTS)) events.push(...(await texts.of(fact, isHidden)));
    }

    let bytes = 0;
    const lastLeftOut = events.findLastIndex((event) => {
      bytes += sizeOf(event);
      return bytes > MAX_TEXT_BYTES;
    });
    const kept = events.slice(Math.max(lastLeftOut + 1, events.length - MAX_EVENTS));
    return { events: kept, isComplete: isComplete && kept.length === events.length };
  }

  /** Where a job was whose message retention has deleted. */
  async #formerPlaces(
    topic: TopicState,
    id: MessageId,
    texts: EventTexts,
  ): Promise<Pick<Sighting, 'queue' | 'offset' | 'timeMs' | 'addedMs' | 'isReplay'>[]> {
    const range = {
      fromTimeMs: 0,
      toTimeMs: Number.MAX_SAFE_INTEGER,
      beforePosition: Number.MAX_SAFE_INTEGER,
      max: 4_096,
    };
    for (const position of (await this.#parts.ids.findKey(0, takenHash(id), range)).positions) {
      const entry = await texts.at(position);
      if (entry === null || !('topicId' in entry.command) || entry.command.topicId !== topic.id) continue;
      for (const [queueId, offset, count, high, low] of entry.ids) {
        if (id.low < low || id.low >= low + count || !equalBytes(high, id.high)) continue;
        const queue = topic.queues[queueId] as QueueState;
        return [{ queue, offset: offset + id.low - low, timeMs: 0, addedMs: 0, isReplay: false }];
      }
    }
    return [];
  }
}

/** Adds the resets that have skipped the job, or have made it run again. */
function withResets(facts: readonly Fact[], resets: readonly Fact[], offset: number): Fact[] {
  let hasEnded = false;
  return inOrder([...facts, ...resets]).flatMap((fact): Fact[] => {
    const hadEnded = hasEnded;
    hasEnded = fact.type === 'reset' ? offset < fact.offset : ENDS.has(fact.type);
    if (fact.type !== 'reset') return [fact];
    if (hasEnded === hadEnded) return [];
    return [hasEnded ? { ...fact, type: 'skipped' } : fact];
  });
}
