import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import type { Message } from '../../../client/types.ts';
import { checkGroupName } from '../../../protocol/names.ts';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import { isReservedProperty, Property } from '../../../protocol/properties.ts';
import { decompressed } from '../decompress.ts';
import { priorityIn } from '../job-fields.ts';
import { fieldsOfUserProperties, type OutgoingMessage } from '../message-fields.ts';
import { RemotingError, ResponseCode } from './codes.ts';
import { CARRIED_PROPERTIES, FLAG_PROPERTY, PLACE_PROPERTY, PRIORITY_PROPERTY, parseProperties } from './properties.ts';
import type { RemotingRequest, Send } from './request.ts';
import { SysFlag } from './stored-message.ts';

/** The names of the fields of a send. Most clients use the short ones. */
export const LONG_NAMES = {
  producerGroup: 'producerGroup',
  topic: 'topic',
  queueId: 'queueId',
  sysFlag: 'sysFlag',
  bornTimestamp: 'bornTimestamp',
  flag: 'flag',
  properties: 'properties',
  reconsumeTimes: 'reconsumeTimes',
  maxReconsumeTimes: 'maxReconsumeTimes',
  batch: 'batch',
};
export type SendNames = typeof LONG_NAMES;
export const SHORT_NAMES: SendNames = {
  producerGroup: 'a',
  topic: 'b',
  queueId: 'e',
  sysFlag: 'f',
  bornTimestamp: 'g',
  flag: 'h',
  properties: 'i',
  reconsumeTimes: 'j',
  maxReconsumeTimes: 'l',
  batch: 'm',
};

/** The parts of a message that differ within a batch. */
export type Content = Pick<Send, 'body' | 'flag' | 'properties'>;

/** A batch is converted in one step. */
const MAX_BATCH_MESSAGES = 16_384;
/** Size, magic number, checksum, flag and length of the body. */
const BATCH_HEAD_BYTES = 20;
/** By bits 8 to 10 of `sysFlag`. */
const CODECS = ['zlib', undefined, 'zstd', 'zlib'] as const;
const WHOLE = /^-?\d{1,16}$/;

export const illegal = (text: string): RemotingError => new RemotingError(ResponseCode.MESSAGE_ILLEGAL, text);

/** @throws RemotingError */
export function sendOf({ fields, body }: RemotingRequest, names: SendNames): Send {
  return {
    producerGroup: fields.text(names.producerGroup, ''),
    topic: fields.text(names.topic),
    queueId: fields.integer(names.queueId, -1),
    sysFlag: fields.integer(names.sysFlag, 0),
    bornTimeMs: fields.integer(names.bornTimestamp, 0),
    flag: fields.integer(names.flag, 0),
    properties: parseProperties(fields.text(names.properties, '')),
    reconsumeTimes: fields.integer(names.reconsumeTimes, 0),
    maxReconsumeTimes: fields.has(names.maxReconsumeTimes) ? fields.integer(names.maxReconsumeTimes) : undefined,
    isBatch: fields.boolean(names.batch, false),
    body,
  };
}

/** @returns a promise only if the body is compressed @throws RemotingError, LedgerError */
export function plainBodyOf({ body, sysFlag }: Send, maxBytes: number): Buffer | Promise<Buffer> {
  // The broker would refuse the whole batch, which has messages of other clients too.
  if (body.length > maxBytes)
    throw illegal(`the body has ${body.length} bytes; the limit is ${maxBytes} (the broker's setting maxMessageBytes)`);
  if ((sysFlag & SysFlag.compressed) === 0) return body;
  const codec = CODECS[(sysFlag >> 8) & 0x7];
  if (codec === undefined)
    throw illegal(
      "the body is compressed with LZ4 or an unknown method: set the client's compressType to ZLIB or ZSTD",
    );
  return decompressed(body, codec, maxBytes);
}

/**
 * Splits the body of a batch: (size i32, 8 unused bytes, flag i32, length i32, body, length i16, properties)…
 * @throws RemotingError
 */
