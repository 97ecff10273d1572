/**
 * Where a group begins in a queue in which it has no offset.
 *
 * A group that has an offset anywhere in a topic reads the other queues from their first message: they were added
 * later, and its lag counts them so. A new group that begins at the end therefore commits its start in all queues at
 * once. Clients would take seconds for that, in which a second member would take the remaining queues for added ones.
 */
import { fetchOffsets } from '../../../client/consuming/fetch-offsets.ts';
import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import { isRetryTopic } from '../../../protocol/names.ts';
import { Op, type ResponseBody } from '../../../protocol/operations.ts';
import type { GatewayCluster } from '../cluster.ts';
import { isNotYetCreated, routeOf } from '../routes.ts';
import type { Fields } from './fields.ts';
import { REQUEST_TIMEOUT_MS } from './request.ts';

export type QueueRange = ResponseBody<'queueRange'>;
/** A consumer's consumeFromWhere. A heartbeat does not have the time itself. */
export type WantedStart = 'end' | 'time' | 'unknown';

/** The queues of a topic in one broker group. */
interface Part extends Omit<MessageQueue, 'queueId'> {
  readonly queueIds: readonly number[];
}

const CONSUME_TYPES = ['CONSUME_ACTIVELY', 'CONSUME_PASSIVELY'] as const;
const CONSUME_FROM = [
  'CONSUME_FROM_LAST_OFFSET',
  'CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST',
  'CONSUME_FROM_MIN_OFFSET',
  'CONSUME_FROM_MAX_OFFSET',
  'CONSUME_FROM_FIRST_OFFSET',
  'CONSUME_FROM_TIMESTAMP',
] as const;
const NO_RANGE = { minOffset: 0, maxOffset: 0, timeOffset: 0, youngOffset: 0 } as const;

/** @param consumer its part of a heartbeat */
export function wantedStartOf(consumer: Fields): WantedStart {
  const from = consumer.constant('consumeFromWhere', CONSUME_FROM);
  if (from === 'CONSUME_FROM_TIMESTAMP') return 'time';
  // Pull consumers for Java name the last offset, whatever their setting is.
  return from === 'CONSUME_FROM_LAST_OFFSET' && consumer.constant('consumeType', CONSUME_TYPES) === 'CONSUME_PASSIVELY'
    ? 'end'
    : 'unknown';
}

/** @returns null if the client must apply its consumeFromWhere */
export async function startOffset(
  cluster: GatewayCluster,
  group: string,
  queue: MessageQueue,
  wanted: WantedStart,
): Promise<number | null> {
  const { topic } = queue;
  const { minOffset, maxOffset, youngOffset, shift = 0 } = await queueRange(cluster, queue);
  // As in RocketMQ, a young queue is read from its first message.
  if (isRetryTopic(topic) || (youngOffset === shift && wanted !== 'time')) return minOffset;
  const { placement } = await routeOf(cluster, topic);
  const parts = placement.map(
    ({ brokerName, queues }): Part => ({ topic, brokerName, queueIds: [...new Array(queues).keys()] }),
  );
  const committed = await Promise.all(parts.map((part) => committedOffsets(cluster, group, part, part.queueIds)));
  if (committed.flat().some((offset) => offset >= 0)) {
    // Another member may just have committed the group's start.
    const [offset = -1] = await committedOffsets(cluster, group, queue, [queue.queueId]);
    return Math.max(offset, minOffset);
  }
  if (wanted !== 'end') return null;
  await commitStarts(cluster, group, parts);
  return maxOffset;
}

async function commitStarts(cluster: GatewayCluster, group: string, parts: readonly Part[]): Promise<void> {
  const startsOf = ({ topic, brokerName, queueIds }: Part) =>
    queueIds.map(async (queueId) => {
      const { maxOffset, youngOffset = maxOffset } = await queueRange(cluster, { topic, brokerName, queueId });
      return { topic, queueId, offset: youngOffset };
    });
  const starts = await Promise.all(parts.map((part) => Promise.all(startsOf(part))));
  const commits = parts.map(({ brokerName }, at) =>
    cluster.core.askLeader(
      brokerName,
      Op.offsetCommit,
      { group, member: '', epoch: 0, offsets: starts[at] ?? [] },
      REQUEST_TIMEOUT_MS,
    ),
  );
  await Promise.all(commits);
}

/** @returns −1 for a queue without an offset */
export function committedOffsets(
  { core }: GatewayCluster,
  group: string,
  { topic, brokerName }: Omit<MessageQueue, 'queueId'>,
  queueIds: readonly number[],
): Promise<readonly number[]> {
  const queues = queueIds.map((queueId) => ({ topic, queueId }));
  return fetchOffsets(core, brokerName, group, queues, REQUEST_TIMEOUT_MS);
}

export async function queueRange(
  { core }: GatewayCluster,
  { topic, brokerName, queueId }: MessageQueue,
  timeMs = 0,
): Promise<QueueRange> {
  try {
    return (
      await core.askLeader(brokerName, Op.queueRange, { topic, queueId, timeMs, young: true }, REQUEST_TIMEOUT_MS)
    ).body;
  } catch (error) {
    if (isNotYetCreated(error, topic)) return NO_RANGE;
    throw error;
  }
}
