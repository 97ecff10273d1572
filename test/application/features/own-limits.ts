import assert from 'node:assert/strict';
import type { JobQueue } from '../../../src/index.ts';
import { mostAtOnce, runsOf } from '../account.ts';
import type { Feature } from '../feature.ts';

export const ownLimits: Feature = {
  name: 'own-limit',
  promise: 'a tenant with a limit or a pause of its own obeys it, and holds up no other tenant',
  queues: ['hooks'],
  async round(stage) {
    // An interrupted move leaves a broker group that has the queue, and not yet its fairness.
    const steer = (call: (queue: JobQueue) => Promise<void>) => stage.operateDespite('GROUP_MODE_CONFLICT', call);
    const trial = { orderingKey: stage.unique() };
    const unpaid = { orderingKey: stage.unique() };
    await steer((queue) => queue.fair({ ...trial, concurrency: 1 }));
    await steer((queue) => queue.pause(unpaid));

    const paused = await stage.addMany(3, {}, unpaid);
    const limited = await stage.addMany(6, {}, trial);
    await stage.untilRun('finished', ...limited, ...(await stage.addMany(6, {})));
    assert.equal(mostAtOnce(limited), 1);
    assert.deepEqual(runsOf(paused), []);

    await steer((queue) => queue.fair(trial));
    await steer((queue) => queue.resume(unpaid));
    await stage.untilRun('finished', ...paused);
  },
  handle: (_job, { sleep }) => sleep(400),
};
