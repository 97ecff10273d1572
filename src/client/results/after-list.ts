/** Makes the property `after` from results of add(). */
import { type IdRun, MAX_AFTER_JOBS, packAfter } from '../../protocol/after-list.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { parseMessageId } from '../../protocol/message-id.ts';
import { type Field, refused } from '../options/field.ts';
import type { AddedJob } from './types.ts';

/** Leaves room for the other properties. */
const MAX_VALUE_BYTES = 28 * 1024;
const HIGH_DIGITS = 16;

/** A result of add() for a job with `keepResult`. */
export const ADDED_JOB: Field<Required<Pick<AddedJob, 'resultGroup'>> & AddedJob> = {
  allowed: 'a result of add()',
  read(value, name) {
    const { topic, brokerName, msgId, resultGroup } = (value ?? {}) as Partial<AddedJob>;
    if (typeof topic !== 'string' || typeof brokerName !== 'string' || typeof msgId !== 'string')
      throw refused(name, `${ADDED_JOB.allowed}, awaited`, value);
    if (typeof resultGroup !== 'string') throw withoutResult(msgId);
    return { ...(value as AddedJob), resultGroup };
  },
};

export const withoutResult = (msgId: string): LedgerError =>
  new LedgerError(
    'BAD_REQUEST',
    `job ${msgId} was added without keepResult, so the brokers cannot tell whether it ran`,
  );

/** @throws LedgerError BAD_REQUEST, MESSAGE_TOO_LARGE */
export function encodeAfter(
  group: string,
  jobs: readonly ReturnType<typeof ADDED_JOB.read>[],
  runsAfterFailures: boolean,
  hasOwnKey: (job: AddedJob) => boolean = () => false,
): string {
  const remedy = 'let several jobs wait for parts of them, and one job for those';
  if (jobs.length > MAX_AFTER_JOBS)
    throw new LedgerError('BAD_REQUEST', `after can name ${MAX_AFTER_JOBS} jobs, not ${jobs.length}: ${remedy}`);
  const open = new Map<string, { readonly number: number; low: number }>();
  const runs: IdRun[] = [];
  const runOfJob: number[] = [];
  const distances: number[] = [];
  for (const job of jobs) {
    const { topic, resultGroup, brokerName, queueId, msgId } = job;
    const { low } = parseMessageId(msgId);
    const named = [topic, resultGroup, brokerName, msgId.slice(0, HIGH_DIGITS).toUpperCase()] as const;
    const fields: IdRun = resultGroup === group && hasOwnKey(job) ? [...named, queueId] : named;
    const key = `${fields.join(' ')} ${queueId}`;
    const run = open.getOrInsertComputed(key, () => ({ number: runs.push(fields) - 1, low: 0 }));
    runOfJob.push(run.number);
    distances.push(low - run.low);
    run.low = low;
  }
  const value = packAfter(group, [runsAfterFailures, runs, runOfJob, distances]);
  if (value.length <= MAX_VALUE_BYTES) return value;
  throw new LedgerError(
    'MESSAGE_TOO_LARGE',
    `the ids of the ${jobs.length} jobs in after are too scattered to fit into a job: ${remedy}`,
  );
}
