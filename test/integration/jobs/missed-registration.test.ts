/** A broker group was away while a spread queue was registered, and has got jobs since. */
import { expect, test } from 'vitest';
import type { JobQueue } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const JOBS = 30;

async function queueOf({ client, kill, start, sleep }: Cluster): Promise<JobQueue> {
  await client().admin().createTopic('mails', { queues: 1 });
  kill('b');
  const mails = client().jobs('mails');
  await expect(mails.register()).rejects.toThrow();
  start('b');
  await sleep(5_000);

  const producer = client().producer();
  for (let at = 0; at < JOBS; at++) await producer.send({ topic: 'mails', body: `${at}` });
  return mails;
}

async function listed(mails: JobQueue): Promise<string[]> {
  const ids: string[] = [];
  for await (const { msgId } of mails.listAll({ state: 'waiting', limit: 1 })) ids.push(msgId);
  return ids;
}

test('its jobs are counted, listed and run', () =>
  simulate(1, ['a', 'b', 'c'], async (cluster) => {
    const mails = await queueOf(cluster);
    expect(await mails.counts()).toMatchObject({ waiting: JOBS, isComplete: true, failed: [] });
    expect(await listed(mails)).toHaveLength(JOBS);
    expect(await mails.list({ state: 'inProgress' })).toMatchObject({ jobs: [], failed: [] });
    await expect(cluster.client().admin().countJobs('typo', 'mails')).rejects.toMatchObject({
      code: 'GROUP_NOT_FOUND',
    });

    let runs = 0;
    await mails.work(() => void runs++);
    await mails.idle();
    expect(runs).toBe(JOBS);
  }));

test('a removal says that it has left them', () =>
  simulate(1, ['a', 'b', 'c'], async (cluster) => {
    const mails = await queueOf(cluster);
    const { removed, failed } = await mails.removeAll({ all: true });
    expect(failed).toMatchObject([{ brokerName: 'b', error: { message: expect.stringContaining('register()') } }]);
    expect(await listed(mails)).toHaveLength(JOBS - removed);

    await mails.register();
    expect(await mails.removeAll({ all: true })).toMatchObject({ removed: JOBS - removed, failed: [] });
  }));

test('a job that waits for its return registers the queue there, even if nothing follows', () =>
  simulate(1, ['a', 'b'], async ({ client, kill, start, sleep }) => {
    const app = client();
    await app.admin().createTopic('mails', { queues: 1 });
    await sleep(2_000);
    kill('b');
    const mails = app.jobs('mails');
    await mails.add('first');

    const added = mails.add('last', { queue: { topic: 'mails', brokerName: 'b', queueId: 0 } });
    await sleep(10_000);
    start('b');
    expect(await added).toMatchObject({ brokerName: 'b' });
    await app.close();
    expect(await client().admin().describeGroup('mails')).toHaveLength(2);
  }));
