import { isUint8Array } from 'node:util/types';
import { ownCopy } from '../../base/bytes.ts';
import { ERRORS, LedgerError } from '../../protocol/errors.ts';
import { checkSendTopicName, isDlqTopic, isRetryTopic, topicNotFound } from '../../protocol/names.ts';
import { Op } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import { isReservedProperty, Property, type PropertyList } from '../../protocol/properties.ts';
import { DEFAULT_BATCH_LIMITS } from '../../protocol/record-batch.ts';
import { checkMessage } from '../../protocol/record-batch-encoder.ts';
import type { ClientCore } from '../client-core.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { asGiven, flag, refused, text } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { bytesOf, checkFields, propertyList, withoutObject } from '../producing/message-checks.ts';
import { withProgressFrom } from '../results/replayed-progress.ts';
import type { JsonMessage } from '../types.ts';
import { COPY_TIMEOUT_MS, type CopySender, type CopyTarget, queueNameOf } from './copy-sender.ts';
import type { DeadLetter } from './dead-letter.ts';
import { KeyQueues, keyQueueIn } from './dead-letter-queue.ts';
import { type LetterCopy, type PageEnds, storeCopies } from './letter-copies.ts';

const NAMED_QUEUE_REFUSALS: ReadonlySet<string> = new Set(['QUEUES_CLOSED', 'QUEUE_NOT_FOUND']);
const NO_OFFSET = -1;
/** In its own topic, a job still has its outcome, its progress and its chosen queue, and waits again for its parts. */
const NOTE_PROPERTIES = [Property.keepResult, Property.stateOnly, Property.after, Property.ownQueue, Property.progress];

/**
 * Changes to a replayed message. Fields that are not given stay as they were. The copy keeps its id, born time and
 * ordering key, and does not expire. The properties ORIGIN_MESSAGE_ID, DLQ_ORIGIN_TOPIC and DLQ_ORIGIN_MESSAGE_ID name
 * its origin.
 */
export interface DeadLetterChanges {
  /** As in send(): an object is sent as JSON. With another body, a job starts without its progress. */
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

/** The copy of a dead letter, with its changes. */
export interface Replay extends LetterCopy {
  readonly topic: string;
  /** It gets the job's progress if it goes to another broker group. */
  message: ReplayMessage;
}

/** The queues that have refused a copy of this page, by queueNameOf(). */
type Refusals = Map<string, LedgerError>;

/**
 * @param ownGroupOnly holds unless the changes say otherwise
 * @throws LedgerError if the letter cannot be replayed with these changes
 */
export function replayOf(letter: DeadLetter, group: string, given: DeadLetterChanges, ownGroupOnly?: boolean): Replay {
  const changes = CHANGES.read(given);
  if (typeof letter?.origin !== 'object') throw refused('letter', 'a dead letter from list() or get()', letter);
  const topic = changes.topic ?? letter.origin.topic;
  if (topic === '') throw topicNotFound('(deleted since)');

  // The other groups of its own topic have had the message, and would do its work again.
  const isForOwnGroup = changes.ownGroupOnly ?? ownGroupOnly ?? topic === letter.origin.topic;
  const message = replayMessage(letter, topic, changes, isForOwnGroup ? group : null);
  checkTarget(topic);
  // The copy waits for its page, and the caller may reuse its bytes and its keys meanwhile.
  const body = isUint8Array(changes.body) ? ownCopy(message.body) : message.body;

  // Progress tells how far the job has come with its old body.
  const hasSameBody = letter.message.hasBody && Buffer.compare(body, letter.message.bodyView) === 0;
  const properties: PropertyList = hasSameBody
    ? message.properties
    : [...message.properties.filter(([name]) => name !== Property.progress), [Property.endsProgress, group]];
  return { letter, msgId: letter.msgId, topic, message: { ...message, body, keys: [...message.keys], properties } };
}

/** Sends a page of dead letters again, and marks them afterwards. */
export class Replayer {
  readonly #core: ClientCore;
  readonly #group: string;
  readonly #copies: CopySender;

  constructor(core: ClientCore, group: string, copies: CopySender) {
    this.#core = core;
    this.#group = group;
    this.#copies = copies;
  }

