import { readU16, readU32 } from '../base/bytes.ts';
import { hiddenIn } from '../broker/jobs/removal/hidden-messages.ts';
import {
  type DeliveryReference,
  decodeReference,
  REFERENCE_BYTES,
  WHOLE_BATCH,
} from '../broker/sending/references/state/delivery.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import type { Gaps } from '../broker/storage/retention/gaps/state/gaps.ts';
import { isIntactBatchEntry } from '../broker/streams/pull/intact-entries.ts';
import { ReceivedBatch } from '../client/messages/message.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../log/layout.ts';
import type { Unit } from './offline-state.ts';
import type { LogSource, SourceGroup } from './source.ts';

/** A place in a sequence of messages, by which a command continues. Cursors rise, compared number by number. */
export type Cursor = readonly number[];

/** Messages of one batch, as a consumer receives them. The batch is valid until the next one is read. */
export interface FoundBatch {
  readonly batch: ReceivedBatch;
  readonly cursor: Cursor;
  /** Clients see the batch's offsets plus this. */
  readonly shift?: number;
  /** Consumers may never have seen the messages, or saw them at other offsets than the batch has. */
  readonly isUncertain?: boolean;
  /** The message is committed, but waits behind a transaction of its ordering key, and has no offset yet. */
  readonly isHeld?: boolean;
  /** Messages within these are deleted, although the batch has their bytes. */
  readonly gaps?: Gaps;
  /** Nor may the messages at such offsets be returned: they were removed. */
  readonly isRemoved?: ((offset: number) => boolean) | undefined;
  /** The messages are delayed, and in no queue yet. */
  readonly waiting?: { readonly dueMs: number; readonly cancelled: readonly number[] };
}

/** A batch's entry with the queue that it was sent to. */
export interface StoredBatch {
  readonly bytes: Uint8Array;
  readonly topicId: number;
  readonly queueId: number;
}

/** Finds the bytes that units and references stand for. */
export class StoredBatches {
  /** Messages whose bytes were before the source's start and were not copied. Brokers skip them, too. */
  expiredMessages = 0;
  /** Messages whose bytes are damaged or missing. */
  lostMessages = 0;
  readonly #source: LogSource;
  readonly #latest: () => Promise<BrokerStateMachine>;
  /** References often come in series that point at one batch. */
  #last: { readonly name: number; readonly stored: StoredBatch } | null = null;

  /** @param latest the state at the end of the log: it knows the copies that were made after a reference was applied */
  constructor(source: LogSource, latest: () => Promise<BrokerStateMachine>) {
    this.#source = source;
    this.#latest = latest;
  }

  /** @param state as it is after `group`, which appended the unit @returns null if the bytes are gone */
  async ofUnit(unit: Unit, group: SourceGroup, state: BrokerStateMachine): Promise<ReceivedBatch | null> {
    const reference = referenceOf(unit, group);
    if (reference !== null) return this.ofReference(reference, unit, state);
    const { topic, queueId, baseOffset, timeMs } = unit;
    return new ReceivedBatch(
      batchOf(unit, group).bytes,
      { topic, brokerName: this.#source.brokerName, queueId },
      baseOffset,
      timeMs,
    );
  }

  /** @returns null if the bytes are gone */
  async ofReference(
    reference: DeliveryReference,
    { topic, queueId, baseOffset, timeMs }: Pick<Unit, 'topic' | 'queueId' | 'baseOffset' | 'timeMs'>,
    state: BrokerStateMachine,
  ): Promise<ReceivedBatch | null> {
    const stored = await this.#find(reference, state);
    if (stored === null) return null;
    const { messageIndex, attempts, originTopicId, originQueueId, originOffset, count } = reference;
    const originTopic = state.topics.withId(originTopicId)?.name ?? '';
    const part =
      messageIndex === WHOLE_BATCH ? null : { messageIndex, attempts, originTopic, originQueueId, originOffset, count };
    return new ReceivedBatch(
      stored.bytes,
      { topic, brokerName: this.#source.brokerName, queueId },
      baseOffset,
      timeMs,
      part,
    );
  }

  async #find(
    { position: name, sizeBytes, count }: DeliveryReference,
    state: BrokerStateMachine,
  ): Promise<StoredBatch | null> {
    if (this.#last?.name === name) return this.#last.stored;
    const place = state.relocated.placeOf(name);
    let stored = await this.#read(place, sizeBytes);
    const later = stored === null ? (await this.#latest()).relocated.placeOf(name) : place;
    if (later !== place) stored = await this.#read(later, sizeBytes);
    if (stored === null && place !== name) stored = await this.#read(name, sizeBytes);
    if (stored !== null) this.#last = { name, stored };
    else if (Math.max(place, later) < this.#source.startPosition) this.expiredMessages += count;
    else this.lostMessages += count;
    return stored;
  }

  async #read(position: number, sizeBytes: number): Promise<StoredBatch | null> {
    const entry = await this.#source.read(position, sizeBytes);
    return entry !== null && isIntactBatchEntry(entry, position) ? storedBatch(entry) : null;
  }
}

/**
 * Tells the messages of a unit that a broker with this state would hide.
 * @param unit with the position that the queue's index has @param position names the batch
 */
export function removedIn(
  state: BrokerStateMachine,
  unit: Pick<Unit, 'topicId' | 'position' | 'timeMs'>,
  batch: ReceivedBatch,
  position: number = unit.position,
): FoundBatch['isRemoved'] {
  const queue = state.topics.queue(unit.topicId, batch.queue.queueId);
  const hidden = queue && hiddenIn(state, queue);
  if (hidden?.hasUnit(batch.baseOffset, unit.position, unit.timeMs) === true) return () => true;
  return hidden && ((offset) => hidden.has(offset, position, batch.indexAt(offset)));
}

/** The reference that a unit points at; null if it points at a batch. */
export function referenceOf({ position, sizeBytes }: Unit, { header, bytes }: SourceGroup): DeliveryReference | null {
  return sizeBytes === REFERENCE_BYTES ? decodeReference(bytes, position - header.position) : null;
}

/** The batch that a unit without a reference points at. */
export function batchOf({ position, sizeBytes }: Unit, { header, bytes }: SourceGroup): StoredBatch {
  return storedBatch(bytes.subarray(position - header.position, position - header.position + sizeBytes));
}

function storedBatch(entry: Uint8Array): StoredBatch {
  return {
    bytes: entry.subarray(ENTRY_HEADER_BYTES),
    topicId: readU32(entry, Entry.topicId),
    queueId: readU16(entry, Entry.queueId),
  };
}

/** Calls `make` at the first need, and only once. */
export function lazily<T>(make: () => Promise<T>): () => Promise<T> {
  let made: Promise<T> | undefined;
  return () => {
    made ??= make();
    return made;
  };
}
