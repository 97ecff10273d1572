import { inspect } from 'node:util';
import type { ReceivedMessage } from '../messages/message.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { FailedAttempt } from '../types.ts';

/** RocketMQ's lower bound of suspendCurrentQueueTimeMillis. */
export const MIN_SUSPEND_MS = 10;
/** Delay level that sends a message to the dead letters. */
export const NO_FURTHER_ATTEMPT = -1;

export const suspendedMs = (wantedMs: number): number => Math.max(wantedMs, MIN_SUSPEND_MS);

/** How a handler wants its failed messages to be retried. */
export interface RetryRequest {
  /** 0 = none, NO_FURTHER_ATTEMPT, from 1 a delay level. */
  readonly delayLevel: number;
  /** If it is set, `delayLevel` is 0. */
  readonly delayMs: number | null;
  /** Pause of an ordered queue. */
  readonly suspendMs: number | null;
}

export const retryAtLevel = (delayLevel: number): RetryRequest => ({ delayLevel, delayMs: null, suspendMs: null });

/** A logger that is passed as onError prints all its arguments, and the content of a message may be confidential. */
function withoutContent(this: FailedAttempt): object {
  const { message, messages, attempt, isLastAttempt } = this;
  const placeOf = ({ topic, msgId, brokerName, queueId, offset }: ReceivedMessage): object => ({
    topic,
    msgId,
    brokerName,
    queueId,
    offset,
  });
  return { message: placeOf(message), messages: messages.map(placeOf), attempt, isLastAttempt };
}
const PRINTED: PropertyDescriptorMap = {
  toJSON: { value: withoutContent },
  [inspect.custom]: { value: withoutContent },
};

/** The second argument of onError. */
export function failedAttempt(
  messages: readonly ReceivedMessage[],
  attempt: number,
  isLastAttempt: boolean,
): FailedAttempt {
  return Object.defineProperties(
    { message: messages[0] as ReceivedMessage, messages, attempt, isLastAttempt },
    PRINTED,
  );
}

/** Messages of one queue whose attempt has failed. */
export interface FailedMessages {
  readonly queue: MessageQueue;
  /** In offset order; their reconsumeTimes count the attempt that just failed. */
  readonly messages: readonly ReceivedMessage[];
  /** Highest number of failed attempts of any of these messages, including attempts at other members. */
  readonly attempts: number;
  /** Delay level that the handler set: 0 = none, −1 = no further attempt, from 1 a delay level. */
  readonly delayLevel: number;
  /** Delay that the handler set instead of a level. */
  readonly delayMs?: number | null;
  /** The error of the attempt. */
  readonly error: unknown;
}

/**
 * Takes over failed messages. Those that it resolves with are stored elsewhere and count as processed here. The others,
 * or all if it rejects, are given to the handler again after a delay. Until then the queue's committed offset stays
 * before them.
 */
export type TakeFailed = (failed: FailedMessages) => readonly ReceivedMessage[] | Promise<readonly ReceivedMessage[]>;

/** Where failed messages go. null: they are retried in place without limit. */
export interface FailureSeams {
  /** Concurrent consumption: after every failed attempt. */
  readonly sendBack: TakeFailed | null;
  /** Orderly consumption and broadcasting: after more than maxReconsumeTimes failed attempts in place. */
  readonly onAttemptsExhausted: TakeFailed | null;
}
