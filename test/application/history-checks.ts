/** What the brokers' history of a job must have in common with its state, and with the account of its handlers. */
import assert from 'node:assert/strict';
import type { JobEvent, JobHistory } from '../../src/index.ts';
import { countOf, describeJob, type Job, stateOf } from './account.ts';
import type { Stage } from './stage.ts';

type Step = 'unstored' | 'waiting' | 'inProgress' | 'finished' | 'deadLetter' | 'expired' | 'removed';

/** The states in which each event can happen, and the state after it. The application resets no group of workers. */
const STEPS: Partial<Record<JobEvent['type'], readonly [from: readonly Step[], to: Step]>> = {
  added: [['unstored'], 'waiting'],
  retried: [['deadLetter'], 'waiting'],
  hastened: [['waiting'], 'waiting'],
  started: [['waiting'], 'inProgress'],
  log: [['inProgress'], 'inProgress'],
  failed: [['inProgress'], 'waiting'],
  lost: [['inProgress'], 'waiting'],
  returned: [['inProgress'], 'waiting'],
  finished: [['inProgress'], 'finished'],
  deadLetter: [['waiting', 'inProgress'], 'deadLetter'],
  skipped: [['waiting', 'inProgress'], 'expired'],
  removed: [['waiting', 'inProgress', 'deadLetter', 'finished'], 'removed'],
};

export const stepsOf = (events: readonly JobEvent[]): string[] =>
  events.map(({ type, attempt }) => (attempt === undefined ? type : `${type} ${attempt}`));

export const ofType = (events: readonly JobEvent[], type: JobEvent['type']): JobEvent[] =>
  events.filter((event) => event.type === type);

/** @returns the state to which the events lead, or the first event that cannot have happened */
export function fold({ events, isComplete }: JobHistory): string {
  // An incomplete history can lack any earlier events, so only its last one counts.
  if (!isComplete) return STEPS[events.at(-1)?.type ?? 'added']?.[1] ?? 'unknown';

  let state: Step = 'unstored';
  for (const { type } of events) {
    const step = STEPS[type];
    if (step === undefined || !step[0].includes(state)) return `${type} while ${state}`;
    state = step[1];
  }
  return state;
}

/** @param job has met its fate today */
export async function historyAgrees(stage: Stage, job: Job): Promise<JobHistory> {
  const history = await stage.operate((queue) => queue.history(job.msgId as string));
  assert.ok(history !== null, `${describeJob(job)} has no history`);
  const { events, isComplete } = history;
  const story = `${describeJob(job)} has the ${isComplete ? '' : 'incomplete '}history: ${stepsOf(events).join(', ')}`;
  assert.equal(fold(history), stateOf(job), story);
  if (!isComplete) return history;

  // A job that was fetched ahead starts without a handler, and is then returned.
  const starts = ofType(events, 'started');
  for (const { worker, attempt } of job.runs) {
    const at = starts.findIndex((start) => start.attempt === attempt && start.consumer?.includes(worker));
    assert.ok(at >= 0, `attempt ${attempt} at ${worker} is missing. ${story}`);
    starts.splice(0, at + 1);
  }
  // The failure of a job that has been removed meanwhile is refused.
  if (job.fate === 'finished') assert.equal(ofType(events, 'failed').length, countOf(job, 'failed'), story);
  return history;
}
