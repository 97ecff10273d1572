import { bool, list, map, oneOf, optional, text, u16, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** The first broker group of a sealed topic reopens the old placement if no other has come within this time. */
export const SEAL_MS = 5_000;

/**
 * `move` and `drain` take a job queue to another broker group. `order` is any other change that keeps the order of
 * keys.
 */
const sealPurpose = oneOf('order', 'move', 'drain');
export type SealPurpose = Value<typeof sealPurpose>;

/**
 * The broker group refuses keyed batches until it has the topic's next record. TOPIC_CONFLICT: it has another one than
 * that named, or is sealed for another purpose. `version` is that of the present record. The answer waits up to 1 s for
 * open transactions.
 */
export const topicSeal = operation(216, {
  needs: { topic: 'Update' },
  answeredBy: 'leader',
  isCreation: true,
  request: map({ topic: name, topicId: u53, version: u53, purpose: sealPurpose }),
  response: map({
    /** Producers that a seal does not stop: their batches name no route, or their transactions stay open. */
    unversioned: list(text),
  }),
});

/** The consumer group gets the messages behind all seals, whatever it has left before them. */
export const groupEndWait = operation(217, {
  needs: { group: 'Update' },
  answeredBy: 'leader',
  request: map({ group: name }),
  response: map({ topics: list(name) }),
});

/** Why a broker group holds messages of a topic back from a consumer group. */
export const handoverWait = map({
  topic: name,
  /** `seal`: until the older messages are finished. `loan`: while the limit is in use elsewhere. */
  kind: oneOf('seal', 'loan'),
  /** The broker groups for which it waits. */
  brokerNames: list(name),
  /** Of a loan: an order, or limits for keys, let no newer job go first. */
  isInOrder: optional(bool),
  /** Of a seal: the queues here that still have older messages. */
  queueIds: optional(list(u16)),
});
export type HandoverWait = Value<typeof handoverWait>;
