import { crc32 } from 'node:zlib';
import type { ReceivedMessage } from '../../../client/messages/message.ts';
import { isDlqTopic } from '../../../protocol/names.ts';
import { hasSeparator, Property, type PropertyList } from '../../../protocol/properties.ts';
import { messageIdOf, userPropertiesOf } from '../message-fields.ts';
import { CARRIED_PROPERTIES, FLAG_PROPERTY, formatProperties, PRIORITY_PROPERTY } from './properties.ts';

/** Bits of a message's `sysFlag`. */
export const SysFlag = { compressed: 0x1, prepared: 0x4, committed: 0x8, rolledBack: 0xc } as const;

/** What the gateway adds to a message. */
export interface GatewayFields {
  readonly commitLogOffset: bigint;
  /** From BrokerAddresses. */
  readonly storeHost: Buffer;
  /** They replace those of the message that have the same names. */
  readonly properties?: PropertyList;
}

const MAGIC = 0xdaa320a7;
/** All but the body, the topic and the properties. */
const FIXED_BYTES = 91;
/** Their length is a signed number of 16 bits. */
const MAX_PROPERTIES_BYTES = 32_767;
/** Tells the application how many properties did not fit. */
const OMITTED_PROPERTY = 'LEDGERMQ_OMITTED_PROPERTIES';
const IPV4_ADDRESS = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3}):(\d{1,5})$/;
const NO_HOST = Buffer.alloc(8);
const INT32 = /^-?\d{1,10}$/;

/**
 * Encodes a message as RocketMQ stores it and sends it to clients, whichever client it came from. A response has such
 * records back to back.
 * @throws LedgerError CORRUPT_BATCH unless the message is `decodable`
 */
export function encodeMessage(
  message: ReceivedMessage,
  { commitLogOffset, storeHost, properties = [] }: GatewayFields,
): Buffer {
  const { bodyView: body, queue } = message;
  const { [FLAG_PROPERTY]: flagText = '0', ...own } = userPropertiesOf(message);
  const isFlag = INT32.test(flagText) && (Number(flagText) | 0) === Number(flagText);
  const bornAddress = message.property(Property.bornHost) ?? '';
  const bornHost = hostBytesOf(bornAddress);
  const producerGroup = message.property(Property.producerGroup) ?? message.property(Property.delayedProducerGroup);
  const all = [...Object.entries(own), ...systemProperties(message)];
  if (!isFlag) all.push([FLAG_PROPERTY, flagText]);
  if (bornHost === null && bornAddress !== '') all.push([Property.bornHost, bornAddress]);
  if (producerGroup !== undefined) all.push([Property.producerGroup, producerGroup]);
  // Clients take the last of several values.
  const text = fittingText([...all, ...properties]);
  const textBytes = Buffer.byteLength(text);

  const record = Buffer.allocUnsafe(FIXED_BYTES + body.length + queue.topic.length + textBytes);
  let at = record.writeUInt32BE(record.length);
  at = record.writeUInt32BE(MAGIC, at);
  at = record.writeUInt32BE(crc32(body) & 0x7fff_ffff, at);
  at = record.writeInt32BE(queue.queueId, at);
  at = record.writeInt32BE(isFlag ? Number(flagText) : 0, at);
  at = record.writeBigInt64BE(BigInt(Math.max(0, message.offset)), at);
  at = record.writeBigInt64BE(commitLogOffset, at);
  at = record.writeInt32BE(producerGroup === undefined || message.offset < 0 ? 0 : SysFlag.committed, at);
  at = record.writeBigInt64BE(BigInt(message.bornTimeMs), at);
  at += (bornHost ?? NO_HOST).copy(record, at);
  at = record.writeBigInt64BE(BigInt(message.storeTimeMs), at);
  at += storeHost.copy(record, at);
  at = record.writeInt32BE(message.reconsumeTimes, at);
  // The offset of the half message, which no client uses.
  at = record.writeBigInt64BE(0n, at);
  at = record.writeInt32BE(body.length, at);
  record.set(body, at);
  at = record.writeUInt8(queue.topic.length, at + body.length);
  at += record.write(queue.topic, at, 'latin1');
  record.write(text, record.writeInt16BE(textBytes, at));
  return record;
}

function systemProperties(message: ReceivedMessage): (readonly [string, string])[] {
  const { tag, keys, orderingKey, deliverAtMs, delayLevel, priority } = message;
  const messageId = messageIdOf(message);
  const list: (readonly [string, string])[] = [
    [Property.uniqueKey, messageId],
    ['TRACE_ON', 'false'],
  ];
  if (tag !== undefined) list.push([Property.tags, tag]);
  if (keys.length > 0) list.push([Property.keys, keys.join(' ')]);
  if (orderingKey !== undefined && !hasSeparator(orderingKey)) list.push([Property.shardingKey, orderingKey]);
  if (deliverAtMs !== undefined) list.push([Property.timerDeliverMs, String(deliverAtMs)]);
  if (delayLevel !== undefined) list.push([Property.delayLevel, String(delayLevel)]);
  if (priority !== undefined) list.push([PRIORITY_PROPERTY, String(priority)]);
  for (const name of CARRIED_PROPERTIES) {
    const value = message.property(name);
    if (value !== undefined) list.push([name, value]);
  }
  // Delayed and committed messages have an origin too, in their own topic.
  if (message.topic === message.queue.topic) return list;
  // The client shows a retry with this topic in place of the one that it was read from.
  list.push([Property.retryTopic, message.topic], [Property.originMessageId, messageId]);
  if (isDlqTopic(message.queue.topic))
    list.push([Property.dlqOriginTopic, message.topic], [Property.dlqOriginMessageId, messageId]);
  return list;
}

/**
 * A message may fill the limit by itself. Then some of its properties give way, since a longer text would break the
 * whole response.
 */
function fittingText(properties: PropertyList): string {
  const text = formatProperties(properties);
  if (text.length * 3 <= MAX_PROPERTIES_BYTES || Buffer.byteLength(text) <= MAX_PROPERTIES_BYTES) return text;
  const sized = properties.map((property) => ({
    property,
    sizeBytes: Buffer.byteLength(formatProperties([property])),
  }));
  // Those of the gateway are at the end, and get their space first.
  let freeBytes = MAX_PROPERTIES_BYTES - formatProperties([[OMITTED_PROPERTY, String(properties.length)]]).length;
  const kept: (readonly [string, string])[] = [];
  for (const { property, sizeBytes } of sized.reverse()) {
    if (sizeBytes > freeBytes) continue;
    freeBytes -= sizeBytes;
    kept.push(property);
  }
  return formatProperties([...kept.reverse(), [OMITTED_PROPERTY, String(properties.length - kept.length)]]);
}

/**
 * `host:port` as 8 bytes.
 * @returns null unless the host is an IPv4 address: the client for Go reads no other in a message id
 */
export function hostBytesOf(address: string): Buffer | null {
  const parts = IPV4_ADDRESS.exec(address);
  if (parts === null) return null;
  const bytes = Buffer.allocUnsafe(8);
  for (let i = 0; i < 4; i++) bytes[i] = Number(parts[i + 1]);
  bytes.writeUInt32BE(Number(parts[5]), 4);
  return bytes;
}
