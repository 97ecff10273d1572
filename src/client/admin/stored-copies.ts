/** Finds copies in their queue, after their answer was lost and the broker has forgotten their results. */
import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { batchFirstSequence, batchProducerEpoch, batchProducerId } from '../../protocol/record-batch.ts';
import type { ClientCore } from '../client-core.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { GroupPort } from './group-port.ts';
import { pullBatches } from './pull-batches.ts';

const PULLED_MESSAGES = 4_096;

interface CopySearch {
  readonly queue: MessageQueue;
  /** The end of the queue before the copies were sent. */
  readonly from: number;
  readonly producerId: number;
  readonly epoch: number;
}

/** The offset that the next message of the queue gets. */
export async function endOf(core: ClientCore, queue: MessageQueue, timeoutMs: number): Promise<number> {
  const { topic, brokerName, queueId } = queue;
  return (await core.askLeader(brokerName, Op.queueRange, { topic, queueId, timeMs: 0 }, timeoutMs)).body.maxOffset;
}

/** @returns the offsets of the producer's batches, by their sequence @throws LedgerError OUTCOME_UNKNOWN */
export async function offsetsOfCopies(
  core: ClientCore,
  { queue, from, producerId, epoch }: CopySearch,
  timeoutMs: number,
): Promise<Map<number, number>> {
  const port = new GroupPort(core, timeoutMs);
  const offsets = new Map<number, number>();
  try {
    for (let offset = from, end = await endOf(core, queue, timeoutMs); offset < end;) {
      const { batches, nextOffset } = await pullBatches(port, queue, offset, PULLED_MESSAGES);
      if (nextOffset <= offset) throw new LedgerError('OFFSET_OUT_OF_RANGE', `it ends before offset ${end}`);

      for (const { bytes, baseOffset, reference } of batches) {
        const isOwn = !reference && batchProducerId(bytes, 0) === producerId && batchProducerEpoch(bytes, 0) === epoch;
        if (isOwn) offsets.set(batchFirstSequence(bytes, 0), baseOffset);
      }
      offset = nextOffset;
    }
  } catch (error) {
    if (!(error instanceof LedgerError)) throw error;
    const cause = `an answer was lost, and queue ${queue.queueId} of ${queue.topic} cannot be searched for the copies`;
    throw new LedgerError('OUTCOME_UNKNOWN', `${cause}: ${error.detail}`);
  }
  return offsets;
}
