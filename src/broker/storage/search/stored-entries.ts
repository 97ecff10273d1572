import { equalBytes, readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES, ENTRY_MAGIC, Entry, MAX_ENTRY_BODY_BYTES } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { MessageId } from '../../../protocol/message-id.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../../protocol/names.ts';
import {
  BatchFlag,
  batchCount,
  batchFlags,
  batchIdHigh,
  batchIdLow,
  DEFERRED_FLAGS,
} from '../../../protocol/record-batch.ts';
import { EntryType } from '../../../replica/types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { hiddenIn } from '../../jobs/removal/hidden-messages.ts';
import type { MessageIdIndex } from '../../ports.ts';
import {
  type DeliveryReference,
  decodeReference,
  REFERENCE_BYTES,
  WHOLE_BATCH,
} from '../../sending/references/state/delivery.ts';
import type { Reader } from '../../streams/pull/reader.ts';

/** The place of a stored batch's messages in a queue. */
export interface StoredPlace {
  readonly queue: QueueState;
  readonly baseOffset: number;
  /** The reference that placed them; null when the batch itself did. */
  readonly reference: DeliveryReference | null;
  /** Log time at which it was stored, ms. */
  readonly logTimeMs: number;
}

/**
 * References examined per batch. A batch whose messages are delivered singly has a reference for each message, and two
 * for each retry.
 */
const MAX_REFERENCES_OF_BATCH = 8_192;
/**
 * Search attempts per request. While millions of delayed messages are being moved, something changes during each
 * attempt.
 */
const MAX_LOOKS = 16;
/** Read from the files with an entry's header, so that a single job or a command usually costs one read. */
const FIRST_READ_BYTES = 1_024;

/**
 * Reads whole verified entries by their position, and finds the places of their messages. For searches that start from
 * an index.
 *
 * Message ids and references share one index with hashes of 32 bits. So a search for an entry can lead to a reference,
 * and the reverse.
 */
export class StoredEntries {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  readonly #ids: MessageIdIndex;

  constructor(context: BrokerContext, reader: Reader, ids: MessageIdIndex) {
    this.#context = context;
    this.#reader = reader;
    this.#ids = ids;
  }

  /**
   * Runs a search of an index so that retention cannot make it miss an entry. If entries were relocated or trimmed
   * meanwhile, the wanted one may have moved into the part of the index that was already read, so the search is
   * repeated. It is also repeated if a trim made one of its reads fail. Rejects with LedgerError NOT_READY after too
   * many attempts.
   * @param final whether a result is right whatever has moved, such as a message that was found
   */
  async steadily<T>(look: () => Promise<T>, final: (result: T) => boolean): Promise<T> {
    const { state } = this.#context;
    for (let looks = 0; looks < MAX_LOOKS; looks++) {
      const start = state.startPosition();
      const { changes } = state.relocated;
      try {
        const result = await look();
        if (final(result) || (state.startPosition() === start && state.relocated.changes === changes)) return result;
      } catch (error) {
        const wasOvertaken =
          error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE' && state.startPosition() !== start;
        if (!wasOvertaken) throw error;
      }
    }
    throw new LedgerError('NOT_READY', 'the message is being moved within the log; try again');
  }

  /**
   * Reads the entry whose header is at `position`, as it was first stored. Its size comes from the header. The key
   * index also leads to commands, which have notes and no topic id.
   * @returns null when retention removed it, a reference is at that position, or its topic is hidden
   * @throws LedgerError REPAIRING when it is damaged on this replica
   */
  async at(position: number): Promise<Uint8Array | null> {
    const entry = await this.#read(position);
    return entry === null || this.#isHidden(entry) ? null : entry;
  }

  /** Like at(), but only for the entries of hidden topics, which store preserved results. No client may get them. */
  async hiddenAt(position: number): Promise<Uint8Array | null> {
    const entry = await this.#read(position);
    return entry !== null && this.#isHidden(entry) ? entry : null;
  }

