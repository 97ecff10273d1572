import { checkGroupName, checkSendTopicName } from '../../../protocol/names.ts';
import { checkKey, checkTag, checkUserProperties, Property } from '../../../protocol/properties.ts';
import { decompressed } from '../decompress.ts';
import { fieldsOfUserProperties, type OutgoingMessage } from '../message-fields.ts';
import { nameOf } from '../names.ts';
import { Code, Encoding, type Message as GrpcMessage, MessageType } from './definition/rocketmq-v2_pb.ts';
import { RefusedRequest, refusedAs } from './status.ts';
import { millisecondsOf, timeOf } from './times.ts';

const MAX_GROUP_BYTES = 64;
const MAX_PROPERTIES = 128;
const MAX_PROPERTIES_BYTES = 16 * 1024;
const MAX_RECOVERY_MS = 3_600_000;

/**
 * Converts a message and checks it as RocketMQ does.
 * @param from address of the client
 * @throws RefusedRequest
 */
export async function outgoing(
  given: GrpcMessage,
  from: string,
  nowMs: number,
  maxBodyBytes: number,
): Promise<OutgoingMessage> {
  const { systemProperties: system, userProperties } = given;
  const topic = nameOf(given.topic);
  refusedAs(Code.ILLEGAL_TOPIC, () => checkSendTopicName(topic));
  if (system === undefined || system.messageId.trim() === '')
    throw new RefusedRequest(Code.ILLEGAL_MESSAGE_ID, 'the message has no id');
  const { tag, keys, messageId, messageGroup, messageType } = system;
  if (messageType === MessageType.LITE || (system.liteTopic ?? '') !== '')
    throw new RefusedRequest(
      Code.MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
      'lite topics are not supported: send the message without one, and select messages by a tag or a property',
    );
  if (tag !== undefined) refusedAs(Code.ILLEGAL_MESSAGE_TAG, () => checkTag(tag));
  for (const key of keys) refusedAs(Code.ILLEGAL_MESSAGE_KEY, () => checkKey(key));
  if (messageGroup !== undefined && (messageGroup.trim() === '' || Buffer.byteLength(messageGroup) > MAX_GROUP_BYTES))
    throw new RefusedRequest(Code.ILLEGAL_MESSAGE_GROUP, `the message group must have 1 to ${MAX_GROUP_BYTES} bytes`);
  checkProperties(userProperties);
  const isHalf = messageType === MessageType.TRANSACTION;
  const deliverAt = system.deliveryTimestamp === undefined ? undefined : timeOf(system.deliveryTimestamp);
  return {
    message: {
      topic,
      body: await bodyOf(given, maxBodyBytes),
      keys,
      ...fieldsOfUserProperties(userProperties),
      ...(tag === undefined ? {} : { tag }),
      ...(messageGroup === undefined ? {} : { orderingKey: messageGroup }),
      ...(deliverAt === undefined ? {} : { deliverAt }),
    },
    properties: [
      [Property.uniqueKey, messageId],
      [Property.bornHost, from],
      ...(system.traceContext === undefined ? [] : [[Property.traceContext, system.traceContext] as const]),
      ...(isHalf ? halfProperties(topic, millisecondsOf(system.orphanedTransactionRecoveryDuration)) : []),
    ],
    bornTimeMs: system.bornTimestamp === undefined ? nowMs : timeOf(system.bornTimestamp),
    isHalf,
  };
}

function checkProperties(properties: Readonly<Record<string, string>>): void {
  const list = Object.entries(properties);
  const sizeBytes = list.reduce((sum, [name, value]) => sum + Buffer.byteLength(name) + Buffer.byteLength(value), 0);
  if (list.length > MAX_PROPERTIES || sizeBytes > MAX_PROPERTIES_BYTES)
    throw new RefusedRequest(
      Code.MESSAGE_PROPERTIES_TOO_LARGE,
      `the message has ${list.length} properties with ${sizeBytes} bytes; the limits are ${MAX_PROPERTIES} and ${MAX_PROPERTIES_BYTES}`,
    );
  refusedAs(Code.ILLEGAL_MESSAGE_PROPERTY_KEY, () => checkUserProperties(list));
}

async function bodyOf({ body, systemProperties }: GrpcMessage, maxBytes: number): Promise<Uint8Array> {
  if (body.length === 0) throw new RefusedRequest(Code.MESSAGE_BODY_EMPTY, 'the message has no body');
  return systemProperties?.bodyEncoding === Encoding.GZIP ? decompressed(body, 'zlib', maxBytes) : body;
}

/**
 * Publishers of a topic answer for each other's transactions there, so the topic is the name of their producer group.
 */
function halfProperties(topic: string, recoveryMs: number | undefined): [string, string][] {
  refusedAs(Code.ILLEGAL_TOPIC, () => checkGroupName(topic));
  const group: [string, string] = [Property.producerGroup, topic];
  if (recoveryMs === undefined) return [group];
  if (recoveryMs > MAX_RECOVERY_MS)
    throw new RefusedRequest(
      Code.BAD_REQUEST,
      `the time before the first check must be at most ${MAX_RECOVERY_MS} ms, not ${recoveryMs}`,
    );
  return [group, [Property.checkImmunitySeconds, String(Math.ceil(recoveryMs / 1_000))]];
}
