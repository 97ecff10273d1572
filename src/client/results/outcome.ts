import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { NamedJob } from '../../protocol/after-list.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { formatMessageId, parseMessageId } from '../../protocol/message-id.ts';
import { type EndOfJob, MAX_OUTCOME_WAIT_MS } from '../../protocol/operations/notes.ts';
import type { ClientCore } from '../client-core.ts';
import { ifTooOldTo } from '../older-brokers.ts';
import { parseChecked } from '../typed/json-body.ts';
import { ADDED_JOB, withoutResult } from './after-list.ts';
import { askForEnds, brokerNamesOf, outcomeOf } from './ends.ts';
import type { AddedJob, JobOutcome, WaitOptions } from './types.ts';
import { poll } from './waiting.ts';

/** For a leader at which too many requests wait. */
const INTERVAL_MS = 500;
const ABSENT: EndOfJob = { state: 'absent' };

/** A job whose broker group may not be known. */
type WantedJob = Omit<NamedJob, 'brokerName'> & { readonly brokerName?: string };

/** @throws LedgerError BAD_REQUEST */
export function wantedJobOf(job: AddedJob | string, topic: string, group: string): WantedJob {
  if (typeof job === 'string') return { topic, group, msgId: formatMessageId(parseMessageId(job.trim())) };
  const { topic: itsTopic, resultGroup, brokerName, msgId } = ADDED_JOB.read(job, 'job');
  if (itsTopic === topic && resultGroup === group) return { topic, group, brokerName, msgId };
  throw new LedgerError('BAD_REQUEST', `job ${msgId} was added to ${itsTopic} for group ${resultGroup}: call outcome() of that queue`);
}

/**
 * Waits until a job has ended.
 * @param schema converts the result @throws LedgerError BAD_REQUEST for a job without `keepResult`, INVALID_BODY, and as poll()
 */
export async function awaitOutcome(core: ClientCore, job: WantedJob, options: WaitOptions, schema?: StandardSchemaV1): Promise<JobOutcome> {
  let { brokerName: home } = job;
  const ask = async (brokerName: string): Promise<EndOfJob | undefined> => {
    const { ends } = await askForEnds(core, [{ ...job, brokerName }], true, MAX_OUTCOME_WAIT_MS).catch((error: LedgerError) => {
      throw ifTooOldTo('store results', brokerName, error);
    });
    if (ends[0]?.state !== 'absent') home = brokerName;
    return ends[0];
  };
  const look = async (): Promise<EndOfJob | undefined> =>
    firstPresent((home === undefined ? await brokerNamesOf(core, job.topic) : [home]).map(ask));
  const end = await poll(core, options, { look, intervalMs: () => INTERVAL_MS, missing: () => `job ${job.msgId} has not ended` });
  if (end.state === 'withoutResult') throw withoutResult(job.msgId);
  if (end.state !== 'finished' || end.json === undefined || schema === undefined) return outcomeOf(job.msgId, end);
  return { msgId: job.msgId, state: end.state, result: parseChecked(schema, end.json, `the result of ${job.msgId}`) };
}

/** The answer of the broker group that has the job. It does not wait for the others, but the job is absent only if all of them say so. */
function firstPresent(answers: readonly Promise<EndOfJob | undefined>[]): Promise<EndOfJob | undefined> {
  return new Promise((resolve, reject) => {
    const all = answers.map((answer) => answer.then((end) => (end?.state === 'absent' ? undefined : resolve(end))));
    void Promise.allSettled(all).then((results) => {
      const failed = results.find((result) => result.status === 'rejected');
      if (failed === undefined) resolve(ABSENT);
      else reject(failed.reason);
    });
  });
}
