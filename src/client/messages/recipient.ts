import { isUint8Array } from 'node:util/types';
import { MAX_REASON } from '../../protocol/operations/retries.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import { inFreshScopes } from '../callbacks/async-context.ts';
import { guarded } from '../callbacks/notify.ts';
import { thrownText } from '../callbacks/thrown.ts';
import type { ClientCore } from '../client-core.ts';
import { parseReplyAddress, replyTopicOf } from '../replies/reply-address.ts';
import { checkedJsonOf, InvalidBodyError, jsonOf } from '../typed/json-body.ts';
import type { TypedTopic } from '../typed/typed-topic.ts';
import type { ErrorListener } from '../types.ts';
import type { MessageRecipient, ReceivedMessage } from './message.ts';

/** The typed topics of a consumer by name; null: it was given names only. */
export type TypedTopics = ReadonlyMap<string, TypedTopic> | null;

/** Gives the messages of one consumer their `data`, and sends their replies. */
export class Recipient implements MessageRecipient {
  readonly #core: ClientCore;
  readonly #topics: TypedTopics;
  readonly #onError: (error: unknown) => void;
  /** A schema is code of the application. */
  readonly #parse = inFreshScopes((topic: TypedTopic, message: ReceivedMessage) => topic.parse(message));

  /** @param onError gets the errors of failure reports that cannot be sent */
  constructor(core: ClientCore, topics: TypedTopics = null, onError: (error: unknown) => void = () => undefined) {
    this.#core = core;
    this.#topics = topics;
    this.#onError = onError;
  }

  dataOf(message: ReceivedMessage): unknown {
    if (this.#topics === null) return message.json();
    const topic = this.#topics.get(message.topic);
    if (topic !== undefined) return this.#parse(topic, message);
    // The group's retries may come from a topic that it consumed earlier. The handler's type promises checked data.
    throw new InvalidBodyError(`the body from ${message.topic}`, [
      { message: 'this consumer has no schema for the topic' },
    ]);
  }

  replySchemaOf(topic: string): TypedTopic['replySchema'] {
    return this.#topics?.get(topic)?.replySchema;
  }

  async reply(request: ReceivedMessage, body: unknown): Promise<boolean> {
    const schema = this.replySchemaOf(request.topic);
    const encoded =
      schema === undefined ? plainBodyOf(body) : checkedJsonOf(schema, body, `the reply to ${request.topic}`);
    return this.#send(request, encoded, []);
  }

  giveUp(request: ReceivedMessage, reason: unknown): void {
    if (!request.isRequest) return;
    const text =
      reason === undefined || reason === null ? 'no reason was given' : thrownText(reason).slice(0, MAX_REASON);
    this.#send(request, text, [[Property.replyFailed, 'true']]).catch(this.#onError);
  }

  /** Wraps the consumer's onError, so that a requester learns of the last failed attempt. */
  reporting(onError: ErrorListener): ErrorListener {
    return (...report) => {
      const [error, failed] = report;
      if (failed?.isLastAttempt) {
        // In a batch, messages with fewer attempts than the first one may come again.
        for (const message of failed.messages)
          if (message.reconsumeTimes >= failed.message.reconsumeTimes) this.giveUp(message, error);
      }
      onError(...report);
    };
  }

  async #send(request: ReceivedMessage, body: string | Uint8Array, properties: PropertyList): Promise<boolean> {
    const address = parseReplyAddress(request.property(Property.replyTo));
    if (address === null) return false;
    const { tag, number, brokerName, queueId } = address;
    const topic = replyTopicOf(request.topic);
    await this.#core.sendReply({ topic, body, tag, queue: { topic, brokerName, queueId } }, [
      [Property.replyNumber, number],
      ...properties,
    ]);
    return true;
  }
}

/**
 * Like guarded(), for a consumer's onError. A listener that reads `failed.message.data` throws if the failure was an
 * invalid body. That is only logged, or one such message would end the process.
 */
export function guardedOnError({ io, warnings }: ClientCore, onError: ErrorListener): ErrorListener {
  return guarded(io.clock, (...report) => {
    try {
      onError(...report);
    } catch (error) {
      if (!(error instanceof InvalidBodyError) || error === report[0]) throw error;
      warnings.of('onError has read the data of an invalid message')(error);
    }
  });
}

function plainBodyOf(body: unknown): string | Uint8Array {
  if (body === undefined) return '';
  return typeof body === 'string' || isUint8Array(body) ? body : jsonOf(body);
}

/** For consumers of typed topics. @returns why the message must not reach the program; null if its `data` is valid */
export function bodyErrorOf(message: ReceivedMessage): Error | null {
  try {
    void message.data;
    return null;
  } catch (error) {
    return error as Error;
  }
}
