import assert from 'node:assert/strict';
import { type AddOptions, NonRetryableError } from '../../../src/index.ts';
import { describeJob, type Job, runsOf } from '../account.ts';
import type { AfterDays, Feature } from '../feature.ts';
import { BROKER_GROUPS } from '../queues.ts';
import type { SentJob, Stage } from '../stage.ts';
import { CLOCKS_MS, DAY_MS, DAYS, PATIENCE_MS } from '../times.ts';

/** Due while the machines sleep for the last time. */
const WEEKS_MS = (DAYS - 0.5) * DAY_MS;
/** Without an incident. Leaders repeat their questions about parts every 15 s. */
const WAKING_MS = 20_000;

/** A part returns its id, unless it needs a flag that is not set. The last step returns the results of its parts. */
interface Step {
  readonly isLast?: true;
  readonly needs?: string;
}

/** @param early parts that have finished on the first day, one in each broker group */
type Flow = (stage: Stage<Step>, early: readonly SentJob[]) => Promise<AfterDays>;

const addLast = (stage: Stage<Step>, parts: readonly SentJob[], options: AddOptions = {}): Promise<SentJob> =>
  stage.add({ isLast: true }, { keepResult: true, after: parts.map(({ added }) => added), ...options });

const beganMsOf = ({ runs }: Job): number => runs[0]?.beganMs as number;

/** @returns how long after the end of its parts it began */
async function assertFinishedAfter(stage: Stage<Step>, last: SentJob, parts: readonly SentJob[]): Promise<number> {
  assert.deepEqual(
    await stage.resultOf(last.added),
    parts.map(({ id }) => id),
  );
  await stage.untilRun('finished', last, ...parts);
  const lateMs = beganMsOf(last) - Math.max(...runsOf(parts).map(({ endedMs }) => endedMs));
  assert.ok(lateMs > 0, `${describeJob(last)} began before its parts had ended`);
  return lateMs;
}

const followUp: Flow = async (stage, early) => {
  const last = await addLast(stage, early, { delayMs: WEEKS_MS });
  const withoutParts = await stage.add({}, { delayMs: WEEKS_MS });
  return async () => {
    await assertFinishedAfter(stage, last, early);
    assert.ok(beganMsOf(last) >= last.addedMs + WEEKS_MS - CLOCKS_MS, `${describeJob(last)} was early`);
    assert.ok(beganMsOf(last) < beganMsOf(withoutParts) + PATIENCE_MS, `${describeJob(last)} was late`);
  };
};

/** The delayed part comes first, so no worker sees the other results before retention has deleted their entries. */
const behindDelayedPart: Flow = async (stage, early) => {
  const parts = [await stage.twin().add({}, { keepResult: true, delayMs: WEEKS_MS }), ...early];
  const last = await addLast(stage, parts);
  return async () =>
    assert.ok((await assertFinishedAfter(stage, last, parts)) < PATIENCE_MS, `${describeJob(last)} was late`);
};

/**
 * Each morning has a safety look. This part ends hours before the next one, so only a leader of the promoted site can
 * wake the job.
 */
const behindApproval: Flow = async (stage, early) => {
  const twin = stage.twin();
  const dedupKey = twin.unique();
  const approval = await twin.add({}, { keepResult: true, delayMs: 2 * WEEKS_MS, dedupKey, dedupUntil: 'finished' });
  const parts = [approval, ...early];
  const last = await addLast(stage, parts);
  return async () => {
    await stage.untilState(last, 'waiting');
    const approving = stage.application.sleep(1_000).then(() => twin.operate((queue) => queue.runNow(approval.added)));
    assert.deepEqual(await Promise.all([twin.resultOf({ dedupKey }), approving]), [approval.id, true]);
    assert.ok(
      (await assertFinishedAfter(stage, last, parts)) < WAKING_MS,
      `${describeJob(last)} was late after ${describeJob(approval)}`,
    );
  };
};

const lateRetry: Flow = async (stage, early) => {
  const needs = stage.unique();
  const parts = [await stage.add({ needs }, { keepResult: true }), ...early];
  const last = await addLast(stage, parts);
  await stage.untilState(last, 'deadLetter');
  return async () => {
    stage.application.setup.flags.add(needs);
    await stage.operate((queue) =>
      queue.retryAll({ filter: ({ reason }) => reason?.includes(`${needs} is missing`) === true }),
    );
    assert.ok((await assertFinishedAfter(stage, last, parts)) < WAKING_MS, `${describeJob(last)} was late`);
  };
};

export const longFlows: Feature<Step> = {
  name: 'long-flow',
  promise: 'a flow outlasts weeks and promotions: its last step has every result, and is neither early nor late',
  queues: ['reports'],
  async throughout(stage) {
    const spread = stage.queue.isSpread ? stage : stage.twin();
    const addIn = (brokerName: string) =>
      spread.add({}, { keepResult: true, queue: { topic: spread.queue.name, brokerName, queueId: 0 } });
    const early = await Promise.all(BROKER_GROUPS.map(addIn));
    assert.deepEqual(
      early.map(({ brokerName }) => brokerName),
      BROKER_GROUPS,
    );
    await stage.untilRun('finished', ...early);

    const ends = await Promise.all(
      [followUp, behindDelayedPart, behindApproval, lateRetry].map((flow) => flow(stage, early)),
    );
    return async () => void (await Promise.all(ends.map((end) => end())));
  },
  async handle(job, { flags }) {
    const { id, isLast, needs } = job.data;
    if (needs !== undefined && !flags.has(needs)) throw new NonRetryableError(`${needs} is missing`);
    return isLast ? (await job.earlier()).map(({ result, reason }) => result ?? reason) : id;
  },
};