  #isHidden(entry: Uint8Array): boolean {
    return this.#context.state.topics.isHidden(readU32(entry, Entry.topicId));
  }

  async #read(position: number): Promise<Uint8Array | null> {
    const { replica, state } = this.#context;
    if (position < state.startPosition()) return null;
    try {
      const header =
        replica.readHot(position, ENTRY_HEADER_BYTES) ?? (await this.#reader.readBytes(position, FIRST_READ_BYTES));
      if (decodeReference(header, 0) !== null) return null;
      const sizeBytes = isHeaderAt(header, position) ? readU32(header, Entry.sizeBytes) : 0;
      // Only applied entries are indexed. So other bytes are damage, and must not be reported as "not found".
      if (sizeBytes <= ENTRY_HEADER_BYTES || sizeBytes > ENTRY_HEADER_BYTES + MAX_ENTRY_BODY_BYTES)
        return this.#reader.verified(header, position);

      const known = sizeBytes <= header.length ? header.subarray(0, sizeBytes) : replica.readHot(position, sizeBytes);
      const bytes = known?.slice() ?? (await this.#reader.readBytes(position, sizeBytes));
      const entry = this.#reader.verifiedOfAnyType(bytes, position);
      return entry[Entry.type] === EntryType.relocated ? this.#reader.asStored(entry, position) : entry;
    } catch (error) {
      if (error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE') return null;
      throw error;
    }
  }

  /**
   * The log time of the entry at a position; for a copy, that of the copying.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async timeAt(position: number): Promise<number> {
    const header =
      this.#context.replica.readHot(position, ENTRY_HEADER_BYTES) ??
      (await this.#reader.readBytes(position, ENTRY_HEADER_BYTES));
    // The reader reports the damage, and throws.
    return readU53(isHeaderAt(header, position) ? header : this.#reader.verified(header, position), Entry.logTimeMs);
  }

  /**
   * @returns null when retention removed it, or an entry begins at that position
   * @throws LedgerError REPAIRING when it is damaged on this replica, OFFSET_OUT_OF_RANGE
   */
  async referenceAt(position: number): Promise<DeliveryReference | null> {
    const { replica, state } = this.#context;
    if (position < state.startPosition()) return null;
    const bytes =
      replica.readHot(position, REFERENCE_BYTES) ?? (await this.#reader.readBytes(position, REFERENCE_BYTES));
    if (isHeaderAt(bytes, position)) return null;
    // The reader reports the damage, and throws.
    return decodeReference(bytes, 0) ?? this.#reader.reference(position);
  }

  /**
   * Finds a batch's messages in its own topic: at the batch's own place, or at the first places that references gave
   * them. Empty for a batch that is in no queue: a duplicate, or messages that still wait for their due time or
   * transaction and must stay hidden.
   */
  async placesOf(entry: Uint8Array): Promise<readonly StoredPlace[]> {
    const position = readU53(entry, Entry.position);
    const topicId = readU32(entry, Entry.topicId);
    if ((batchFlags(entry, ENTRY_HEADER_BYTES) & DEFERRED_FLAGS) !== 0) {
      const places = await this.#delivered(position, topicId, readU53(entry, Entry.logTimeMs));
      // A delayed batch that was already due when it was stored has its own place, like one without a delay.
      if (places.length > 0) return places;
    }
    const queue = this.#context.state.topics.queue(topicId, readU16(entry, Entry.queueId));
    const baseOffset = queue === undefined ? null : await baseOffsetOf(queue, position);
    if (queue !== undefined && baseOffset !== null)
      return [{ queue, baseOffset, reference: null, logTimeMs: readU53(entry, Entry.logTimeMs) }];
    return entry[Entry.type] === EntryType.relocated ? this.#retained(position, topicId) : [];
  }

  /** @param indexes of messages in the batch @returns those that are at the place, and were not removed there */
  readableAt(entry: Uint8Array, { queue, baseOffset, reference }: StoredPlace, indexes: readonly number[]): number[] {
    const isSingle = reference !== null && reference.messageIndex !== WHOLE_BATCH;
    const placed = indexes.filter((index) => !isSingle || index === reference.messageIndex);
    const hidden = placed.length === 0 ? undefined : hiddenIn(this.#context.state, queue);
    const position = readU53(entry, Entry.position);
    return placed.filter((index) => hidden?.has(isSingle ? baseOffset : baseOffset + index, position, index) !== true);
  }

  /** Finds a half message that the broker rolled back because its transaction was still open after the last check. */
  async discardedPlacesOf(entry: Uint8Array): Promise<readonly StoredPlace[]> {
    const topic = this.#context.state.topics.named(DISCARDED_HALF_MESSAGES_TOPIC);
    if (topic === undefined || (batchFlags(entry, ENTRY_HEADER_BYTES) & BatchFlag.half) === 0) return [];
    return this.#delivered(readU53(entry, Entry.position), topic.id, readU53(entry, Entry.logTimeMs));
  }

  /** Finds the offsets of a batch that was relocated for a backlog, an extended retention or an unread topic. */
  async #retained(position: number, topicId: number): Promise<StoredPlace[]> {
    const places: StoredPlace[] = [];
    for (const { referencePosition, reference } of await this.referencesOf(position)) {
      if (reference.topicId !== topicId) continue;
      const queue = this.#context.state.topics.queue(topicId, reference.queueId);
      const unit = (await queue?.copyOf(referencePosition)) ?? null;
      // Until the log is trimmed, the batch is found where it was first stored.
      if (queue === undefined || unit === null || unit.baseOffset >= queue.logMinOffset) continue;
      places.push({ queue, baseOffset: unit.baseOffset, reference, logTimeMs: unit.logTimeMs });
    }
    return places;
  }

  /** The references that point at a batch, up to MAX_REFERENCES_OF_BATCH. */
  async referencesOf(
    position: number,
  ): Promise<{ readonly referencePosition: number; readonly reference: DeliveryReference }[]> {
    const references: { referencePosition: number; reference: DeliveryReference }[] = [];
    for (const referencePosition of await this.#ids.findReferences(position, MAX_REFERENCES_OF_BATCH)) {
      const reference = await this.referenceAt(referencePosition);
      if (reference?.position === position) references.push({ referencePosition, reference });
    }
    return references;
  }

  /** A message may have several deliveries (a retry, a dead letter). Only those in one topic count, usually its own. */
  async #delivered(position: number, topicId: number, logTimeMs: number): Promise<StoredPlace[]> {
    const places: StoredPlace[] = [];
    for (const { referencePosition, reference } of await this.referencesOf(position)) {
      if (reference.topicId !== topicId) continue;
      const queue = this.#context.state.topics.queue(reference.topicId, reference.queueId);
      const baseOffset = queue === undefined ? null : await baseOffsetOf(queue, referencePosition);
      if (queue !== undefined && baseOffset !== null) places.push({ queue, baseOffset, reference, logTimeMs });
    }
    return places;
  }
}

/** @returns the index of the message with this id in the entry's batch; −1 if the batch does not have the id */
export function messageIndex(entry: Uint8Array, id: MessageId): number {
  if (!equalBytes(batchIdHigh(entry, ENTRY_HEADER_BYTES), id.high)) return -1;
  const index = id.low - batchIdLow(entry, ENTRY_HEADER_BYTES);
  return index >= 0 && index < batchCount(entry, ENTRY_HEADER_BYTES) ? index : -1;
}

function isHeaderAt(bytes: Uint8Array, position: number): boolean {
  return (
    bytes.length >= ENTRY_HEADER_BYTES &&
    readU32(bytes, Entry.magic) === ENTRY_MAGIC &&
    readU53(bytes, Entry.position) === position
  );
}

/**
 * The first offset of the batch or reference at a log position.
 * @returns null when the queue does not contain it: a duplicate that apply rejected is in the log but in no queue
 */
export async function baseOffsetOf(queue: QueueState, position: number): Promise<number | null> {
  const unit = await unitAt(queue, position);
  return unit === null ? null : (unit.baseOffset[0] as number);
}

/** @returns a UnitBatch whose only row is the queue's unit at that log position; null when the queue has none */
export async function unitAt(
  queue: QueueState,
  position: number,
  minOffset: number = queue.logMinOffset,
): Promise<UnitBatch | null> {
  const unit = new UnitBatch(1);
  const found = await queue.index.readUnits(await firstOffsetFrom(queue, position, minOffset), 1, unit);
  return found > 0 && unit.position[0] === position ? unit : null;
}

/**
 * Finds the first unit at or after a position: units are in the order of the log.
 * @param minOffset 0 includes units that have left the queue, as long as the log has their entries
 * @returns its first offset
 */
export async function firstOffsetFrom(
  queue: QueueState,
  position: number,
  minOffset: number = queue.logMinOffset,
): Promise<number> {
  return Math.max(minOffset, await queue.index.offsetAtPosition(position));
}
