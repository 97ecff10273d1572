import { ERRORS, LedgerError } from '../../protocol/errors.ts';
import { checkSendTopicName, isDlqTopic, isRetryTopic, topicNotFound } from '../../protocol/names.ts';
import type { SendResult } from '../../protocol/operations/send.ts';
import { Op } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import { isReservedProperty, Property, type PropertyList } from '../../protocol/properties.ts';
import { DEFAULT_BATCH_LIMITS } from '../../protocol/record-batch.ts';
import { checkMessage } from '../../protocol/record-batch-encoder.ts';
import type { ClientCore } from '../client-core.ts';
import type { MessageQueue } from '../message-queue.ts';
import { asGiven, flag, refused, text } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { bytesOf, checkFields, propertyList, withoutObject } from '../producing/message-checks.ts';
import type { JsonMessage } from '../types.ts';
import { COPY_TIMEOUT_MS, type CopySender, type CopyTarget } from './copy-sender.ts';
import type { DeadLetter } from './dead-letter.ts';
import { keyQueueIn, keyQueueOf, whileKeysMove } from './dead-letter-queue.ts';

const NAMED_QUEUE_REFUSALS: ReadonlySet<string> = new Set(['QUEUES_CLOSED', 'QUEUE_NOT_FOUND']);

/**
 * Changes to a replayed message. Fields that are not given stay as they were. The copy keeps its id, born time and
 * ordering key, and does not expire. The properties ORIGIN_MESSAGE_ID, DLQ_ORIGIN_TOPIC and DLQ_ORIGIN_MESSAGE_ID name
 * its origin.
 */
export interface DeadLetterChanges {
  /** As in send(): an object is sent as JSON. */
  readonly body?: Uint8Array | string | object;
  /** Replaces all properties. */
  readonly properties?: Readonly<Record<string, string>>;
  readonly tag?: string;
  readonly keys?: readonly string[];
  /** Sends to this topic instead of the original one. */
  readonly topic?: string;
  /**
   * true: only the group of the dead letter gets the message, and readers without a group. false: all groups of the
   * topic get it. Default: true in its own topic, and false in another one.
   */
  readonly ownGroupOnly?: boolean;
}

/** replayMessage() checks the parts of the message as send() does. */
const CHANGES = new Shape<DeadLetterChanges>('the changes of a replay', {
  body: { allowed: 'a string, a Uint8Array, or an object that is sent as JSON', read: (body) => body },
  properties: asGiven('an object of strings'),
  tag: text,
  keys: asGiven('a list of strings'),
  topic: text,
  ownGroupOnly: flag,
});

/** The place where the replayed message was stored. It has the same message id as the dead letter. */
export interface ReplayedLetter extends MessageQueue {
  readonly msgId: string;
  readonly offset: number;
}

export interface ReplayMessage {
  readonly body: Uint8Array;
  readonly bornTimeMs: number;
  readonly tag: string | undefined;
  readonly keys: readonly string[];
  readonly shardingKey: string | undefined;
  readonly properties: readonly (readonly [string, string])[];
}

/** Sends dead letters again, one after the other, and marks each afterwards. */
export class Replayer {
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #copies: CopySender;

  constructor(core: ClientCore, group: string, copies: CopySender) {
    this.#core = core;
    this.#group = group;
    this.#copies = copies;
  }

  /** @param ownGroupOnly holds unless the changes say otherwise */
  replay(letter: DeadLetter, changes: DeadLetterChanges, ownGroupOnly?: boolean): Promise<ReplayedLetter> {
    return this.#copies.serially(() => this.#replay(letter, CHANGES.read(changes), ownGroupOnly));
  }

  async #replay(letter: DeadLetter, changes: DeadLetterChanges, ownGroupOnly?: boolean): Promise<ReplayedLetter> {
    if (typeof letter?.origin !== 'object') throw refused('letter', 'a dead letter from list() or get()', letter);
    const topic = changes.topic ?? letter.origin.topic;
    if (topic === '') throw topicNotFound('(deleted since)');

    // The other groups of its own topic have had the message, and would do its work again.
    const isForOwnGroup = changes.ownGroupOnly ?? ownGroupOnly ?? topic === letter.origin.topic;
    const onlyGroup = isForOwnGroup ? this.#group : null;
    const message = replayMessage(letter, topic, changes, onlyGroup);
    checkTarget(topic);
    const stored = (await this.#sendToKey(letter, topic, message)) ?? (await this.#send(letter, topic, message));
    const { brokerName, offset } = letter;
    const { body } = await this.#core.askLeader(
      brokerName,
      Op.deadLetterMark,
      { group: this.#group, offsets: [offset] },
      COPY_TIMEOUT_MS,
    );
    // No error, because the caller would send the message once more.
    if (body.errors[0] === ERRORS.TOO_MANY.number) {
      const cause = `dead letter ${brokerName}:${offset} was replayed, but still shows as dead: its broker group cannot mark more`;
      this.#core.warnings.warn('replay marks', () => `${cause}. \`ledgermq dlq purge ${this.#group}\` makes room`);
    }
    return stored;
  }

  /** @returns null if no ordering key decides about the queue */
  async #sendToKey(letter: DeadLetter, topic: string, message: ReplayMessage): Promise<ReplayedLetter | null> {
    const { shardingKey } = message;
    if (shardingKey === undefined) return null;

