import { UnitBatch } from '../log/consume-queue-types.ts';
import { type DeliveryRow, ROW_BYTES, WHOLE_BATCH } from './delivery.ts';
import type { Reader } from './reader.ts';
import type { QueueState } from './topics.ts';

/**
 * Makes the row that delivers a single message of a queue again. It says where the bytes are, how often the message failed, and where it
 * was first. The caller sets the target queue.
 * @returns null if the message is not in the queue (any more) @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
 */
export async function messageRow(queue: QueueState, offset: number, reader: Reader): Promise<DeliveryRow | null> {
  if (offset < queue.minOffset || offset >= queue.nextOffset) return null;
  const units = new UnitBatch(1);
  const length = await queue.readUnits(offset, 1, units);
  const baseOffset = units.baseOffset[0] as number;
  if (length === 0 || baseOffset > offset) return null;
  const position = units.position[0] as number;
  const sizeBytes = units.sizeBytes[0] as number;
  const tagBloom = units.tagBloom[0] as number;
  const own = { messageIndex: offset - baseOffset, count: 1, topicId: 0, queueId: 0, attempts: 0, tagBloom };
  const origin = { originTopicId: queue.topic.id, originQueueId: queue.queueId, originOffset: offset };
  if (sizeBytes !== ROW_BYTES) return { ...own, ...origin, position, sizeBytes };
  const row = await reader.row(position);
  if (!reader.isRetained(row)) return null;
  if (row.messageIndex === WHOLE_BATCH) return { ...own, ...origin, position: row.position, sizeBytes: row.sizeBytes };
  // In an internal topic, such as that of retries, the row has the first origin already. Otherwise this queue is the first.
  return queue.topic.internal ? { ...row, count: 1 } : { ...row, ...origin, count: 1 };
}
