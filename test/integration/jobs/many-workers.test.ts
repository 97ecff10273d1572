/** One client with a job queue and a worker for each tenant. */
import { expect, test, vi } from 'vitest';
import { PopFetcher } from '../../../src/client/pop/pop-fetcher.ts';
import { ProducerTopic } from '../../../src/client/producing/producer-topic.ts';
import { type Cluster, simulate } from './cluster.ts';

/** Each tenant has had one job. */
async function tenantsOf({ client, sleep }: Cluster, count: number) {
  const app = client();
  const errors: unknown[] = [];
  let ran = 0;
  const arrive = async (name: string) => {
    const queue = app.jobs(name);
    await queue.create({ queues: 1 });
    await queue.work(() => void ran++, { concurrency: 8, onError: (error) => void errors.push(error) });
    await queue.add('first');
    return queue;
  };

  for (let tenant = 0; tenant < count; tenant++) await arrive(`tenant-${tenant}`);
  await sleep(2_000);
  return { arrive, errors, ran: () => ran };
}

test('a new queue makes no other worker or producer look at its routes', () =>
  simulate(1, ['a'], async (cluster) => {
    const { arrive } = await tenantsOf(cluster, 5);
    using follow = vi.spyOn(PopFetcher.prototype, 'follow');
    using refresh = vi.spyOn(ProducerTopic.prototype, 'refresh');

    await arrive('late');
    expect(new Set(follow.mock.contexts).size).toBe(1);
    expect(new Set(refresh.mock.contexts).size).toBe(1);
  }));

test('workers beyond the limit of a connection poll, and leave room for other requests', () =>
  simulate(
    1,
    ['a'],
    async (cluster) => {
      const { errors, ran } = await tenantsOf(cluster, 12);
      expect([ran(), errors]).toEqual([12, []]);
    },
    { maxConnectionRequests: 8 },
  ));

test(
  'the further pops of recent workers leave room for the first pop of each',
  () =>
    simulate(
      1,
      ['a'],
      async (cluster) => {
        const { arrive, errors, ran } = await tenantsOf(cluster, 400);
        const queue = await arrive('late');

        for (let job = 1; job <= 5; job++) {
          await cluster.sleep(1_000);
          await queue.add('further');
          await cluster.sleep(20);
          expect([ran(), errors]).toEqual([401 + job, []]);
        }
      },
      // Four pops for each worker would exceed it.
      { maxConnectionRequests: 1_450 },
    ),
  120_000,
);
