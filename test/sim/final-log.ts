import { LedgerError } from '../../src/protocol/errors.ts';
import type { PullResponse } from '../../src/protocol/operations/pull.ts';
import { Op } from '../../src/protocol/operations.ts';
import { BatchReader } from '../../src/protocol/record-batch-reader.ts';
import { type QueueName, queueName, type Seen } from './checkers/violation.ts';
import { decodeBody, fingerprintOf } from './message-body.ts';
import type { WireClient } from './wire-client.ts';

const PULL_BYTES = 256 * 1024;

/** Every queue of a broker group as one replica returns it. */
export type GroupLog = Map<QueueName, { readonly minOffset: number; readonly messages: Seen[] }>;

/**
 * Pulls every queue of these topics from one replica, leader or not, from the first retained offset to the end.
 * @param startOf first retained offset of a queue, which a follower doesn't report
 */
export async function pullAll(
  replica: WireClient,
  brokerName: string,
  topics: readonly string[],
  queuesPerTopic: number,
  startOf: (topic: string, queueId: number) => number,
): Promise<GroupLog> {
  const queues: GroupLog = new Map();
  for (const topic of topics) {
    for (let queueId = 0; queueId < queuesPerTopic; queueId++) {
      const messages: Seen[] = [];
      const queue = { name: queueName(brokerName, topic, queueId), topic, queueId };
      let minOffset = startOf(topic, queueId);
      let place: Pick<PullResponse, 'minOffset' | 'maxOffset' | 'nextOffset'> = await pullOnce(
        replica,
        queue,
        minOffset,
        messages,
      ).catch((error) => {
        // A follower also redirects a read of messages that retention has just deleted. The caller then reads again.
        if (startOf(topic, queueId) !== minOffset) throw error;
        return emptyQueue(error, minOffset);
      });
      for (;;) {
        // Retention may delete messages during the reads: these are not missing.
        if (place.minOffset > minOffset) {
          minOffset = place.minOffset;
          messages.length = 0;
          place = { ...place, nextOffset: minOffset };
        }
        if (place.nextOffset >= place.maxOffset) break;
        place = await pullOnce(replica, queue, place.nextOffset, messages);
      }
      if (messages.length < place.maxOffset - minOffset && startOf(topic, queueId) > minOffset)
        throw new LedgerError('NOT_READY', `retention made a gap in ${queue.name} during the reads`);
      queues.set(queue.name, { minOffset, messages });
    }
  }
  return queues;
}

/**
 * A follower redirects reads at the end of its queue. If that happens at the first retained offset, the queue is empty.
 */
function emptyQueue(error: unknown, minOffset: number): Pick<PullResponse, 'minOffset' | 'maxOffset' | 'nextOffset'> {
  if (error instanceof LedgerError && (error.code === 'NOT_LEADER' || error.code === 'TOPIC_NOT_FOUND')) {
    return { minOffset, maxOffset: minOffset, nextOffset: minOffset };
  }
  throw error;
}

interface PulledQueue {
  readonly name: QueueName;
  readonly topic: string;
  readonly queueId: number;
}

async function pullOnce(replica: WireClient, queue: PulledQueue, offset: number, into: Seen[]): Promise<PullResponse> {
  const { body, raw } = await replica.request(Op.pull, {
    topic: queue.topic,
    queueId: queue.queueId,
    offset,
    maxBytes: PULL_BYTES,
    maxMessages: 1024,
    waitMs: 0,
    group: '',
    member: '',
    epoch: 0,
    tagHashes: [],
  });
  let at = 0;
  for (const { baseOffset, sizeBytes } of body.batches) {
    const bytes = raw.subarray(at, at + sizeBytes);
    at += sizeBytes;
    const reader = new BatchReader(bytes, baseOffset);
    for (let i = 0; i < reader.count; i++) {
      if (baseOffset + i < offset) continue;
      into.push({
        queue: queue.name,
        offset: baseOffset + i,
        identity: reader.messageId(i),
        fingerprint: fingerprintOf(bytes, reader, i),
        body: decodeBody(reader.body(i)),
      });
    }
  }
  if (body.nextOffset <= offset && offset < body.maxOffset)
    throw new Error(`pull of ${queue.name} at ${offset} of ${body.maxOffset} got nothing`);
  return body;
}
