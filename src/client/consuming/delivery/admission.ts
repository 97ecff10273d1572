import { LedgerError } from '../../../protocol/errors.ts';
import { CONSUMER_DIED, MAX_SENT_BACK } from '../../../protocol/operations/retries.ts';
import type { ReceivedMessage } from '../../messages/message.ts';
import { bodyErrorOf } from '../../messages/recipient.ts';
import type { ConsumerSettings } from '../consumer-settings.ts';
import type { Expiry } from '../expiry.ts';
import { NO_FURTHER_ATTEMPT, type RetryRequest, retryAtLevel } from '../failed-messages.ts';
import type { Pauses } from '../pauses.ts';
import { type Attempt, attemptAt, without } from './attempt.ts';
import { countAttempt, type Outcomes } from './outcomes.ts';
import type { WaitingAttempts } from './waiting-attempts.ts';

/**
 * Plus the failed attempts. Each death stops the queue for a while, so this is one level more than after an ordinary
 * failure.
 */
const LEVEL_AFTER_DEATH = 3;
/** An ordered queue waits at a message that stops its process, so that the other queues can continue. */
const PAUSE_AFTER_DEATH: RetryRequest = { ...retryAtLevel(0), delayMs: 60_000 };

export interface AdmissionPorts {
  readonly pauses: Pauses;
  /** undefined: no message expires. */
  readonly expiry: Pick<Expiry, 'skips'> | undefined;
  readonly waiting: WaitingAttempts;
  readonly outcomes: Outcomes;
}

/**
 * The checks before each attempt, for handlers and loops alike. Each one deals with the messages that must not reach
 * the program now, and returns the rest, or null if none is left.
 */
export class Admission {
  readonly #settings: ConsumerSettings;
  readonly #ports: AdmissionPorts;

  constructor(settings: ConsumerSettings, ports: AdmissionPorts) {
    this.#settings = settings;
    this.#ports = ports;
  }

  admit(attempt: Attempt): Attempt | null {
    let rest = this.#unpaused(attempt);
    rest &&= this.#unexpired(rest);
    rest &&= this.#decodable(rest);
    rest &&= this.#valid(rest);
    rest &&= this.#harmless(rest);
    return rest;
  }

  /** Sets messages of paused topics aside. */
  #unpaused(attempt: Attempt): Attempt | null {
    const { pauses, waiting } = this.#ports;
    if (!pauses.isAny) return attempt;

    const paused = attempt.messages.filter(({ topic }) => pauses.has(topic));
    if (paused.length > 0) waiting.addPaused({ ...attempt, messages: paused });
    return restOf(attempt, paused);
  }

  /** Finishes the expired messages. */
  #unexpired(attempt: Attempt): Attempt | null {
    let expired: ReceivedMessage[] | null = null;
    for (const message of attempt.messages) {
      if (this.#ports.expiry?.skips(message) !== true) continue;
      expired ??= [];
      expired.push(message);
    }
    if (expired === null) return attempt;

    this.#ports.outcomes.finish(attempt.queue, expired);
    return restOf(attempt, expired);
  }

  /** Sends undecodable messages to the dead letters. */
  #decodable(attempt: Attempt): Attempt | null {
    if (attempt.messages.every(({ decodable }) => decodable)) return attempt;

    const damaged = attempt.messages.filter(({ decodable }) => !decodable);
    // A damaged compressed batch loses up to 65,535 messages at once: send them back in full requests, not one by one.
    const messages = [...damaged, ...attempt.queue.takeUndecodable(MAX_SENT_BACK - 1)];
    this.#giveUp(
      { ...attempt, messages },
      new LedgerError('CORRUPT_BATCH', `cannot decode message ${messages[0]?.msgId}`),
    );
    return restOf(attempt, damaged);
  }

  /** Sends messages that do not match their schema to the dead letters, each with its own reason. */
  #valid(attempt: Attempt): Attempt | null {
    if (this.#settings.typedTopics === null) return attempt;

    const invalid = attempt.messages.filter((message) => {
      const error = bodyErrorOf(message);
      if (error !== null) this.#giveUp({ ...attempt, messages: [message] }, error);
      return error !== null;
    });
    return restOf(attempt, invalid);
  }

  /**
   * A message that has stopped earlier owners would stop this one, too. Their attempts count as failed, since they
   * could not report them.
   */
  #harmless(attempt: Attempt): Attempt | null {
    const { queue, messages, failures } = attempt;
    const first = messages[0] as ReceivedMessage;
    const { killedOwners } = queue;
    // If their message is deleted, expired, filtered out or invalid by now, the next one must not get the blame.
    if (killedOwners === 0 || first.offset !== queue.assignedOffset) return attempt;

    queue.killedOwners = 0;
    first.reconsumeTimes += killedOwners;
    const failed = attemptAt(queue, [first], failures + killedOwners);
    const retry = this.#settings.ordered ? PAUSE_AFTER_DEATH : retryAtLevel(LEVEL_AFTER_DEATH + first.reconsumeTimes);
    const cause = 'its handler ends the process, or blocks it for longer than the session timeout';
    this.#ports.outcomes.report(
      failed,
      retry,
      new Error(`message ${first.msgId} ran alone when ${CONSUMER_DIED}: ${cause}`),
    );
    this.#ports.outcomes.fail(failed, retry, CONSUMER_DIED);
    return restOf(attempt, [first]);
  }

  /** Counts a failed last attempt, without a call of the handler. */
  #giveUp({ queue, messages, failures }: Attempt, error: Error): void {
    const failed = attemptAt(queue, messages, failures + 1);
    const retry = retryAtLevel(NO_FURTHER_ATTEMPT);
    countAttempt(messages, 1);
    this.#ports.outcomes.report(failed, retry, error);
    this.#ports.outcomes.fail(failed, retry, error);
  }
}

function restOf(attempt: Attempt, taken: readonly ReceivedMessage[]): Attempt | null {
  if (taken.length === 0) return attempt;
  return taken.length === attempt.messages.length ? null : { ...attempt, messages: without(attempt.messages, taken) };
}
