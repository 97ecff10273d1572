import assert from 'node:assert/strict';
import type { JobEvent } from '../../../src/index.ts';
import { describeJob, type Job, type Run, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import { ofType } from '../history-checks.ts';
import type { Stage } from '../stage.ts';

const BACKLOG = 60;
/** A pop that finds the urgent job's queue reserved by another pop takes from the other queues meanwhile. */
const MAX_OVERTAKERS = 8;

async function addUrgent(stage: Stage): Promise<Job> {
  const { job, message } = stage.prepare({}, { runNow: true });
  const { body, ...options } = message;
  // Only the operator may steer the queue. A repeated call would add a second job.
  const added = await stage.application.calmly(() => stage.operate((queue) => queue.add(body as never, options)));
  assert.equal(added.runNowError, undefined);
  return Object.assign(job, { msgId: added.msgId, brokerName: added.brokerName });
}

export const nextJobs: Feature = {
  name: 'next',
  promise: 'a job that an operator has hastened goes before the backlog of its broker group, but not through a pause',
  queues: ['scans', 'uploads'],
  async round(stage) {
    await stage.operate((queue) => queue.pause());
    const backlog = await stage.addMany(BACKLOG, {});
    const urgent = [...backlog.splice(-2), await addUrgent(stage)];
    for (const job of urgent.slice(0, 2)) assert.ok(await stage.operate((queue) => queue.runNow(job.msgId as string)));
    await stage.application.sleep(stage.random.between(0, 5_000));
    assert.deepEqual(runsOf(urgent), []);

    await stage.operate((queue) => queue.resume());
    await stage.untilRun('finished', ...backlog, ...urgent);
    for (const job of urgent) await checkWasNext(stage, job, backlog);
  },
  handle: (_job, { sleep }) => sleep(100),
};

const eventsOf = async (stage: Stage, { msgId }: Job): Promise<readonly JobEvent[]> =>
  (await stage.operate((queue) => queue.history(msgId as string)))?.events ?? [];

const deliveredMs = (events: readonly JobEvent[]): number => ofType(events, 'started')[0]?.timeMs ?? Number.NaN;

/** It compares deliveries, because a job can wait at a worker whose handlers have the jobs of another broker group. */
async function checkWasNext(stage: Stage, job: Job, backlog: readonly Job[]): Promise<void> {
  const events = await eventsOf(stage, job);
  assert.equal(ofType(events, 'hastened')[0]?.by, 'operator', `${describeJob(job)} was not hastened`);

  const [{ beganMs, brokerName }] = job.runs as [Run];
  const begunEarlier = runsOf(backlog).filter((run) => run.brokerName === brokerName && run.beganMs < beganMs);
  const times = await Promise.all(begunEarlier.map((run) => eventsOf(stage, run.job).then(deliveredMs)));
  const overtakers = times.filter((timeMs) => !(timeMs >= deliveredMs(events))).length;
  assert.ok(overtakers <= MAX_OVERTAKERS, `${overtakers} jobs went before ${describeJob(job)}`);
}
