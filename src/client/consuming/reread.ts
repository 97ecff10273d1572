import type { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { type ClientCore, isTransient } from '../client-core.ts';
import { ReceivedBatch, type ReceivedMessage } from '../message.ts';
import type { ConsumerSettings } from './consumer-settings.ts';
import { pullFilter } from './message-filter.ts';
import type { ProcessQueue } from './process-queue.ts';
import { OWNERSHIP } from './send-back.ts';

/** Each message as the brokers have it; null: they no longer have it. */
type Stored = Map<ReceivedMessage, ReceivedMessage | null>;

/**
 * Pulls messages again that the consumer has, with one request. Never rejects.
 * @param messages in offset order @returns the first of them; none if the request has failed
 */
export async function reread(
  core: ClientCore,
  { group, pullBatchBytes, pullBatchSize, onError }: ConsumerSettings,
  member: string,
  { queue, epoch, filter }: ProcessQueue,
  messages: readonly ReceivedMessage[],
): Promise<Stored> {
  const first = messages[0] as ReceivedMessage;
  const last = messages.at(-1) as ReceivedMessage;
  const range = {
    offset: first.offset,
    maxMessages: Math.min(last.offset - first.offset + 1, pullBatchSize),
    maxBytes: pullBatchBytes,
  };
  const request = {
    topic: queue.topic,
    queueId: queue.queueId,
    ...range,
    waitMs: 0,
    group,
    member,
    epoch,
    ...pullFilter(filter),
  };

  try {
    const { body, raw } = await core.askLeader(queue.brokerName, Op.pull, request);
    const stored: Stored = new Map(
      messages.filter(({ offset }) => offset < body.nextOffset).map((message) => [message, null]),
    );

    let at = 0;
    for (const { baseOffset, logTimeMs, sizeBytes, reference } of body.batches) {
      const batch = new ReceivedBatch(raw.subarray(at, at + sizeBytes), queue, baseOffset, logTimeMs, reference);
      at += sizeBytes;
      for (const message of messages) {
        const found =
          message.offset >= baseOffset && message.offset < batch.endOffset ? batch.at(message.offset) : null;
        // After a log has lost its end, another message can have this offset.
        if (found?.msgId === message.msgId) stored.set(message, found);
      }
    }
    return stored;
  } catch (thrown) {
    const error = thrown as LedgerError;
    if (error.code === 'OFFSET_OUT_OF_RANGE') return new Map([[first, null]]);

    // The heartbeats report a lost queue, and a broker group without a leader.
    if (!isTransient(error) && !OWNERSHIP.has(error.code) && error.code !== 'CLOSED') onError(error);
    return new Map();
  }
}
