import type { Random } from '../../../io/random.ts';
import { retryDelayOf } from '../../../protocol/operations/group-controls.ts';
import { levelDelayMs } from '../../attempts/retry-backoff.ts';
import { isLastAttempt, type Verdict } from '../../attempts/verdict.ts';
import type { ReceivedMessage } from '../../messages/message.ts';
import { backoffMs } from '../../waiting/backoff.ts';
import type { ConsumerSettings } from '../consumer-settings.ts';
import {
  type FailureSeams,
  failedAttempt,
  MIN_SUSPEND_MS,
  type RetryRequest,
  suspendedMs,
  type TakeFailed,
} from '../failed-messages.ts';
import type { ProcessQueue } from '../process-queue.ts';
import { type Attempt, attemptAt, mostAttempts, unskipped, without } from './attempt.ts';
import type { WaitingAttempts } from './waiting-attempts.ts';

type Messages = readonly ReceivedMessage[];

export interface OutcomePorts {
  readonly random: Random;
  readonly seams: FailureSeams;
  readonly waiting: WaitingAttempts;
  /** Messages are processed or sent back, or were dropped because the queue is lost. */
  finished(queue: ProcessQueue, messages: Messages): void;
}

/**
 * Carries out the verdicts on a stream's messages. A failed message goes where the seams say, or is retried in place
 * after a delay. It is never skipped: until it is processed or sent back, the queue's committed offset stays before it.
 */
export class Outcomes {
  readonly #settings: ConsumerSettings;
  readonly #ports: OutcomePorts;
  #isClosing = false;

  constructor(settings: ConsumerSettings, ports: OutcomePorts) {
    this.#settings = settings;
    this.#ports = ports;
  }

  /** Whether a message can leave the consumer while its handler still runs. */
  get canSendBack(): boolean {
    return this.#ports.seams.sendBack !== null;
  }

  get isClosing(): boolean {
    return this.#isClosing;
  }

  close(): void {
    this.#isClosing = true;
  }

  finish(queue: ProcessQueue, messages: Messages): void {
    if (messages.length === 0) return;
    for (const message of messages) queue.finish(message);
    this.#ports.waiting.advanced(queue);
    this.#ports.finished(queue, messages);
  }

  /**
   * Settles the rest of a batch whose first message an operator has skipped while the handler still runs. Messages that
   * the handler has acknowledged are finished. The others are delivered again, and this call counts as no attempt.
   */
  interrupt({ queue, messages, failures }: Attempt): void {
    const isUndone = ({ hasOwnOutcome, ownFailure }: ReceivedMessage): boolean => !hasOwnOutcome || ownFailure !== null;
    const first = messages.findIndex(isUndone);
    // In order, the messages behind an unfinished one come again with it.
    const undone = this.#settings.ordered && first >= 0 ? messages.slice(first) : messages.filter(isUndone);
    this.finish(queue, without(messages, undone));
    if (undone.length === 0) return;

    queue.rest(undone);
    this.#ports.waiting.addLeft(attemptAt(queue, undone, failures));
  }

  /** A call has ended. @param verdicts one for each message */
  settle({ queue, messages, failures }: Attempt, verdicts: readonly Verdict[]): void {
    if (verdicts.every(isSuccess)) {
      this.finish(queue, messages);
      return;
    }

    // In order, a retry in place takes the messages behind it along. Otherwise the failed one would have the last word.
    const repeated: ReceivedMessage[] = [];
    let firstRetry: RetryRequest | null = null;
    for (const [{ retry, failure, error }, alike] of this.#byVerdict(messages, verdicts)) {
      const attempt = attemptAt(queue, alike, failures + 1);
      if (retry !== null) {
        countAttempt(alike, 1);
        this.report(attempt, retry, failure?.reason);
      }

      const isRetriedInPlace = retry !== null && this.#takerOf(alike, retry) === null;
      const hasOvertaken: boolean = retry === null && firstRetry !== null;
      if (this.#settings.ordered && (isRetriedInPlace || hasOvertaken)) {
        firstRetry ??= retry;
        for (const message of alike) repeated.push(message);
      } else if (retry === null) this.finish(queue, alike);
      else this.fail(attempt, retry, error);
    }
    if (firstRetry !== null) this.fail(attemptAt(queue, repeated, failures + 1), firstRetry, null);
  }

  /** Groups the messages that share a verdict. In order, only neighbours go together. */
  #byVerdict(messages: Messages, verdicts: readonly Verdict[]): Iterable<readonly [Verdict, Messages]> {
    if (!this.#settings.ordered) return Map.groupBy(messages, (_, index) => verdicts[index] as Verdict);

    const runs: [Verdict, ReceivedMessage[]][] = [];
    for (const [index, message] of messages.entries()) {
      const verdict = verdicts[index] as Verdict;
      if (verdict === verdicts[index - 1]) runs.at(-1)?.[1].push(message);
      else runs.push([verdict, [message]]);
    }
    return runs;
  }

