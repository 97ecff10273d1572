/**
 * A batchHandler names its messages only by position: in the list that it returns, and with `ackIndex`. BatchJudge
 * finds the message of each position. Where it cannot be sure, a failure of one message fails all, because a repetition
 * does less harm than a loss.
 *
 * A list of another length than the batch names no message: all succeed, unless it has a rejected promise.
 */
import { LedgerError } from '../../protocol/errors.ts';
import { NO_FURTHER_ATTEMPT, retryAtLevel } from '../consuming/failed-messages.ts';
import type { ReceivedMessage } from '../message.ts';
import { thrownText } from '../thrown.ts';
import type { HandlerContext } from './call-signals.ts';
import { handedList, orderOf, wasSorted, wasSortedUnread, watchReads } from './handed-list.ts';
import { type Ending, judgeBatch, NO_RESULT, threw, Verdict } from './verdict.ts';

type Messages = readonly ReceivedMessage[];

/** Few handlers write to more places. The limit bounds the repetitions that a mere suspicion can cause. */
const MAX_SUSPECTED_LENGTH = 8;

/** Why the positions may not be those of the messages. */
export const DOUBTS = {
  lostOrder: 'batchHandler has taken messages out of its list in another order than the list had, or has put some back',
  sorted: 'batchHandler has sorted its list in place, and may have kept the earlier order',
  otherWork: 'batchHandler has returned a list of this length for a batch of another size, too',
  onlyRetries:
    'all batches of this consumer were retries of this size, so the list of its batchHandler may have that length by chance',
} as const;

type Doubt = keyof typeof DOUBTS;

const REMEDIES: Readonly<Record<Doubt, string>> = {
  lostOrder: 'take them from the front, or leave them in the list',
  sorted: 'sort a copy, and return the results in the order of the list that it got',
  otherWork: 'return one result for each message, or await Promise.all() and return nothing',
  onlyRetries: 'this is a precaution, and needs no change of the handler',
};

export interface Judgement {
  /** In the order of the batch. */
  readonly verdicts: readonly Verdict[];
  readonly doubt: Doubt | null;
}

/** Judges the calls of one consumer's batchHandler. */
export class BatchJudge {
  readonly #onError: (error: unknown) => void;
  readonly #isOfWorker: boolean;
  /**
   * Lengths of lists that did not match their batch, as in `Promise.allSettled([store(batch), index(batch)])`. Failed
   * batches shrink, so one of them will have that length.
   */
  readonly #otherLengths = new Set<number>();
  /**
   * While all batches were retries of one size: that size, or 0 before the first. They may have shrunk at another
   * consumer.
   */
  #sizeOfRetries: number | null = 0;
  /** Whether the handler ever reordered a list, and took nothing out. null until it has finished a batch of 2 or more. */
  #sorts: boolean | null = null;

  /** @param onError gets the errors of invalid values in the context */
  constructor(consumer: 'worker' | 'stream', onError: (error: unknown) => void) {
    this.#isOfWorker = consumer === 'worker';
    this.#onError = onError;
  }

  /** The argument for the handler. Watching takes time, so it ends for a handler that does not sort. */
  listFor<M extends ReceivedMessage>(batch: readonly M[]): readonly M[] {
    const list = handedList(batch);
    if (this.#isOfWorker && this.#sorts !== false && list.length > 1) watchReads(list);
    return list;
  }

  /** @param list from listFor(), as the handler has left it */
  judge(batch: Messages, list: Messages, ending: Ending, context: HandlerContext): Judgement {
    const verdicts = judgeBatch(ending, batch.length, context, this.#onError);
    const { order, isCertain } = orderOf(list, batch);
    const doubtOfLength = this.#doubtOfLength(batch, ending);
    if (batch.length > 1 && ending.status === 'fulfilled')
      this.#sorts ||= wasSorted(list) && list.length === batch.length;

    // With ackIndex, the returned list decides nothing.
    const ofLength = context.ackIndex === null ? doubtOfLength : null;
    const doubt = isCertain ? ofLength : 'lostOrder';
    if (doubt !== null && !areAlike(verdicts)) return { verdicts: failingAll(verdicts, doubt, context), doubt };
    if (order.every((message, at) => message === batch[at])) return { verdicts, doubt };

    const byMessage = new Map(order.map((message, at) => [message, verdicts[at]]));
    const bySortedList = batch.map((message) => byMessage.get(message) as Verdict);
    if (!this.#isOfWorker || wasSortedUnread(list)) return { verdicts: bySortedList, doubt };

    // Workers up to 0.6.0 read results in the order before the sort, so a handler that knows it may answer in either.
    return { verdicts: retryingUnlessAlike(bySortedList, verdicts, context), doubt: doubt ?? 'sorted' };
  }

  /** Also remembers the call for later ones. */
  #doubtOfLength(batch: Messages, ending: Ending): Doubt | null {
    const size = batch.length;
    if (this.#sizeOfRetries !== null) {
      const isSame = this.#sizeOfRetries === 0 || this.#sizeOfRetries === size;
      this.#sizeOfRetries = isSame && batch.every(({ reconsumeTimes }) => reconsumeTimes > 0) ? size : null;
    }
    if (ending.status === 'rejected' || !Array.isArray(ending.value)) return null;

    const { length } = ending.value;
    if (length !== size) this.#otherLengths.add(length);
    if (length !== size || size === 1) return null;
    if (this.#otherLengths.has(length)) return 'otherWork';

    // The length follows that of the batch. So the earlier lists were those of a handler that leaves some messages out.
    this.#otherLengths.clear();
    return this.#sizeOfRetries !== null && size <= MAX_SUSPECTED_LENGTH ? 'onlyRetries' : null;
  }
}

/** Whether all messages are finished, or all are retried, or all are given up. */
const areAlike = (verdicts: readonly Verdict[]): boolean =>
  verdicts.every(({ retry }) => retry?.delayLevel === verdicts[0]?.retry?.delayLevel);

function failingAll(verdicts: readonly Verdict[], doubt: Doubt, context: HandlerContext): Verdict[] {
  const cause = verdicts.find(({ retry }) => retry !== null)?.error ?? 'it was not acknowledged';
  const what = `all ${verdicts.length} messages of a batch fail with a part of its work (${thrownText(cause)})`;

  const verdict = retryFor(what, doubt, context);
  return verdicts.map(() => verdict);
}

/** Retries each message that would be finished or given up, unless it also is if the results have the other order. */
function retryingUnlessAlike(
  verdicts: readonly Verdict[],
  others: readonly Verdict[],
  context: HandlerContext,
): Verdict[] {
  return verdicts.map((verdict, at) => {
    const other = others[at] as Verdict;
    const isRetried = verdict.retry !== null && verdict.retry.delayLevel !== NO_FURTHER_ATTEMPT;
    if (isRetried || areAlike([verdict, other])) return verdict;

    const cause = thrownText(verdict.error ?? other.error ?? 'it was not acknowledged');
    return retryFor(`a job may be the one of its batch that has failed (${cause})`, 'sorted', context);
  });
}

function retryFor(what: string, doubt: Doubt, context: HandlerContext): Verdict {
  const error = new LedgerError('BAD_REQUEST', `${what}, because ${DOUBTS[doubt]}: ${REMEDIES[doubt]}`);
  // Level -1 is meant for the message that has failed, and this may be another one.
  const asked = context.retryRequest(error);
  const retry = asked.delayLevel === NO_FURTHER_ATTEMPT ? retryAtLevel(0) : asked;
  return new Verdict(retry, threw(error), NO_RESULT);
}
