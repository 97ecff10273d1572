import { shortLivedBytes } from '../../../../base/slab.ts';
import { popHeadroomBytes } from '../../../../protocol/frame.ts';
import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import type { PopDelivery } from '../../../../protocol/operations/pops.ts';
import { Op } from '../../../../protocol/operations.ts';
import type { BrokerContext } from '../../../context.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import { inOrder } from '../by-key/pop-order.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { OpenPop } from '../waiting/open-pop.ts';
import type { Part } from './outcome.ts';
import { bytesOf } from './pop-reads.ts';
import { isIsolated, withGroupLimit } from './redelivery.ts';

const NOTHING = { queueId: 0, checkpoint: 0, baseOffset: 0, count: 0, acked: [], attempts: 0, batches: [] } as const;

const NO_CONTROLS = { isPaused: false, isLimited: false } as const;

export function sendNothing({ session, requestId }: OpenPop): void {
  session.respond(Op.pop, requestId, NOTHING);
}

/**
 * @param given the checkpoint of the first part; undefined if it has ended while they were read
 * @param order that replaces the consumer's choice. Consumers treat it as a setting of their group
 */
export function sendMessages(
  { clock, metrics, state }: BrokerContext,
  pop: OpenPop,
  parts: readonly Part[],
  given: Checkpoint | undefined,
  order: GroupOrder | undefined,
): void {
  const { session, requestId, asked } = pop;
  const [first, ...more] = parts.map(
    ({ queue, messages, read }): PopDelivery => ({ queueId: queue.queueId, ...messages, batches: read.batches }),
  );
  const notice = state.controls.noticeOf(asked.group);
  const served = withGroupLimit(inOrder(asked, order), notice?.controls.maxAttempts);
  const isolate =
    asked.consumer?.kind === 'handler' &&
    given !== undefined &&
    isIsolated(given.attempts, given.delivery.deaths, served);
  const byKey = served.byKey !== undefined;
  const hasRanges = asked.maxQueues !== undefined;
  const lacksProgress = !state.progressTopics.mayHave((parts[0] as Part).queue.topic.id);
  const body = {
    ...(first as PopDelivery),
    ...(more.length > 0 && { more }),
    ...(hasRanges && { hasRanges }),
    hasReleases: true,
    ...(lacksProgress && { lacksProgress }),
    ...(isolate && { isolate }),
    ...(byKey && { byKey }),
    ...(asked.knowsFlat === true && { isFlat: true }),
    ...(asked.isTimed === true && { servedInMs: Math.ceil(clock.monotonicMs() - pop.arrivedMs) }),
    ...notice,
    ...(order !== undefined && { controls: { ...NO_CONTROLS, ...notice?.controls, order } }),
  };
  const { raw, headroomBytes, messages } = joined(parts.map(({ read }) => read));
  if (raw === null) session.respond(Op.pop, requestId, body);
  else {
    metrics.messagesOut(asked.topic, asked.group, messages, raw.length - headroomBytes);
    session.respond(Op.pop, requestId, body, raw, headroomBytes);
  }
}

/** The batches of several reads, back to back. */
function joined(reads: readonly ReadResult[]): Pick<ReadResult, 'raw' | 'headroomBytes' | 'messages'> {
  if (reads.length === 1) return reads[0] as ReadResult;
  const sum = (of: (read: ReadResult) => number): number => reads.reduce((all, read) => all + of(read), 0);
  const headroomBytes = sum(({ batches }) => popHeadroomBytes(batches.length));
  const raw = shortLivedBytes(headroomBytes + sum(bytesOf));
  let at = headroomBytes;
  for (const read of reads) {
    if (read.raw !== null) raw.set(read.raw.subarray(read.headroomBytes), at);
    at += bytesOf(read);
  }
  return { raw, headroomBytes, messages: sum(({ messages }) => messages) };
}
