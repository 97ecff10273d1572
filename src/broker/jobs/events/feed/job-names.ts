import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { formatMessageId } from '../../../../protocol/message-id.ts';
import { Property } from '../../../../protocol/properties.ts';
import { DEFAULT_BATCH_LIMITS } from '../../../../protocol/record-batch.ts';
import { BatchReader } from '../../../../protocol/record-batch-reader.ts';
import { MAX_TEXT } from '../../../../protocol/schema.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import { Locator } from '../../lists/candidates.ts';
import type { Fact, JournalReader } from '../journal-reader.ts';
import type { EventParts } from '../parts.ts';
import { BLOCK } from '../state/journal.ts';
import type { TakenIds } from '../state/taken-ids.ts';
import type { EventTexts } from '../texts.ts';

export interface JobName {
  readonly msgId: string;
  readonly tag?: string | undefined;
  /** Set if the message is a replay for this group alone. It is no job of the other groups. */
  readonly onlyGroup?: string | undefined;
  /**
   * Set only if the message is deleted. It comes from the journal, because a crowded table of removed jobs forgets such
   * jobs first.
   */
  readonly isRemoved?: boolean;
}

interface Batch {
  readonly position: number;
  readonly messages: BatchReader;
}

/**
 * Reads the ids and tags of jobs for a page of events, because the journal names a job only by its offset. Use one
 * object for one request: it caches what it has last read of each queue.
 */
export class JobNames {
  readonly #parts: EventParts;
  readonly #locator: Locator;
  readonly #journal: JournalReader;
  readonly #texts: EventTexts;
  readonly #batches = new Map<QueueState, Batch>();
  readonly #blocks = new Map<QueueState, { readonly base: number; readonly facts: readonly Fact[] }>();
  #delayed: Batch | null = null;

  constructor(parts: EventParts, journal: JournalReader, texts: EventTexts) {
    this.#parts = parts;
    this.#locator = new Locator(parts.reader);
    this.#journal = journal;
    this.#texts = texts;
  }

  /** @returns null if retention has deleted the job, and each entry that repeats its id @throws as Locator.locate() */
  async inQueue(queue: QueueState, offset: number): Promise<JobName | null> {
    const located = await this.#locator.locate(queue, offset);
    if (located === null) return this.#asRepeated(queue, offset);
    const { position, sizeBytes, messageIndex } = located.reference;

    let batch = this.#batches.get(queue);
    if (batch?.position !== position) {
      batch = batchOf(position, await this.#parts.reader.stored(position, sizeBytes));
      this.#batches.set(queue, batch);
    }
    return nameAt(batch, messageIndex);
  }

  /** @param position at which the batch was first stored @returns null if retention has deleted it */
  async delayed(position: number, messageIndex: number): Promise<JobName | null> {
    if (this.#delayed?.position !== position) {
      const { context, entries } = this.#parts;
      const entry = await entries.at(context.state.relocated.placeOf(position));
      if (entry === null) return null;
      this.#delayed = batchOf(position, entry);
    }
    return nameAt(this.#delayed, messageIndex);
  }

  /**
   * For a job whose message is deleted. The entry that has delivered or removed it repeats its id, but not its tag
   * (`../former-places.ts`).
   */
  async #asRepeated(queue: QueueState, offset: number): Promise<JobName | null> {
    const base = offset - (offset % BLOCK);
    let block = this.#blocks.get(queue);
    if (block?.base !== base) {
      block = { base, facts: (await this.#journal.ofBlock(queue.queueId, offset)).facts };
      this.#blocks.set(queue, block);
    }

    const facts = block.facts.filter((fact) => fact.offset === offset && fact.type !== 'finished');
    const isRemoved = facts.some(({ type }) => type === 'removed');
    for (const { position } of facts.reverse()) {
      const msgId = idIn((await this.#texts.at(position))?.ids ?? [], queue, offset);
      if (msgId !== null) return { msgId, isRemoved };
    }
    return null;
  }
}

function batchOf(position: number, entry: Uint8Array): Batch {
  const bytes = entry.subarray(ENTRY_HEADER_BYTES);
  return { position, messages: new BatchReader(bytes, 0, DEFAULT_BATCH_LIMITS, () => null) };
}

function nameAt({ messages }: Batch, index: number): JobName {
  const msgId = messages.messageId(index);
  if (!messages.hasValidProperties(index)) return { msgId };

  // A client refuses a page with a text that is too long or begins with a byte order mark, and could never pass it.
  const tag = messages
    .tag(index)
    ?.slice(0, MAX_TEXT)
    .toWellFormed()
    .replace(/^\uFEFF+/, '');
  return { msgId, tag, onlyGroup: messages.property(index, Property.onlyGroup) };
}

function idIn(ids: readonly TakenIds[], { queueId }: QueueState, wanted: number): string | null {
  for (const [inQueue, offset, count, high, low] of ids) {
    if (inQueue === queueId && wanted >= offset && wanted < offset + count)
      return formatMessageId({ high, low: low + wanted - offset });
  }
  return null;
}
