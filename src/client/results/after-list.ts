/**
 * The list of jobs that a job waits for, as the value of its property `after`: the group that obeys it, a space, and deflated JSON in base64.
 *
 * Ten thousand ids must fit into the 32 KiB of a message's properties. The ids that one client gives to the jobs of one queue mostly follow
 * each other. So each job is stored as the number of such a *run*, and the distance from the last id in that run, which deflate well.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { LedgerError } from '../../protocol/errors.ts';
import { joinMessageId, parseMessageId } from '../../protocol/message-id.ts';
import { type Field, refused } from '../options/field.ts';
import type { AddedJob } from './types.ts';

export const MAX_AFTER_JOBS = 10_000;
/** Leaves room for the other properties. */
const MAX_VALUE_BYTES = 28 * 1024;
const MAX_JSON_BYTES = 4 * 1024 * 1024;
const HIGH_DIGITS = 16;

/** A job with `keepResult`, and the place at which to ask for its outcome. */
export interface NamedJob {
  readonly topic: string;
  readonly group: string;
  readonly brokerName: string;
  readonly msgId: string;
}

export interface EarlierJob extends NamedJob {
  /** Its queue, if it has the topic, group and ordering key of the waiting job. */
  readonly ownKeyIn?: number;
}

export interface AfterList {
  readonly jobs: readonly EarlierJob[];
  /** The handler runs even if some of them have not finished. */
  readonly runsAfterFailures: boolean;
}

type Run = readonly [topic: string, group: string, brokerName: string, idHigh: string, ownKeyIn?: number];
type Packed = readonly [runsAfterFailures: boolean, runs: readonly Run[], runOfJob: readonly number[], distances: readonly number[]];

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
  new LedgerError('BAD_REQUEST', `job ${msgId} was added without keepResult, so the brokers cannot tell whether it ran`);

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
  const [runs, runOfJob, distances] = [[] as Run[], [] as number[], [] as number[]];
  for (const job of jobs) {
    const { topic, resultGroup, brokerName, queueId, msgId } = job;
    const { low } = parseMessageId(msgId);
    const named = [topic, resultGroup, brokerName, msgId.slice(0, HIGH_DIGITS).toUpperCase()] as const;
    const fields: Run = resultGroup === group && hasOwnKey(job) ? [...named, queueId] : named;
    const key = `${fields.join(' ')} ${queueId}`;
    const run = open.get(key) ?? { number: runs.push(fields) - 1, low: 0 };
    open.set(key, run);
    runOfJob.push(run.number);
    distances.push(low - run.low);
    run.low = low;
  }
  const packed: Packed = [runsAfterFailures, runs, runOfJob, distances];
  const value = `${group} ${deflateRawSync(JSON.stringify(packed)).toString('base64')}`;
  if (value.length <= MAX_VALUE_BYTES) return value;
  throw new LedgerError('MESSAGE_TOO_LARGE', `the ids of the ${jobs.length} jobs in after are too scattered to fit into a job: ${remedy}`);
}

/** Whether the workers of a group obey this value of the property. */
export const isAfterFor = (value: string | undefined, group: string): value is string => value?.startsWith(`${group} `) === true;

/** @throws Error of any kind if this client has not written the value */
export function decodeAfter(value: string): AfterList {
  const json = inflateRawSync(Buffer.from(value.slice(value.indexOf(' ') + 1), 'base64'), { maxOutputLength: MAX_JSON_BYTES });
  const [runsAfterFailures, runs, runOfJob, distances] = JSON.parse(json.toString()) as Packed;
  const lows = runs.map(() => 0);
  const jobs = runOfJob.slice(0, MAX_AFTER_JOBS).map((number, at): EarlierJob => {
    const [topic, group, brokerName, high, ownKeyIn] = runs[number] as Run;
    lows[number] = (lows[number] as number) + (distances[at] as number);
    return { topic, group, brokerName, msgId: joinMessageId(high, lows[number]), ...(ownKeyIn !== undefined && { ownKeyIn }) };
  });
  return { jobs, runsAfterFailures };
}
