import { foundMessage } from '../../../client/admin/message-search.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { itemError } from '../../../protocol/item-errors.ts';
import type { SentBackMessage } from '../../../protocol/operations/retries.ts';
import { Op } from '../../../protocol/operations.ts';
import type { GatewayCluster } from '../cluster.ts';
import { messageIdOf } from '../message-fields.ts';
import { RemotingError, ResponseCode } from './codes.ts';
import { type MessagePlace, offsetMessageId } from './commit-log-offset.ts';
import type { Committer } from './offset-commits.ts';
import { PLACE_PROPERTY } from './properties.ts';
import { REQUEST_TIMEOUT_MS, type RemotingRequest } from './request.ts';

const PLACE = /^(\S+) (\d{1,19})$/;
const DEFAULT_RETRIES = 16;
const MAX_U16 = 0xffff;
/** Leaves time for the send-back itself. */
const READ_TIMEOUT_MS = 1_000;

export const placeProperty = (brokerName: string, commitLogOffset: bigint): readonly [string, string] => [
  PLACE_PROPERTY,
  `${brokerName} ${commitLogOffset}`,
];

/** @throws RemotingError if no consumer has received the message */
export function placeIn(properties: ReadonlyMap<string, string>): {
  readonly brokerName: string;
  readonly commitLogOffset: bigint;
} {
  const [, brokerName, offset] = PLACE.exec(properties.get(PLACE_PROPERTY) ?? '') ?? [];
  if (brokerName !== undefined && offset !== undefined) return { brokerName, commitLogOffset: BigInt(offset) };
  throw new RemotingError(
    ResponseCode.MESSAGE_ILLEGAL,
    'a topic of retries takes only messages that a consumer of its group has received; send other messages to a topic of your own',
  );
}

/**
 * The same commit-log offset names a message in each broker group, and not all clients say which group they mean. The
 * id tells them apart.
 * @throws RemotingError if the message at the place certainly is not the one that the request names
 */
export async function checkOrigin({ cluster, fields }: RemotingRequest, place: MessagePlace): Promise<void> {
  const named = fields.text('originMsgId', '');
  // A client may name a message by its offsetMsgId, which only repeats the offset.
  if (named === '' || named.toUpperCase().endsWith(offsetMessageId(Buffer.alloc(0), fields.long('offset')))) return;
  const stored = await idAt(cluster, place);
  if (stored === null || stored === named) return;
  throw new RemotingError(
    ResponseCode.SYSTEM_ERROR,
    `broker group ${place.brokerName} has another message at this offset than originMsgId names: give each broker group its own address`,
  );
}

/** @returns null if the message cannot be read, which must not prevent its retry */
async function idAt(
  { core }: GatewayCluster,
  { brokerName, topic, queueId, offset }: MessagePlace,
): Promise<string | null> {
  try {
    const { body, raw } = await core.askLeader(
      brokerName,
      Op.messageGet,
      { id: '', topic, queueId, offset },
      READ_TIMEOUT_MS,
    );
    return messageIdOf(foundMessage(brokerName, body, raw).message);
  } catch (error) {
    if (error instanceof LedgerError) return null;
    throw error;
  }
}

/** @param asked negative or missing: RocketMQ's default */
export const retryLimitOf = (asked = -1): number => (asked < 0 ? DEFAULT_RETRIES : Math.min(asked, MAX_U16));

/**
 * Has a message delivered again later, or makes it a dead letter. The group's own limit wins over `maxReconsumeTimes`.
 * Safe to repeat until the group has committed past the message.
 */
export async function sendBack(
  { cluster, brokerName, group, member }: Committer,
  { topic, queueId }: { readonly topic: string; readonly queueId: number },
  { offset, delayLevel, delayMs, attempts, mayBeLate }: SentBackMessage & { readonly mayBeLate: boolean },
  maxReconsumeTimes: number,
  timeoutMs: number = REQUEST_TIMEOUT_MS,
): Promise<void> {
  const message = {
    offset,
    delayMs,
    delayLevel: Math.max(-1, Math.min(delayLevel, MAX_U16)),
    attempts: Math.max(1, Math.min(attempts, MAX_U16)),
  };
  const request = { group, member, topic, queueId, epoch: 0, maxReconsumeTimes, messages: [message], mayBeLate };
  const { body } = await cluster.core.askLeader(brokerName, Op.sendBack, request, timeoutMs).catch((error: unknown) => {
    // The consumer has left while the request waited for a leader. It may have committed past the message, so the retry
    // must not be lost.
    if (!(error instanceof LedgerError) || error.code !== 'UNKNOWN_MEMBER' || member === '') throw error;
    return cluster.core.askLeader(brokerName, Op.sendBack, { ...request, member: '' }, timeoutMs);
  });
  const [error = 0] = body.errors;
  if (error !== 0) throw itemError(body, error, `cannot send back offset ${offset}`);
}
