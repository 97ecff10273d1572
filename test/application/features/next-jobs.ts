import assert from 'node:assert/strict';
import { describeJob, type Job, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';

const BACKLOG = 60;
/** Two workers with two handlers each, which also begin the jobs that they have fetched with the urgent one. */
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

/** Urgency ends with the delivery, so a job that a closing worker has returned unstarted may come later. */
async function checkWasNext(stage: Stage, job: Job, backlog: readonly Job[]): Promise<void> {
  const events = (await stage.operate((queue) => queue.history(job.msgId as string)))?.events ?? [];
  assert.ok(
    events.some(({ type, by }) => type === 'hastened' && by === 'operator'),
    `${describeJob(job)} was not hastened`,
  );
  if (events.some(({ type }) => type === 'returned')) return;

  const [{ beganMs, brokerName }] = job.runs as [Job['runs'][number]];
  const overtakers = runsOf(backlog).filter((run) => run.brokerName === brokerName && run.beganMs < beganMs);
  assert.ok(overtakers.length <= MAX_OVERTAKERS, `${overtakers.length} jobs went before ${describeJob(job)}`);
}
