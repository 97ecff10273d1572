import { Property, type PropertyList } from '../../../protocol/properties.ts';

/** Holds RocketMQ's `flag` of a message, an integer for the application, unless it is 0. */
export const FLAG_PROPERTY = '__FLAG';

/**
 * Each delivered message has its place in this property. When a send-back fails, and when an orderly consumer gives up,
 * the client sends a copy with all properties to its topic of retries, at any broker group. The copy has no other trace
 * of where the message is.
 */
export const PLACE_PROPERTY = '__LEDGERMQ_AT';

/** RocketMQ's clients from 5.4 on set it with setPriority(). */
export const PRIORITY_PROPERTY = '_SYS_MSG_PRIORITY_';

/**
 * Reserved properties that applications set. They travel with the message; all others belong to one delivery, or become
 * fields.
 */
export const CARRIED_PROPERTIES: readonly string[] = [
  Property.traceContext,
  ...['BUYER_ID', 'CORRELATION_ID', 'INSTANCE_ID', 'MSG_TYPE', 'REPLY_TO_CLIENT', 'TTL'],
];

const AFTER_NAME = '\u0001';
const AFTER_VALUE = '\u0002';

/**
 * Reads the text in which the protocol has the properties of a message. As in RocketMQ, one without a name or value
 * does not count.
 */
export function parseProperties(text: string): Map<string, string> {
  const properties = new Map<string, string>();
  for (const pair of text.split(AFTER_VALUE)) {
    const at = pair.indexOf(AFTER_NAME);
    if (at > 0 && at < pair.length - 1) properties.set(pair.slice(0, at), pair.slice(at + 1));
  }
  return properties;
}

export function formatProperties(properties: PropertyList): string {
  let text = '';
  for (const [name, value] of properties) text += name + AFTER_NAME + value + AFTER_VALUE;
  return text;
}
