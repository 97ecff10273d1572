/** A message is stored as it was at its call. These copies are for calls that wait before a core accepts them. */
import { isUint8Array } from 'node:util/types';
import { asLedgerError, LedgerError } from '../../protocol/errors.ts';
import { type Field, list } from '../options/field.ts';
import { isPlain } from '../options/shape.ts';
import type { AnyMessage, Message } from '../types.ts';
import type { BulkItem } from './bulks/bulk.ts';
import { MESSAGE, withoutObject } from './message-checks.ts';

/** In characters. Bodies that share one large object take far more memory as JSON than the caller has used. */
const MAX_BULK_JSON = 2 ** 30;

/** Encodes and copies a message. @throws as producer.send() */
export function copyOf(given: AnyMessage): Message {
  const message = withoutObject(given);
  if (typeof message !== 'object' || message === null) return message;
  return withBody(message, isUint8Array(message.body) ? Buffer.from(message.body) : message.body);
}

/** Copies all but the body. Values of a wrong kind stay as they are, and the producer refuses them. */
export function withBody<Item extends { readonly body: unknown }>(message: Item, body: Item['body']): Item {
  const copy: { -readonly [Name in keyof Message | 'after']?: unknown } = { ...message, body };
  // A class may have getters for the fields.
  if (!isPlain(message)) {
    for (const name of Object.keys(MESSAGE.fields) as (keyof Message)[]) copy[name] ??= Reflect.get(message, name);
  }

  const { keys, after, properties, queue, deliverAt, expiresAt } = copy;
  if (Array.isArray(keys)) copy.keys = [...keys];
  if (Array.isArray(after)) copy.after = [...after];
  if (isPlainObject(properties)) copy.properties = { ...properties };
  if (isPlainObject(queue)) copy.queue = { ...queue };
  if (deliverAt instanceof Date) copy.deliverAt = new Date(deliverAt);
  if (expiresAt instanceof Date) copy.expiresAt = new Date(expiresAt);
  return copy as Item;
}

/**
 * Reads the argument of sendMany() or addMany(). Each item is encoded and copied before the next is read, because a
 * generator may refill one buffer or object.
 * @param encode throws if the item is invalid, which does not stop the others
 * @throws LedgerError BAD_REQUEST, MESSAGE_TOO_LARGE
 */
export function copiesOf<Item extends { readonly body: unknown }>(
  items: unknown,
  name: string,
  item: Field<Item>,
  encode: (item: Item) => Message,
): readonly BulkItem[] {
  // One attachment for many messages is copied once.
  const copies = new Map<Uint8Array, Buffer>();
  const copyBytes = (bytes: Uint8Array): Buffer => {
    const known = copies.get(bytes);
    const copy = known?.equals(bytes) ? known : Buffer.from(bytes);
    copies.set(bytes, copy);
    return copy;
  };

  let jsonLength = 0;
  const encoded = (given: Item): BulkItem => {
    try {
      const message = encode(withBody(given, isUint8Array(given.body) ? copyBytes(given.body) : given.body));
      if (typeof message.body === 'string' && message.body !== given.body) jsonLength += message.body.length;
      return message;
    } catch (error) {
      return asLedgerError(error);
    }
  };

  const read = (value: unknown, itemName: string): BulkItem => {
    const message = encoded(item.read(value, itemName));
    if (jsonLength <= MAX_BULK_JSON) return message;
    const cause = `the bodies up to ${itemName} have more than 1 GiB of JSON, so nothing is sent`;
    throw new LedgerError('MESSAGE_TOO_LARGE', `${cause}: divide the ${name} among several calls`);
  };
  return list({ allowed: item.allowed, read }, `${name}, each ${item.allowed}`).read(items, name);
}

const isPlainObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && isPlain(value);
