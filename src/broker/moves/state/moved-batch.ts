import { writeU16, writeU32, writeU53 } from '../../../base/bytes.ts';
import {
  Batch,
  BatchFlag,
  batchCount,
  batchFlags,
  batchProducerEpoch,
  sealBatch,
} from '../../../protocol/record-batch.ts';

const FLAGS = BatchFlag.noSequence | BatchFlag.deliverAt;
/**
 * A batch without a sequence has no use for its epoch. A property would not do as the mark: a job may have no room for
 * another.
 */
const MOVED_EPOCH = 0xffff_ffff;
/** From feature level 14. */
const SUCCESSOR_EPOCH = 0xffff_fffe;

/** The `topicId` of a reference that places nothing, and says that its message has left the broker group. */
export const LEFT_TOPIC_ID = 0xffff_ffff;

/**
 * Changes a batch of one message into the form in which it moves. Its id, properties and body stay.
 * @param isSuccessor it waits under the hold of its addressee (`../held-timers.ts`)
 */
export function markAsMoved(batch: Uint8Array, dueMs: number, isSuccessor = false): void {
  writeU16(batch, Batch.flags, FLAGS);
  writeU53(batch, Batch.producerId, 0);
  writeU32(batch, Batch.producerEpoch, isSuccessor ? SUCCESSOR_EPOCH : MOVED_EPOCH);
  writeU53(batch, Batch.firstSequence, 0);
  writeU32(batch, Batch.delayLow, dueMs % 2 ** 32);
  writeU32(batch, Batch.delayHigh, Math.floor(dueMs / 2 ** 32));
  sealBatch(batch);
}

export const isMovedJob = (batch: Uint8Array): boolean =>
  batchFlags(batch, 0) === FLAGS && batchProducerEpoch(batch, 0) >= SUCCESSOR_EPOCH && batchCount(batch, 0) === 1;

export const isMovedSuccessor = (batch: Uint8Array): boolean =>
  isMovedJob(batch) && batchProducerEpoch(batch, 0) === SUCCESSOR_EPOCH;
