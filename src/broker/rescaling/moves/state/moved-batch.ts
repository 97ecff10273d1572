import { writeU16, writeU32, writeU53 } from '../../../../base/bytes.ts';
import {
  Batch,
  BatchFlag,
  batchCount,
  batchFlags,
  batchProducerEpoch,
  writeBatchChecksum,
} from '../../../../protocol/record-batch.ts';

const FLAGS = BatchFlag.noSequence | BatchFlag.deliverAt;
/**
 * A moved job is marked by the producer epoch in its header, for which a batch without a sequence has no other use. A
 * property would not do, because a job may have no room for another one. From feature level 14 on, `level` says that
 * the job was sent with a delay level, and `successor` that it must also wait under the receiver's hold
 * (`../held-timers.ts`).
 */
const EPOCHS = { plain: 0xffff_ffff, successor: 0xffff_fffe, level: 0xffff_fffd } as const;
export type MoveMark = keyof typeof EPOCHS;

/** The `topicId` of a reference that places nothing, and says that its message has left the broker group. */
export const LEFT_TOPIC_ID = 0xffff_ffff;

/** Changes a batch of one message into the form in which it moves. Its id, properties and body stay. */
export function markAsMoved(batch: Uint8Array, dueMs: number, mark: MoveMark = 'plain'): void {
  writeU16(batch, Batch.flags, FLAGS);
  writeU53(batch, Batch.producerId, 0);
  writeU32(batch, Batch.producerEpoch, EPOCHS[mark]);
  writeU53(batch, Batch.firstSequence, 0);
  writeU32(batch, Batch.delayLow, dueMs % 2 ** 32);
  writeU32(batch, Batch.delayHigh, Math.floor(dueMs / 2 ** 32));
  writeBatchChecksum(batch);
}

export const isMovedJob = (batch: Uint8Array): boolean =>
  batchFlags(batch, 0) === FLAGS && batchProducerEpoch(batch, 0) >= EPOCHS.level && batchCount(batch, 0) === 1;

export const hasMoveMark = (batch: Uint8Array, mark: MoveMark): boolean =>
  isMovedJob(batch) && batchProducerEpoch(batch, 0) === EPOCHS[mark];
