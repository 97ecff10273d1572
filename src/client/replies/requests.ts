import { asLedgerError, LedgerError } from '../../protocol/errors.ts';
import { checkSendTopicName } from '../../protocol/names.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import type { ClientCore } from '../client-core.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import { milliseconds, withMethods } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { refuseDedupKey } from '../producing/dedup.ts';
import { checkFields } from '../producing/message-checks.ts';
import { copyOf } from '../producing/message-copies.ts';
import { parseBody } from '../typed/json-body.ts';
import { isTypedTopic } from '../typed/typed-topic.ts';
import type { AnyMessage, Message } from '../types.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';
import { replyTopicOf } from './reply-address.ts';
import { ReplyInbox } from './reply-inbox.ts';

/** Maximum number of requests of one client that wait for their replies. */
export const MAX_WAITING_REQUESTS = 65_536;

/** Options of one request. */
export interface RequestOptions {
  /** How long to wait for the reply, from the call on. Default 30 s. Then the request expires. */
  readonly timeoutMs?: number;
  /** Ends the wait: the request rejects with the signal's reason. A worker may still process it. */
  readonly signal?: AbortSignal;
}

export const REQUEST_DEFAULTS = { timeoutMs: 30_000 } as const;
export const REQUEST_OPTIONS = new Shape<RequestOptions>(
  'request options',
  {
    timeoutMs: milliseconds(1),
    signal: withMethods<AbortSignal>('an AbortSignal', 'throwIfAborted', 'addEventListener'),
  },
  { known: { timeout: 'timeoutMs' } },
);

const NO_DELAY = 'its sender waits for the reply from the call on';
const NO_EXPIRY = 'it expires with the option timeoutMs';
/** Fields of a message that a request cannot have, each with the reason. */
const EXCLUDED = {
  delayMs: NO_DELAY,
  deliverAt: NO_DELAY,
  delayTimeLevel: NO_DELAY,
  ttlMs: NO_EXPIRY,
  expiresAt: NO_EXPIRY,
} as const;

/** A message without the fields that a request cannot have. */
export type AsRequest<M> = M & { readonly [Field in keyof typeof EXCLUDED]?: never };

/** Sends a message with reserved properties, by the producer that was asked. */
export type SendRequest = (message: Message, properties: PropertyList) => Promise<unknown>;

/** How far a request has come. */
type Stage = 'unsent' | 'sent' | 'stored';

interface Request {
  readonly message: Message;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly send: SendRequest;
}

/** The requests of a client that wait for replies. Each settles once, and then leaves nothing behind. */
export class Requests {
  readonly #core: ClientCore;
  /** The inbox for further requests, by reply topic. Earlier ones read on until their requests have settled. */
  readonly #inboxes = new Map<string, ReplyInbox>();
  /** Rejects each waiting request. */
  readonly #waiting = new Set<(error: unknown) => void>();
  #closed = false;

  constructor(core: ClientCore) {
    this.#core = core;
  }

  /** Number of waiting requests and current inboxes. */
  get size(): number {
    return this.#waiting.size + this.#inboxes.size;
  }

  async request(given: AnyMessage, options: RequestOptions, send: SendRequest): Promise<ReceivedMessage> {
    const { timeoutMs = REQUEST_DEFAULTS.timeoutMs, signal } = REQUEST_OPTIONS.read(options);
    const message = checkedRequest(given);
    refuseDedupKey(message, 'request');
    signal?.throwIfAborted();
    if (this.#closed) throw new LedgerError('CLOSED');
    if (this.#waiting.size >= MAX_WAITING_REQUESTS)
      throw new LedgerError(
        'BUSY',
        `${MAX_WAITING_REQUESTS} requests of this client wait for replies; send more when some have settled`,
      );
    const replySchema = isTypedTopic(given.topic) ? given.topic.replySchema : undefined;
    const reply = await this.#exchange({ message, timeoutMs, signal, send });
    if (reply.property(Property.replyFailed) !== undefined)
      throw new LedgerError(
        'REQUEST_FAILED',
        `a consumer of ${message.topic} has given the request up: ${reply.text()}`,
      );
    return replySchema === undefined
      ? reply
      : reply.withData(parseBody(replySchema, reply, `the reply to ${message.topic}`));
  }

  /** Rejects the waiting requests and further ones. The inboxes end with the client's connections. */
  close(): void {
    this.#closed = true;
    for (const fail of [...this.#waiting])
      fail(new LedgerError('CLOSED', 'the client was closed before the reply came'));
  }

  #exchange({ message, timeoutMs, signal, send }: Request): Promise<ReceivedMessage> {
    const inbox = this.#inboxFor(replyTopicOf(message.topic));
    const { promise, resolve, reject } = Promise.withResolvers<ReceivedMessage>();
    const { clock } = this.#core.io;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    let stage: Stage = 'unsent';
    const fail = (error: unknown): void => {
      end();
      reject(error);
    };
    const abort = (): void => fail(signal?.reason);
    const end = (): void => {
      remove();
      timer.clear();
      signal?.removeEventListener('abort', abort);
      this.#waiting.delete(fail);
    };
    const timer = new DeadlineTimer(clock, timeoutMs, () => fail(timedOut(message.topic, timeoutMs, stage)));
    signal?.addEventListener('abort', abort);
    this.#waiting.add(fail);
    const remove = inbox.add({
      send: (address) => {
        stage = 'sent';
        const ttlMs = Math.max(1, Math.ceil(deadlineAt - clock.monotonicMs()));
        send({ ...message, ttlMs }, [[Property.replyTo, address]]).then(
          () => {
            stage = 'stored';
          },
          (thrown: unknown) => {
            const error = asLedgerError(thrown);
            // If the request may have been stored, its reply may still come.
            if (error.code !== 'OUTCOME_UNKNOWN') fail(error);
          },
        );
      },
      replied: (reply) => {
        end();
        resolve(reply);
      },
      failed: fail,
    });
    return promise;
  }

  #inboxFor(topic: string): ReplyInbox {
    const current = this.#inboxes.get(topic);
    if (current !== undefined && !current.isOutdated) return current;
    const inbox = new ReplyInbox(this.#core, topic, () => {
      if (this.#inboxes.get(topic) === inbox) this.#inboxes.delete(topic);
    });
    this.#inboxes.set(topic, inbox);
    return inbox;
  }
}

/**
 * Checks a request at the call, although it may be sent later.
 * @throws LedgerError BAD_REQUEST, BAD_NAME, INVALID_BODY
 */
function checkedRequest(given: AnyMessage): Message {
  try {
    const message = copyOf(given);
    checkFields(message);
    checkSendTopicName(message.topic);
    for (const [field, reason] of Object.entries(EXCLUDED)) {
      if (message[field as keyof typeof EXCLUDED] !== undefined)
        throw new LedgerError('BAD_REQUEST', `a request cannot have ${field}: ${reason}`);
    }
    return message;
  } catch (error) {
    throw asLedgerError(error);
  }
}

function timedOut(topic: string, timeoutMs: number, stage: Stage): LedgerError {
  const state = {
    unsent: `The request was not sent, because no leader of ${replyTopicOf(topic)} has answered`,
    sent: 'No broker has confirmed the request, but a consumer may have processed it',
    stored:
      'The request was stored, and a consumer may have processed it. Check that one runs, and that its handler calls reply()',
  }[stage];
  return new LedgerError('DEADLINE_EXCEEDED', `no reply from ${topic} within ${timeoutMs} ms. ${state}`);
}
