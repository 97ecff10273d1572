/** The fields of a message that both protocols of RocketMQ have in the same form. */

import type { ReceivedMessage } from '../../client/messages/message.ts';
import type { Message } from '../../client/types.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import { dedupOf } from './dedup-fields.ts';
import { ttlOf } from './job-fields.ts';

/** A message that a RocketMQ client sends, as the cluster stores it. */
export interface OutgoingMessage {
  readonly message: Message;
  /** Reserved properties: what the cluster's own messages do not have. */
  readonly properties: PropertyList;
  readonly bornTimeMs: number;
  readonly isHalf: boolean;
  /** Its client waits for no answer. */
  readonly isOneWay?: boolean;
}

/** The fields of a message that come from the user properties of a RocketMQ client. */
export function fieldsOfUserProperties(properties: Readonly<Record<string, string>>): Partial<Message> {
  return { properties, ...ttlOf(properties), ...dedupOf(properties) };
}

/** The user properties that a RocketMQ client gets with a message. */
export function userPropertiesOf(message: ReceivedMessage): Readonly<Record<string, string>> {
  return message.properties;
}

/** The id that the sender knows: RocketMQ's clients choose it themselves. */
export function messageIdOf(message: ReceivedMessage): string {
  return message.property(Property.uniqueKey) ?? message.msgId;
}
