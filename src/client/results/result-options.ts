import { MAX_DELAY_MS } from '../../base/delay-table.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Property, resultProperties } from '../../protocol/properties.ts';
import { type Field, flag, list, refused, word } from '../options/field.ts';
import { epochMsOf } from '../options/point-in-time.ts';
import { JOB_PROPERTIES, type JobMessage } from '../producing/dedup.ts';
import type { AnyMessage, SendResult } from '../types.ts';
import { ADDED_JOB, encodeAfter } from './after-list.ts';
import type { AddedJob } from './types.ts';

/**
 * The values of `keepResult`. The types of options take it as a parameter, as in `AddOptions<KeepResult>`. Their
 * default is `boolean`, because programs read the field as one.
 */
export type KeepResult = boolean | 'state';

/** The options of add() for results, and for jobs that wait for jobs. */
export interface ResultOptions<Keep extends KeepResult = boolean> {
  /**
   * Lets result(), outcome() and `after` name the job. `true` stores the value that the handler returns, and `'state'`
   * only how the job has ended. Default: as in the options of jobs().
   */
  readonly keepResult?: Keep;
  /**
   * The job starts when all of these have ended: up to 10,000 results of add(), of any queues, each added with
   * `keepResult`.
   */
  readonly after?: Iterable<AddedJob>;
  /**
   * What happens if one of them has not finished: the job becomes a `deadLetter` (default), or its handler is `run`.
   */
  readonly afterFailures?: 'deadLetter' | 'run';
}

export const KEEP_RESULT: Field<KeepResult> = {
  allowed: "true, false or 'state'",
  read(value, name) {
    try {
      return value === 'state' ? value : flag.read(value, name);
    } catch {
      throw refused(name, KEEP_RESULT.allowed, value);
    }
  },
};
const AFTER = list(ADDED_JOB, 'results of add()');
const AFTER_FAILURES = word(['deadLetter', 'run']);
export const RESULT_FIELDS = { keepResult: KEEP_RESULT, after: AFTER, afterFailures: AFTER_FAILURES };

export const hasResultOptions = (job: object): boolean =>
  'keepResult' in job || 'after' in job || 'afterFailures' in job;

/** A job looks at the results of its parts when it is due. With a longer delay, they could be gone by then. */
function checkDelayAfterParts({ delayMs, deliverAt }: AnyMessage, nowMs: number): void {
  if (!(Number(delayMs) > MAX_DELAY_MS || epochMsOf(deliverAt) > nowMs + MAX_DELAY_MS)) return;
  const cause = 'a job with after can be delayed for 40 days, because the results of its parts are not kept for ever';
  throw new LedgerError('BAD_DELAY', `${cause}: add it without a delay, and let its handler add the delayed job`);
}

/**
 * Exchanges the options for reserved properties.
 * @param topic its name @param nowMs ms since 1970 @throws LedgerError BAD_REQUEST, BAD_DELAY, MESSAGE_TOO_LARGE
 */
export function withNoteProperties(
  job: AnyMessage & ResultOptions<KeepResult>,
  topic: string,
  group: string,
  keepsByDefault: KeepResult,
  nowMs: number,
): AnyMessage {
  const { keepResult = keepsByDefault, after, afterFailures, ...message } = job;
  const properties = resultProperties(KEEP_RESULT.read(keepResult, 'keepResult'), group);
  if (after === undefined && afterFailures !== undefined)
    throw new LedgerError('BAD_REQUEST', 'afterFailures needs after');
  const runs = afterFailures !== undefined && AFTER_FAILURES.read(afterFailures, 'afterFailures') === 'run';
  const earlier = after === undefined ? [] : AFTER.read(after, 'after');
  const hasOwnKey = (each: AddedJob): boolean =>
    each.topic === topic && each.orderingKey !== undefined && each.orderingKey === message.orderingKey;
  const behind = earlier.find((each) => each.isDelayed === true && hasOwnKey(each));
  if (behind !== undefined) {
    const cause = `the job would wait for the delayed job ${behind.msgId}, which has the same orderingKey and so may wait for it`;
    throw new LedgerError('BAD_REQUEST', `${cause}: give one of them another key`);
  }
  if (earlier.length > 0) {
    checkDelayAfterParts(message, nowMs);
    properties.push([Property.after, encodeAfter(group, earlier, runs, hasOwnKey)]);
  }
  if (properties.length === 0) return message;
  return Object.assign(message, {
    [JOB_PROPERTIES]: [...properties, ...((message as JobMessage)[JOB_PROPERTIES] ?? [])],
  });
}

/** Whether a job needs workers that know notes. */
export const isNoted = (message: AnyMessage): boolean =>
  (message as JobMessage)[JOB_PROPERTIES]?.some(([name]) => name === Property.keepResult || name === Property.after) ===
  true;

/** Adds what outcome() and `after` need to know of a job. */
export function addedJobOf(result: SendResult, message: AnyMessage): AddedJob {
  const resultGroup = (message as JobMessage)[JOB_PROPERTIES]?.find(([name]) => name === Property.keepResult)?.[1];
  if (resultGroup === undefined) return result;
  const { orderingKey, delayMs = 0, delayTimeLevel = 0, deliverAt } = message;
  const isDelayed = delayMs > 0 || delayTimeLevel > 0 || deliverAt !== undefined;
  return { ...result, resultGroup, ...(orderingKey !== undefined && { orderingKey, ...(isDelayed && { isDelayed }) }) };
}
