import type { ErrorCode } from '../../../protocol/errors.ts';
import { givenUpRemedy } from '../../../protocol/group-mark.ts';
import type { SendPart } from '../../../protocol/operations/send.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { causeOf } from './causes.ts';

/** The text for a refused part of a send, whether it was refused before its proposal or at apply. */
export function sendCause(context: BrokerContext, code: ErrorCode, part: SendPart): string {
  const { limits, state } = context;
  switch (code) {
    case 'MESSAGE_TOO_LARGE':
      if (part.sizeBytes > limits.maxBatchBytes)
        return `the batch has ${part.sizeBytes} bytes, and the broker's setting maxBatchBytes allows ${limits.maxBatchBytes}: send less at once, or raise it`;
      return `the broker allows ${limits.maxMessageBytes} bytes for a body (setting maxMessageBytes), ${limits.maxPropertiesBytes} for its properties and ${limits.maxBatchBytes} for an uncompressed batch (setting maxBatchBytes): send less, or raise the setting`;
    case 'TOO_MANY':
      return `broker group ${state.brokerName} has ${state.transactions.halfMessages.size} of at most ${StateLimits.maxHalfMessages} open transactions. To leave room for others, a producer group that has ${StateLimits.maxHalfMessages - state.transactions.halfMessages.size} or more cannot open another one: commit or roll back some. \`ledgermq transaction list\` shows them`;
    case 'BAD_REQUEST':
    case 'BAD_NAME':
      return 'the batch of a transaction must have one message, a sequence, and the valid name of a producer group';
    case 'BUSY':
      return `broker group ${state.brokerName} has no room for more uncommitted sends (${limits.maxPendingSends} batches, or the setting maxUncommittedBytes), or its leader is handing over; send more slowly. \`ledgermq cluster status\` shows followers that lag`;
    case 'QUEUES_CLOSED':
      if (state.givenUp.has(state.brokerName))
        return `broker group ${state.brokerName} was given up: ${givenUpRemedy(state.brokerName)}`;
      if (((state.topics.named(part.topic)?.ownPerm ?? 0) & Perm.write) === 0) return causeOf(context, code, part);
      return `the queues of ${part.topic} are changing, and messages with keys wait until all its broker groups have the change; send again. \`ledgermq cluster status\` shows a group that is down`;
    default:
      return causeOf(context, code, part);
  }
}