export function splitBatch(bytes: Buffer): Content[] {
  const contents: Content[] = [];
  const damaged = (): RemotingError =>
    illegal(`message ${contents.length + 1} of the batch is cut off or has a wrong length`);
  let at = 0;
  do {
    if (contents.length === MAX_BATCH_MESSAGES)
      throw illegal(`a batch may have at most ${MAX_BATCH_MESSAGES} messages: split it`);
    const bodyAt = at + BATCH_HEAD_BYTES;
    if (bodyAt > bytes.length) throw damaged();
    const bodyEnd = bodyAt + bytes.readUInt32BE(bodyAt - 4);
    if (bodyEnd + 2 > bytes.length) throw damaged();
    at = bodyEnd + 2 + bytes.readUInt16BE(bodyEnd);
    if (at > bytes.length) throw damaged();
    const properties = parseProperties(bytes.toString('utf8', bodyEnd + 2, at));
    contents.push({ flag: bytes.readInt32BE(bodyAt - 8), body: bytes.subarray(bodyAt, bodyEnd), properties });
  } while (at < bytes.length);
  return contents;
}

/** The producer group of a half message; null for other messages. @throws LedgerError BAD_NAME */
export function halfGroupOf(send: Send, { properties }: Content = send): string | null {
  if (properties.get(Property.halfMessage) !== 'true') return null;
  const group = properties.get(Property.producerGroup) ?? send.producerGroup;
  checkGroupName(group);
  return group;
}

/**
 * Converts a message. Reserved properties that describe an earlier delivery are dropped: applications often send on
 * what they received.
 * @param queue chosen by the client. A priority or a deduplication key overrides it, since each of them has a queue of
 * its own
 * @throws RemotingError, LedgerError
 */
export function outgoing(
  send: Send,
  content: Content,
  route: Pick<TopicRoute, 'priorities'>,
  queue: MessageQueue,
  request: RemotingRequest,
): OutgoingMessage {
  const { body, flag, properties: given } = content;
  const own: [string, string][] = [];
  const reserved: [string, string][] = [[Property.bornHost, request.connection.remoteAddress]];
  for (const property of given) {
    const [name] = property;
    if (name === PLACE_PROPERTY) continue;
    if (!isReservedProperty(name)) own.push(property);
    // The key index has the unique key only if it is the first property.
    else if (name === Property.uniqueKey) reserved.unshift(property);
    else if (CARRIED_PROPERTIES.includes(name)) reserved.push(property);
  }
  if (flag !== 0) own.push([FLAG_PROPERTY, String(flag)]);
  const halfGroup = halfGroupOf(send, content);
  if (halfGroup !== null) {
    reserved.push([Property.producerGroup, halfGroup]);
    const immunitySeconds = wholeOf(given, Property.checkImmunitySeconds) ?? -1;
    if (immunitySeconds >= 0) reserved.push([Property.checkImmunitySeconds, String(immunitySeconds)]);
  }
  const tag = given.get(Property.tags);
  const keys = given.get(Property.keys);
  const orderingKey = given.get(Property.shardingKey);
  const userFields = fieldsOfUserProperties(Object.fromEntries(own));
  const message: Message = {
    topic: send.topic,
    body,
    ...(route.priorities === undefined && userFields.dedupKey === undefined && { queue }),
    ...(tag !== undefined && { tag }),
    ...(keys !== undefined && { keys: keys.split(' ').filter((key) => key !== '') }),
    ...(orderingKey !== undefined && { orderingKey }),
    ...delayOf(given),
    ...priorityIn(route, wholeOf(given, PRIORITY_PROPERTY)),
    ...userFields,
  };
  const bornTimeMs = send.bornTimeMs > 0 ? send.bornTimeMs : request.cluster.core.io.clock.wallMs();
  return { message, properties: reserved, bornTimeMs, isHalf: halfGroup !== null };
}

/** Of several delays, the same one counts as in RocketMQ. */
function delayOf(
  properties: ReadonlyMap<string, string>,
): Pick<Message, 'delayTimeLevel' | 'delayMs' | 'deliverAt'> | undefined {
  const delayTimeLevel = wholeOf(properties, Property.delayLevel) ?? 0;
  if (delayTimeLevel > 0) return { delayTimeLevel };
  const seconds = wholeOf(properties, 'TIMER_DELAY_SEC');
  const delayMs = seconds === undefined ? wholeOf(properties, Property.timerDelayMs) : seconds * 1_000;
  if (delayMs !== undefined) return { delayMs: Math.max(0, delayMs) };
  const deliverAt = wholeOf(properties, Property.timerDeliverMs);
  return deliverAt === undefined ? undefined : { deliverAt: Math.max(0, deliverAt) };
}

function wholeOf(properties: ReadonlyMap<string, string>, name: string): number | undefined {
  const text = properties.get(name);
  if (text === undefined) return undefined;
  if (!WHOLE.test(text))
    throw illegal(`the property ${name} must be an integer, not ${JSON.stringify(text.slice(0, 64))}`);
  return Number(text);
}
