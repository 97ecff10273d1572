import { createHash } from 'node:crypto';
import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import type { ReceivedMessage } from '../../../client/messages/message.ts';
import { isDlqTopic } from '../../../protocol/names.ts';
import { MAX_PRIORITIES } from '../../../protocol/priorities.ts';
import { Property } from '../../../protocol/properties.ts';
import { messageIdOf, userPropertiesOf } from '../message-fields.ts';
import { resourceOf } from '../names.ts';
import {
  DigestType,
  Encoding,
  type MessageSchema,
  MessageType,
  type SystemPropertiesSchema,
} from './definition/rocketmq-v2_pb.ts';
import { timestamp } from './times.ts';

type Fields<Schema extends DescMessage> = Exclude<MessageInitShape<Schema>, { readonly $typeName: string }>;
type SystemProperties = Fields<typeof SystemPropertiesSchema>;
/** A stored message, as a RocketMQ client gets it. */
export type IncomingMessage = Fields<typeof MessageSchema> & {
  readonly body: Uint8Array;
  readonly systemProperties: SystemProperties;
};
/** What a delivery adds to a message. */
export type DeliveryProperties = Pick<SystemProperties, 'receiptHandle' | 'deliveryAttempt' | 'invisibleDuration'>;

/** Converts a stored message for a RocketMQ client, whichever client sent it. @param namespace that of the client */
export function incoming(
  message: ReceivedMessage,
  namespace: string,
  delivery: DeliveryProperties = {},
): IncomingMessage {
  const { tag, orderingKey, bodyView: body, offset, queueId, brokerName, origin, deliverAtMs, priority } = message;
  const traceContext = message.property(Property.traceContext);
  const isDead = origin !== null && isDlqTopic(message.queue.topic);
  const topic = isDead ? message.queue.topic : message.topic;
  return {
    topic: resourceOf(topic, namespace),
    userProperties: { ...userPropertiesOf(message) },
    body,
    systemProperties: {
      ...(tag === undefined ? {} : { tag }),
      keys: [...message.keys],
      messageId: messageIdOf(message),
      bodyDigest: digestOf(body),
      bodyEncoding: Encoding.IDENTITY,
      messageType: typeOf(message),
      bornTimestamp: timestamp(message.bornTimeMs),
      bornHost: message.property(Property.bornHost) ?? '',
      storeTimestamp: timestamp(message.storeTimeMs),
      storeHost: brokerName,
      queueId,
      ...(offset < 0 ? {} : { queueOffset: BigInt(offset) }),
      ...(orderingKey === undefined ? {} : { messageGroup: orderingKey }),
      ...(deliverAtMs === undefined ? {} : { deliveryTimestamp: timestamp(deliverAtMs) }),
      ...(priority === undefined ? {} : { priority: Math.min(priority, MAX_PRIORITIES - 1) }),
      ...(traceContext === undefined ? {} : { traceContext }),
      ...(isDead
        ? { deadLetterQueue: { topic: resourceOf(message.topic, namespace).name, messageId: messageIdOf(message) } }
        : {}),
      ...delivery,
    },
  };
}

function typeOf({ deliverAtMs, orderingKey, priority }: ReceivedMessage): MessageType {
  if (deliverAtMs !== undefined) return MessageType.DELAY;
  if (orderingKey !== undefined) return MessageType.FIFO;
  return priority === undefined ? MessageType.NORMAL : MessageType.PRIORITY;
}

/** Clients compare the text with their own, in upper case. */
export function digestOf(body: Uint8Array): { readonly type: DigestType; readonly checksum: string } {
  return { type: DigestType.MD5, checksum: createHash('md5').update(body).digest('hex').toUpperCase() };
}