    return whileKeysMove(this.#core, async () => {
      const isOwnTopic = topic === letter.origin.topic;
      const queue = await (isOwnTopic ? keyQueueOf(this.#core, letter) : keyQueueIn(this.#core, topic, shardingKey));
      return queue === null ? null : this.#store(letter, queue, message);
    });
  }

  async #store({ msgId }: DeadLetter, target: CopyTarget, message: ReplayMessage): Promise<ReplayedLetter> {
    const { topic, brokerName, queueId } = target;
    const [result] = await this.#copies.send(Op.send, target, [{ msgId, message }]);
    return { msgId, topic, brokerName, queueId, offset: (result as SendResult).baseOffset };
  }

  /** Sends to the original queue if it is writable; otherwise to another queue, of the same priority. */
  async #send(letter: DeadLetter, topic: string, message: ReplayMessage): Promise<ReplayedLetter> {
    const { placement, perm, priorities } = (await this.#core.router.find(topic, COPY_TIMEOUT_MS)).route;
    const priority = topic === letter.origin.topic ? letter.origin.queueId : (letter.message.priority ?? 0);
    const queues = placement
      .filter((place) => ((place.perm ?? perm) & Perm.write) !== 0)
      .flatMap(({ brokerName, queues: count }) =>
        Array.from({ length: count }, (_, queueId) => ({ topic, brokerName, queueId })),
      )
      .filter(({ queueId }) => priorities === undefined || queueId === Math.min(priority, priorities - 1));
    const first = queues.findIndex(
      ({ brokerName, queueId }) => brokerName === letter.origin.brokerName && queueId === letter.origin.queueId,
    );
    let failure = new LedgerError('NO_PERMISSION', `${topic} has no writable queue (perm)`);
    for (let i = 0; i < queues.length; i++) {
      const queue = queues[(Math.max(first, 0) + i) % queues.length] as MessageQueue;
      try {
        return await this.#store(letter, queue, message);
      } catch (error) {
        if (!(error instanceof LedgerError) || !NAMED_QUEUE_REFUSALS.has(error.code)) throw error;
        failure = error;
      }
    }
    throw failure;
  }
}

/** The brokers' own topics have no route, so they would seem to be missing. @throws LedgerError BAD_NAME */
function checkTarget(topic: string): void {
  checkSendTopicName(topic);
  if (isRetryTopic(topic) || isDlqTopic(topic))
    throw new LedgerError(
      'BAD_NAME',
      `${topic} is written by the brokers alone; replay to a topic that the consumer group reads`,
    );
}

/**
 * @param reserved further reserved properties
 * @throws LedgerError CORRUPT_BATCH, BAD_REQUEST, BAD_NAME, MESSAGE_TOO_LARGE
 */
export function replayMessage(
  { message, msgId }: DeadLetter,
  topic: string,
  changes: DeadLetterChanges,
  onlyGroup: string | null,
  reserved: PropertyList = [],
): ReplayMessage {
  const unreadable = !message.hasSoundProperties;
  if (unreadable && changes.properties === undefined)
    throw new LedgerError('CORRUPT_BATCH', `cannot decode the properties of ${msgId}: replace them in the replay`);
  if (!message.hasBody && changes.body === undefined)
    throw new LedgerError('CORRUPT_BATCH', `cannot decompress the body of ${msgId}: replace it in the replay`);
  const properties = changes.properties ?? message.properties;
  const tag = changes.tag ?? (unreadable ? undefined : message.tag);
  const keys = changes.keys ?? (unreadable ? [] : message.keys);
  const uniqueKey = unreadable ? undefined : message.property(Property.uniqueKey);
  const charset = unreadable || (changes.body ?? null) !== null ? undefined : message.property(Property.charset);
  // Only the changes are checked like a message of send(): what the dead letter has was accepted before, perhaps from
  // another client.
  const given = withoutObject({
    topic,
    body: changes.body ?? message.bodyView,
    tag: changes.tag,
    keys: changes.keys ?? [],
  } as JsonMessage);
  checkFields(given);
  propertyList(changes.properties ?? {});
  const replayed: ReplayMessage = {
    body: bytesOf(given.body),
    bornTimeMs: message.bornTimeMs,
    tag,
    keys,
    shardingKey: unreadable ? undefined : message.orderingKey,
    properties: [
      // First, so that the message can be searched by it.
      ...(uniqueKey === undefined ? [] : [[Property.uniqueKey, uniqueKey] as const]),
      ...Object.entries(properties).filter(([name]) => !isReservedProperty(name)),
      ...(message.priority === undefined ? [] : [[Property.priority, String(message.priority)] as const]),
      ...(charset === undefined ? [] : [[Property.charset, charset] as const]),
      ...(onlyGroup === null ? [] : [[Property.onlyGroup, onlyGroup] as const]),
      ...(unreadable || topic !== message.topic ? [] : noteProperties(message)),
      ...reserved,
      [Property.originMessageId, msgId],
      [Property.dlqOriginTopic, message.topic],
      [Property.dlqOriginMessageId, msgId],
    ],
  };
  const fault = checkMessage(replayed, DEFAULT_BATCH_LIMITS);
  if (fault !== null) throw new LedgerError(fault, `replay of ${msgId}`);
  return replayed;
}

/** In its own topic, a job still has its outcome and its chosen queue, and waits again for the jobs before it. */
function noteProperties(message: DeadLetter['message']): PropertyList {
  return [Property.keepResult, Property.stateOnly, Property.after, Property.ownQueue].flatMap((name): PropertyList => {
    const value = message.property(name);
    return value === undefined ? [] : [[name, value]];
  });
}
