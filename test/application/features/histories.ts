import assert from 'node:assert/strict';
import { type JobEvent, NonRetryableError } from '../../../src/index.ts';
import { describeJob, type Job } from '../account.ts';
import { assertUnreadable } from '../cluster-checks.ts';
import type { Feature } from '../feature.ts';
import { historyAgrees, ofType, stepsOf } from '../history-checks.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { rerunOf } from '../worker.ts';

interface Webhook {
  readonly failures?: number;
  /** The job is given up until this flag is set. */
  readonly needs?: string;
}

/** The feed leaves these out by default. */
const NOT_IN_FEED: ReadonlySet<string> = new Set(['added', 'retried', 'log']);

const cursorOfNow = async (stage: Stage): Promise<string> => (await stage.operate((queue) => queue.events())).next;

/** Reads the queue's events from nothing but a cursor, until each of the jobs has finished. */
async function eventsAfter(stage: Stage, start: string, jobs: readonly Job[]): Promise<JobEvent[]> {
  const ids = new Set(jobs.map(({ msgId }) => msgId));
  const events: JobEvent[] = [];
  let cursor = start;
  await stage.application.until(
    () => `the ends of ${[...ids].join(', ')} among the events: ${stepsOf(events).join(', ')}`,
    async () => {
      const page = await stage.operate((queue) => queue.events({ cursor }));
      events.push(...page.events.filter(({ msgId }) => ids.has(msgId)));
      cursor = page.next;
      return ofType(events, 'finished').length >= jobs.length;
    },
    0,
  );
  return events;
}

async function finishedWith(stage: Stage, key: string): Promise<string[]> {
  const found: string[] = [];
  let cursor: string | null = null;
  do {
    const page = await stage.operate((queue) => queue.list({ state: 'finished', key, limit: 2, cursor }));
    found.push(...page.jobs.map(({ msgId }) => msgId));
    cursor = page.next;
  } while (cursor !== null);
  return found.sort();
}

async function mend(stage: Stage, letter: Job, needs: string): Promise<void> {
  await stage.untilState(letter, 'deadLetter');
  stage.application.setup.flags.add(needs);
  await stage.operate((queue) => queue.retry(letter.msgId as string));
}

async function checkStory(stage: Stage, job: Job, feed: readonly JobEvent[]): Promise<void> {
  const { events, isComplete } = await historyAgrees(stage, job);
  assert.ok(isComplete, `the history of ${describeJob(job)} is incomplete`);
  for (const { stack = '' } of [...ofType(events, 'failed'), ...ofType(events, 'deadLetter')])
    assert.match(stack, /at callWebhook /);

  // A change of leader can lose lines, but neither adds nor reorders any.
  const lines = ofType(events, 'log').map(({ text }) => text);
  const written = job.runs.map(({ attempt }) => `calling ${job.id}, attempt ${attempt}`);
  if (stage.application.wasDisturbedSince(job.addedMs)) assert.partialDeepStrictEqual(written, lines);
  else assert.deepEqual(lines, written);

  const followed = feed.filter(({ msgId }) => msgId === job.msgId);
  assert.deepEqual(stepsOf(followed), stepsOf(events.filter(({ type }) => !NOT_IN_FEED.has(type))), describeJob(job));
}

/** A second call would add a second job, so this one is made between two incidents. */
async function rerun(stage: Stage, original: Job): Promise<Job> {
  const { account, setup } = stage.application;
  const again = account.open({ ...original, id: rerunOf(original.id), addedMs: setup.nowMs() });
  setup.flags.add(again.id);
  const { msgId } = await stage.application.calmly(() =>
    stage.operate((queue) => queue.rerun(original.msgId as string)),
  );
  again.msgId = msgId;
  await stage.untilRun('finished', again);
  await stage.untilState(again, 'finished');
  return again;
}

async function erase(stage: Stage, job: Job, key: string): Promise<void> {
  await stage.operate((queue) => queue.remove(job.msgId as string, { state: 'finished' }));
  job.isErased = true;
  await assertUnreadable(stage, job, [key]);
  const history = await stage.operate((queue) => queue.history(job.msgId as string));
  assert.doesNotMatch(JSON.stringify(history), new RegExp(job.id));
}

function callWebhook(id: string, isFinal: boolean): never {
  throw new (isFinal ? NonRetryableError : Error)(`the receiver of ${id} is down`);
}

export const histories: Feature<Webhook> = {
  name: 'history',
  promise: "a job's history, the queue's events and the finished list tell what its handlers did, until it is erased",
  queues: SHARED,
  async round(stage) {
    const cursor = await cursorOfNow(stage);
    const key = stage.unique();
    const needs = stage.unique();
    const jobs = await stage.addMany(3, (at) => [{}, { failures: 2 }, { needs }][at] as Webhook, { keys: [key] });
    const [plain, flaky, letter] = jobs as [Job, Job, Job];
    const [feed] = await Promise.all([eventsAfter(stage, cursor, jobs), mend(stage, letter, needs)]);
    await stage.untilRun('finished', ...jobs);
    for (const job of jobs) await checkStory(stage, job, feed);

    const again = await rerun(stage, plain);
    await erase(stage, flaky, key);
    assert.deepEqual(await finishedWith(stage, key), [plain, letter, again].map(({ msgId }) => msgId).sort());
  },
  async beforeDays(stage) {
    const cursor = await cursorOfNow(stage);
    const needs = stage.unique();
    const letter = await stage.add({ needs });
    await stage.untilRun('dead', letter);

    return async () => {
      const missed = stage.operate((queue) => queue.events({ cursor }));
      await assert.rejects(missed, { code: 'OFFSET_OUT_OF_RANGE' });

      const old = await stage.operate((queue) => queue.history(letter.added));
      assert.match(old?.events.at(-1)?.stack ?? '', /at callWebhook /, `the dead letter ${describeJob(letter)}`);
      await mend(stage, letter, needs);
      await stage.untilState(letter, 'finished');
      await historyAgrees(stage, letter);
    };
  },
  handle({ data: { id, failures = 0, needs }, attempts, log }, { flags }) {
    log('calling %s, attempt %d', id, attempts + 1);
    if (attempts < failures) callWebhook(id, false);
    if (needs !== undefined && !flags.has(needs)) callWebhook(id, true);
  },
};