  /**
   * Sends back the messages of a call that has run out of time. Its handler still runs, so they cannot be retried in
   * place.
   * @param then gets the messages that the brokers did not take
   */
  sendBackLate(attempt: Attempt, retry: RetryRequest, error: unknown, then: (kept: Messages) => void): Promise<void> {
    countAttempt(attempt.messages, 1);
    this.report(attempt, retry, error);
    return this.#give(this.#ports.seams.sendBack as TakeFailed, attempt, retry, error, (kept) => {
      countAttempt(kept, -1);
      then(kept);
    });
  }

  /** Calls onError. The messages count the failed attempt already. */
  report({ queue, messages }: Attempt, retry: RetryRequest, error: unknown): void {
    const { onError } = this.#settings;
    const attempt = messages[0]?.reconsumeTimes ?? 1;
    onError(error, failedAttempt([...messages], attempt, this.#isLast(retry, attempt) && queue.state !== 'lost'));
  }

  /** Retries messages, or gives them up. They count the failed attempt already. @param reason for a dead letter */
  fail(attempt: Attempt, retry: RetryRequest, reason: unknown): void {
    const { queue, messages } = attempt;
    if (queue.state === 'lost') {
      this.finish(queue, messages);
      return;
    }

    const delayMs = this.#delayMs(attempt, retry);
    const retryInPlace = (kept: Messages): void => {
      if (kept.length > 0) this.#ports.waiting.addAfter(attemptAt(queue, kept, attempt.failures), delayMs);
    };
    const take = this.#takerOf(messages, retry);
    if (take === null) retryInPlace(messages);
    else void this.#give(take, attempt, retry, reason, retryInPlace);
  }

  #isLast(retry: RetryRequest, attempt: number): boolean {
    return isLastAttempt(retry, attempt, this.#settings.maxReconsumeTimes + 1, this.#isClosing);
  }

  /** Returns the function that takes the failed messages over; null if they are retried in place. */
  #takerOf(messages: Messages, retry: RetryRequest): TakeFailed | null {
    const { ordered, broadcasting, maxReconsumeTimes } = this.#settings;
    const { sendBack, onAttemptsExhausted } = this.#ports.seams;
    const attempts = mostAttempts(messages);
    const isLast = this.#isLast(retry, attempts);

    if (ordered || broadcasting) return isLast ? onAttemptsExhausted : null;
    // The brokers would make dead letters of messages whose last attempt close() has interrupted.
    return attempts > maxReconsumeTimes && !isLast ? null : sendBack;
  }

  /** Delay before a retry in place. It is never 0, or a handler that always fails would keep the process busy. */
  #delayMs({ failures }: Attempt, { delayLevel, delayMs, suspendMs }: RetryRequest): number {
    const { ordered, inPlaceBackoff, groupSettings } = this.#settings;
    if (delayMs === null && suspendMs !== null && ordered) return suspendedMs(suspendMs);
    if (delayLevel > 0) return levelDelayMs(delayLevel);
    const wantedMs =
      delayMs ?? retryDelayOf(groupSettings, failures) ?? backoffMs(inPlaceBackoff, failures - 1, this.#ports.random);
    return Math.max(ordered ? MIN_SUSPEND_MS : 1, wantedMs);
  }

  /**
   * Finishes the messages that `take` takes over, and calls `then` with the others, never at once. An async function
   * would keep the handler's error alive until then, and the collector would copy thousands of stack traces.
   */
  #give(
    take: TakeFailed,
    attempt: Attempt,
    retry: RetryRequest,
    error: unknown,
    then: (kept: Messages) => void,
  ): Promise<void> {
    const open = unskipped(attempt);
    if (open === null) return Promise.resolve([]).then(then);

    const { queue, messages } = open;
    // Also while closing: the last commit then covers the messages that were sent back.
    const answered = (taken: Messages): void => {
      this.finish(queue, taken);
      then(without(messages, taken));
    };
    const refused = (refusal: unknown): void => {
      this.#settings.onError(refusal);
      then(messages);
    };

    try {
      const { delayLevel, delayMs } = retry;
      const taken = take({
        queue: queue.queue,
        messages,
        attempts: mostAttempts(messages),
        delayLevel,
        delayMs,
        error,
      });
      return Promise.resolve(taken).then(answered, refused);
    } catch (refusal) {
      return Promise.resolve(refusal).then(refused);
    }
  }
}

const isSuccess = ({ retry }: Verdict): boolean => retry === null;

export function countAttempt(messages: Messages, change: 1 | -1): void {
  for (const message of messages) message.reconsumeTimes += change;
}
