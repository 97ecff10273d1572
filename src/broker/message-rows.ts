import { UnitBatch } from '../log/consume-queue-types.ts';
import { type DeliveryRow, ROW_BYTES, WHOLE_BATCH } from './delivery.ts';
import type { Reader } from './reader.ts';
import { RowRuns } from './row-runs.ts';
import type { QueueState } from './topics.ts';

/** Units that are read at a time. */
const UNITS = 64;

/**
 * Makes the rows that deliver single messages of a queue again. Each says where the bytes are, how often the message failed, and where it
 * was first. The caller sets the target queue. Use one object for one request: it keeps what it has read for the next messages.
 */
export class MessageRows {
  readonly #queue: QueueState;
  readonly #reader: Reader;
  readonly #units = new UnitBatch(UNITS);
  #length = 0;
  #rows: RowRuns | null = null;

  constructor(queue: QueueState, reader: Reader) {
    this.#queue = queue;
    this.#reader = reader;
  }

  /**
   * Must not be called before the previous call has ended.
   * @returns null if the message is not in the queue (any more) @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async of(offset: number): Promise<DeliveryRow | null> {
    const queue = this.#queue;
    const units = this.#units;
    if (offset < queue.minOffset || offset >= queue.nextOffset) return null;
    let unit = this.#unitOf(offset);
    if (unit < 0) {
      this.#rows = null;
      this.#length = await queue.readUnits(offset, UNITS, units);
      unit = this.#unitOf(offset);
      if (unit < 0) return null;
    }
    const messageIndex = offset - (units.baseOffset[unit] as number);
    const own = { messageIndex, count: 1, topicId: 0, queueId: 0, attempts: 0, tagBloom: units.tagBloom[unit] as number };
    const origin = { originTopicId: queue.topic.id, originQueueId: queue.queueId, originOffset: offset };
    const sizeBytes = units.sizeBytes[unit] as number;
    if (sizeBytes !== ROW_BYTES) return { ...own, ...origin, position: units.position[unit] as number, sizeBytes };
    this.#rows ??= new RowRuns(this.#reader, (i) => (i < this.#length && units.sizeBytes[i] === ROW_BYTES ? units.position[i] : undefined));
    const row = this.#rows.known(unit) ?? (await this.#rows.read(unit));
    if (!this.#reader.isRetained(row)) return null;
    if (row.messageIndex === WHOLE_BATCH) return { ...own, ...origin, position: row.position, sizeBytes: row.sizeBytes };
    // In an internal topic, such as that of retries, the row has the first origin already. Otherwise this queue is the first.
    return queue.topic.internal ? { ...row, count: 1 } : { ...row, ...origin, count: 1 };
  }

  /** @returns the index of the unit with this message among those that were read; −1 if there is none */
  #unitOf(offset: number): number {
    const { baseOffset, count } = this.#units;
    for (let i = 0; i < this.#length && (baseOffset[i] as number) <= offset; i++)
      if (offset < (baseOffset[i] as number) + (count[i] as number)) return i;
    return -1;
  }
}
