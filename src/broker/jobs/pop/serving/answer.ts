import { shortLivedBytes } from '../../../../base/slab.ts';
import { popHeadroomBytes } from '../../../../protocol/frame.ts';
import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import type { PopResponse } from '../../../../protocol/operations/pops.ts';
import { Op } from '../../../../protocol/operations.ts';
import type { BrokerContext } from '../../../context.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import { inOrder } from '../by-key/pop-order.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { OpenPop } from '../waiting/open-pop.ts';
import type { Part } from './outcome.ts';
import { bytesOf } from './pop-reads.ts';
import { isIsolated, withGroupLimit } from './redelivery.ts';

type Draft = { -readonly [Field in keyof PopResponse]: PopResponse[Field] };

const NOTHING = { queueId: 0, checkpoint: 0, baseOffset: 0, count: 0, acked: [], attempts: 0, batches: [] } as const;

const NO_CONTROLS = { isPaused: false, isLimited: false } as const;

export function sendNothing({ session, requestId }: OpenPop): void {
  session.respond(Op.pop, requestId, NOTHING);
}

/**
 * Encodes and sends the answer to a pop that has got messages.
 * @param given the checkpoint of the first part; undefined if it has ended while the messages were read
 * @param order that replaces the consumer's choice. Consumers treat it as a setting of their group
 * @param isLast no other message waits that was stored when the pop's wait ended (../waiting/overdue-pops.ts)
 */
export function sendMessages(
  { clock, metrics, state }: BrokerContext,
  pop: OpenPop,
  parts: readonly Part[],
  given: Checkpoint | undefined,
  order: GroupOrder | undefined,
  isLast: boolean,
): void {
  const { session, requestId, asked } = pop;
  const first = parts[0] as Part;
  const notice = state.controls.noticeOf(asked.group);
  const served = withGroupLimit(inOrder(asked, order), notice?.controls.maxAttempts);
  const isolate =
    asked.consumer?.kind === 'handler' &&
    given !== undefined &&
    isIsolated(given.attempts, given.delivery.deaths, served);

  // Fields are assigned, because each spread would call into V8's runtime.
  const body = deliveryOf(first);
  if (parts.length > 1) body.more = parts.slice(1).map(deliveryOf);
  if (asked.maxQueues !== undefined) body.hasRanges = true;
  body.hasReleases = true;
  if (!state.progressTopics.mayHave(first.queue.topic.id)) body.lacksProgress = true;
  if (isLast) body.isLast = true;
  if (isolate) body.isolate = true;
  if (served.byKey !== undefined) body.byKey = true;
  if (asked.knowsFlat === true) body.isFlat = true;
  if (asked.isTimed === true) body.servedInMs = Math.ceil(clock.monotonicMs() - pop.arrivedMs);
  if (order !== undefined) body.controls = { ...NO_CONTROLS, ...notice?.controls, order };
  else if (notice !== undefined) body.controls = notice.controls;

  const { raw, headroomBytes, messages } = joined(parts);
  if (raw === null) session.respond(Op.pop, requestId, body);
  else {
    metrics.messagesOut(asked.topic, asked.group, messages, raw.length - headroomBytes);
    session.respond(Op.pop, requestId, body, raw, headroomBytes);
  }
}

function deliveryOf({ queue: { queueId }, messages, read: { batches } }: Part): Draft {
  const { checkpoint, baseOffset, count, acked, attempts, rate, looks } = messages;
  const delivery: Draft = { queueId, checkpoint, baseOffset, count, acked, attempts, batches };
  if (rate !== undefined) delivery.rate = rate;
  if (looks !== undefined) delivery.looks = looks;
  return delivery;
}

/** The batches of all parts, back to back. */
function joined(parts: readonly Part[]): Pick<ReadResult, 'raw' | 'headroomBytes' | 'messages'> {
  if (parts.length === 1) return (parts[0] as Part).read;

  let headroomBytes = 0;
  let batchBytes = 0;
  let messages = 0;
  for (const { read } of parts) {
    headroomBytes += popHeadroomBytes(read.batches.length);
    batchBytes += bytesOf(read);
    messages += read.messages;
  }

  const raw = shortLivedBytes(headroomBytes + batchBytes);
  let at = headroomBytes;
  for (const { read } of parts) {
    if (read.raw !== null) raw.set(read.raw.subarray(read.headroomBytes), at);
    at += bytesOf(read);
  }
  return { raw, headroomBytes, messages };
}
