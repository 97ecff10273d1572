import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';

async function useQueue(stage: Stage): Promise<void> {
  await stage.untilState(await stage.add({}), 'finished');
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
