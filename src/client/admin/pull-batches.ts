import { Op } from '../../protocol/operations.ts';
import type { PulledReference } from '../../protocol/pulled-batch.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { GroupPort } from './group-port.ts';

export const PULL_BYTES = 1024 * 1024;

interface BatchInAnswer {
  /** A view of the whole answer. */
  readonly bytes: Uint8Array;
  readonly baseOffset: number;
  readonly logTimeMs: number;
  readonly reference: PulledReference | null;
}

interface PulledBatches {
  readonly batches: readonly BatchInAnswer[];
  readonly minOffset: number;
  readonly nextOffset: number;
}

/** Reads from a queue's leader, without a group and without waiting. */
export async function pullBatches(
  port: GroupPort,
  { topic, brokerName, queueId }: MessageQueue,
  offset: number,
  maxMessages: number,
): Promise<PulledBatches> {
  const bounds = { offset, maxBytes: PULL_BYTES, maxMessages, waitMs: 0 };
  const request = { topic, queueId, ...bounds, group: '', member: '', epoch: 0, tagHashes: [] };
  const { body, raw } = await port.askLeader(brokerName, Op.pull, request);

  let end = 0;
  const batches = body.batches.map(({ baseOffset, logTimeMs, sizeBytes, reference = null }) => {
    end += sizeBytes;
    return { baseOffset, logTimeMs, reference, bytes: raw.subarray(end - sizeBytes, end) };
  });
  return { batches, minOffset: body.minOffset, nextOffset: body.nextOffset };
}
