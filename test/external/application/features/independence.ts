import type { Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';

/** Any job will do. The last one may wait behind a bulk, and would keep the other broker group away for longer than a reservation. */
async function firstFinished(stage: Stage, sinceMs: number): Promise<Job> {
  const isFinished = ({ queue, msgId, runs }: Job): boolean =>
    queue === stage.queue.name && msgId !== undefined && runs.some(({ beganMs, outcome }) => beganMs > sinceMs && outcome === 'finished');
  const find = (): Job | undefined => stage.application.account.jobs.find(isFinished);
  await stage.until(
    () => 'a finished job',
    () => find() !== undefined,
    1_000,
  );
  return find() as Job;
}

async function useQueue(stage: Stage): Promise<void> {
  const { addedMs } = await stage.add({});
  await stage.untilState(await firstFinished(stage, addedMs), 'finished');
  await stage.operate((queue) => queue.counts());
  await stage.operate((queue) => queue.list({ state: 'waiting' }));
  await stage.operate((queue) => queue.schedules());
  await stage.operate((queue) => queue.resume());
}

export const independence: Feature = {
  name: 'independence',
  promise: 'a queue works for senders, workers and operators while a broker group without it is away',
  queues: SHARED,
  pauseMs: 60_000,
  round: useQueue,
  whileOtherGroupIsAway: useQueue,
};
