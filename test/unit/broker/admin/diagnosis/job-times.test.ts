import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

test('the time for which a worker has postponed a job does not count as its wait', async () => {
  const disks = new SmallDisks();
  const { counters, replica } = disks.broker;
  disks.sendJobs(1);
  replica.passTime(2_000);
  const { checkpoint, baseOffset: offset } = await disks.pop();
  await disks.ask(Op.popChange, {
    topic: 'jobs',
    group: 'g',
    queueId: 0,
    checkpoint,
    offset,
    invisibleMs: 60_000,
    begun: false,
  });
  replica.passTime(60_000);
  expect(await disks.pop()).toMatchObject({ count: 1, attempts: 0 });
  expect(counters.jobs.get('g')).toMatchObject({ waitSeconds: { count: 1, sum: expect.closeTo(2, 1) }, retries: 0 });
});