  /** @param replays at most MAX_SENT_BACK */
  replay(replays: readonly Replay[]): Promise<PageEnds<ReplayedLetter>> {
    return this.#copies.serially(async () => {
      const ends: PageEnds<ReplayedLetter> = new Map();
      const refusals: Refusals = new Map();
      await storeCopies(this.#core, this.#group, replays, ends, () => {
        const keyQueues = new KeyQueues(this.#core);
        return {
          targetOf: async (replay) => {
            const target = (await this.#queueOfKey(replay, keyQueues)) ?? (await this.#writableQueue(replay, refusals));
            if (target.brokerName !== replay.letter.brokerName) await this.#addProgress(replay);
            return target;
          },
          store: (queue, own) => this.#store(queue, own, ends, refusals),
        };
      });

      const stored = replays.map(({ letter }) => letter).filter((letter) => ends.get(letter)?.status === 'fulfilled');
      await Promise.all(
        Array.from(
          Map.groupBy(stored, ({ brokerName }) => brokerName),
          ([brokerName, letters]) =>
            this.#mark(brokerName, letters).catch((reason: unknown) => {
              for (const letter of letters) ends.set(letter, { status: 'rejected', reason });
            }),
        ),
      );
      return ends;
    });
  }

  async #addProgress(replay: Replay): Promise<void> {
    const { letter, msgId: id, topic, message } = replay;
    const isSettled = message.properties.some(([name]) => name === Property.endsProgress);
    if (isSettled || topic !== letter.origin.topic) return;

    const job = { brokerName: letter.brokerName, topic, group: this.#group, id };
    const properties = await withProgressFrom(this.#core, job, message.properties, COPY_TIMEOUT_MS);
    replay.message = { ...message, properties };
  }

  async #mark(brokerName: string, letters: readonly DeadLetter[]): Promise<void> {
    const offsets = letters.map(({ offset }) => offset);
    const request = { group: this.#group, offsets };
    const { errors } = (await this.#core.askLeader(brokerName, Op.deadLetterMark, request, COPY_TIMEOUT_MS)).body;

    // No error, because the caller would send the message once more.
    const offset = offsets[errors.indexOf(ERRORS.TOO_MANY.number)];
    if (offset === undefined) return;
    const cause = `dead letter ${brokerName}:${offset} was replayed, but still shows as dead: its broker group cannot mark more`;
    this.#core.warnings.warn('replay marks', () => `${cause}. \`ledgermq dlq purge ${this.#group}\` makes room`);
  }

  /** @returns null if no ordering key decides about the queue */
  #queueOfKey({ letter, topic, message }: Replay, keyQueues: KeyQueues): Promise<CopyTarget | null> | null {
    if (message.shardingKey === undefined) return null;
    return topic === letter.origin.topic ? keyQueues.of(letter) : keyQueueIn(this.#core, topic, message.shardingKey);
  }

  /** The original queue if it is writable; otherwise another queue, of the same priority. */
  async #writableQueue({ letter, topic }: Replay, refusals: Refusals): Promise<MessageQueue> {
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

    let refusal: LedgerError | undefined;
    for (let i = 0; i < queues.length; i++) {
      const queue = queues[(Math.max(first, 0) + i) % queues.length] as MessageQueue;
      refusal = refusals.get(queueNameOf(queue));
      if (refusal === undefined) return queue;
    }
    throw refusal ?? new LedgerError('NO_PERMISSION', `${topic} has no writable queue (perm)`);
  }

  async #store(queue: MessageQueue, left: Replay[], ends: PageEnds<ReplayedLetter>, refusals: Refusals): Promise<void> {
    // A user who has read a dead letter may read its own topic.
    const send = left.some(({ letter }) => letter.origin.topic === queue.topic) ? 'sendMany' : 'send';
    try {
      while (left.length > 0) {
        const results = await this.#copies[send](Op.send, queue, left);
        for (const [at, { letter, msgId }] of left.splice(0, results.length).entries()) {
          // Nothing drops such a copy, so one that the search has missed is deleted already.
          const offset = results[at]?.baseOffset ?? NO_OFFSET;
          ends.set(letter, { status: 'fulfilled', value: { msgId, ...queue, offset } });
        }
      }
    } catch (error) {
      const mayGoElsewhere = left[0]?.routeVersion === undefined;
      if (!mayGoElsewhere || !(error instanceof LedgerError) || !NAMED_QUEUE_REFUSALS.has(error.code)) throw error;
      refusals.set(queueNameOf(queue), error);
    }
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
      ...(unreadable || topic !== message.topic ? [] : propertiesOf(message, NOTE_PROPERTIES)),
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

/** Those of the named properties that the message has. */
export function propertiesOf(message: DeadLetter['message'], names: readonly string[]): PropertyList {
  const found: [string, string][] = [];
  for (const name of names) {
    const value = message.property(name);
    if (value !== undefined) found.push([name, value]);
  }
  return found;
}
