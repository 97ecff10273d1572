import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { ReferenceRuns } from './reference-runs.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from './state/delivery.ts';
import { partOfSeries } from './state/reference-series.ts';

/** Units that are read at a time. */
const UNITS = 64;

/**
 * Makes the references that deliver messages of a queue again, as retries or dead letters. Lists of jobs also use them
 * to find a message's bytes. Each reference says where the bytes are, how often the message failed, and where it was
 * first. The caller sets the target queue.
 *
 * Use one object for one request: it keeps what it has read for the next messages.
 */
export class MessageReferences {
  readonly #queue: QueueState;
  readonly #reader: Reader;
  readonly #units = new UnitBatch(UNITS);
  /** The number of units that the last read has put into #units. */
  #length = 0;
  #references: ReferenceRuns | null = null;

  constructor(queue: QueueState, reader: Reader) {
    this.#queue = queue;
    this.#reader = reader;
  }

  /**
   * Returns a promise only if something must be read. Must not be called before the previous call has ended.
   * @param maxCount the reference covers up to so many offsets, as far as they share an index unit
   * @returns null if the message is not in the queue (any more). Throws or rejects with LedgerError REPAIRING,
   * OFFSET_OUT_OF_RANGE
   */
  of(offset: number, maxCount = 1): DeliveryReference | null | Promise<DeliveryReference | null> {
    if (offset < this.#queue.minOffset || offset >= this.#queue.nextOffset) return null;
    const unit = this.#unitOf(offset);
    return unit < 0 ? this.#readUnits(offset, maxCount) : this.#ofUnit(unit, offset, maxCount);
  }

  /** Log time at which a message entered the queue. @param offset of the last call of of(), which has found it */
  logTimeOf(offset: number): number {
    return this.#units.logTimeMs[this.#unitOf(offset)] as number;
  }

  async #readUnits(offset: number, maxCount: number): Promise<DeliveryReference | null> {
    this.#references = null;
    this.#length = await this.#queue.readStoredUnits(offset, UNITS, this.#units);
    const unit = this.#unitOf(offset);
    return unit < 0 ? null : this.#ofUnit(unit, offset, maxCount);
  }

  #ofUnit(
    unit: number,
    offset: number,
    maxCount: number,
  ): DeliveryReference | null | Promise<DeliveryReference | null> {
    const units = this.#units;
    const sizeBytes = units.sizeBytes[unit] as number;
    const count = Math.min(maxCount, (units.baseOffset[unit] as number) + (units.count[unit] as number) - offset);
    if (sizeBytes !== REFERENCE_BYTES)
      return this.#ofBatch(unit, offset, count, units.position[unit] as number, sizeBytes);
    this.#references ??= new ReferenceRuns(this.#reader, (i) =>
      i < this.#length && units.sizeBytes[i] === REFERENCE_BYTES ? units.position[i] : undefined,
    );
    const reference = this.#references.known(unit);
    if (reference !== undefined) return this.#ofReference(unit, offset, count, reference);
    return this.#references.read(unit).then((read) => this.#ofReference(unit, offset, count, read));
  }

  /**
   * The reference for messages that were themselves placed by a reference. @param reference the one that placed the
   * unit
   */
  #ofReference(unit: number, offset: number, count: number, reference: DeliveryReference): DeliveryReference | null {
    const { topic, queueId } = this.#queue;
    if (!this.#reader.isRetained(reference)) {
      this.#queue.throwIfCopied(offset);
      return null;
    }
    if (reference.messageIndex === WHOLE_BATCH)
      return this.#ofBatch(unit, offset, count, reference.position, reference.sizeBytes);
    const part = partOfSeries(reference, offset - (this.#units.baseOffset[unit] as number), count);
    // In an internal topic, such as that of retries, the reference has the first origin already. Otherwise this queue
    // is the first.
    return topic.internal ? part : { ...part, originTopicId: topic.id, originQueueId: queueId, originOffset: offset };
  }

  /** The unit stands for all messages of the batch in the entry at `position`. */
  #ofBatch(unit: number, offset: number, count: number, position: number, sizeBytes: number): DeliveryReference {
    return {
      position,
      sizeBytes,
      messageIndex: offset - (this.#units.baseOffset[unit] as number),
      count,
      topicId: 0,
      queueId: 0,
      attempts: 0,
      originTopicId: this.#queue.topic.id,
      originQueueId: this.#queue.queueId,
      originOffset: offset,
      tagBloom: this.#units.tagBloom[unit] as number,
    };
  }

  /** @returns the index of the unit with this message among those that were read; −1 if there is none */
  #unitOf(offset: number): number {
    const { baseOffset, count } = this.#units;
    for (let i = 0; i < this.#length && (baseOffset[i] as number) <= offset; i++)
      if (offset < (baseOffset[i] as number) + (count[i] as number)) return i;
    return -1;
  }
}
