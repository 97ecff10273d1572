import { describe, expect, test } from 'vitest';
import { type ClientOptions, type JobQueue, LedgerClient, type WorkOptions } from '../../../src/index.ts';
import type { FrameConnection, Net } from '../../../src/io/net.ts';
import { type Cluster, simulate } from './cluster.ts';

const RELEASE_MS = 3_000;
const hang = (): Promise<never> => new Promise(() => {});

function scenario(
  run: (cluster: Cluster, mails: JobQueue) => Promise<void>,
  settings: object = { releaseOnCloseMs: RELEASE_MS },
) {
  const application = async (cluster: Cluster): Promise<void> => {
    const app = cluster.client();
    await app.admin().createTopic('mails', { queues: 2 });
    await app.jobs('mails').add('ann', { orderingKey: 'acme' });
    await run(cluster, app.jobs('mails'));
  };
  return simulate(1, ['a'], application, settings);
}

/** A client whose connections can be closed. After crash(), it reaches no broker again. */
function processOf(cluster: Cluster, options: ClientOptions = {}) {
  const { io } = cluster.options;
  const connections: FrameConnection[] = [];
  let isDead = false;
  const dialFrames: Net['dialFrames'] = (url, ...rest) => {
    const connection = io.net.dialFrames(isDead ? 'ws://a:1' : url, ...rest);
    connections.push(connection);
    return connection;
  };
  const disconnect = (): void => {
    for (const connection of connections.splice(0)) connection.destroy();
  };
  const crash = (): void => {
    isDead = true;
    disconnect();
  };
  return {
    client: new LedgerClient({ ...cluster.options, ...options, io: { ...io, net: { dialFrames } as Net } }),
    disconnect,
    crash,
  };
}

/** Resolves when its only handler has a job, so it pops no more. */
async function busyWorker(cluster: Cluster, options: ClientOptions = {}, work: WorkOptions = {}) {
  const worker = processOf(cluster, options);
  await worker.client.jobs('mails').work(hang, { concurrency: 1, ...work });
  await cluster.sleep(500);
  return worker;
}

/** Starts a worker. @returns the first job that it gets, and after how many seconds */
function nextRun(cluster: Cluster, options: ClientOptions = {}, work: WorkOptions = {}) {
  const sinceMs = cluster.nowMs();
  const mails = processOf(cluster, options).client.jobs('mails');
  return new Promise<{ body: string; attempt: number; seconds: number }>((resolve) => {
    void mails.work(
      (job, { attempt }) =>
        resolve({ body: job.text(), attempt, seconds: Math.round((cluster.nowMs() - sinceMs) / 1_000) }),
      work,
    );
  });
}

test('by default, the job of a dead worker waits for the end of its reservation', () =>
  scenario(async (cluster) => {
    (await busyWorker(cluster)).crash();
    expect((await nextRun(cluster)).seconds).toBeGreaterThanOrEqual(60);
  }, {}));

describe('with releaseOnCloseMs', () => {
  test.each([
    { where: 'in a plain queue' },
    { where: 'under the same clientId', options: { clientId: 'mailer' } },
    { where: 'with order by key', work: { ordered: 'key' as const } },
    { where: 'in a limited queue', limit: { concurrency: 1 } },
    { where: 'in a fair queue', limit: { perKey: { concurrency: 1 } } },
  ])('the job of a dead worker comes again after that time, $where', ({ options, work, limit }) =>
    scenario(async (cluster, mails) => {
      if (limit !== undefined) await mails.limit(limit);
      (await busyWorker(cluster, options, work)).crash();

      expect(await nextRun(cluster, options, work)).toEqual({ body: 'ann', attempt: 2, seconds: 3 });
    }),
  );

  test("another worker's job stays with it, and a retry keeps its time", () =>
    scenario(async (cluster, mails) => {
      await busyWorker(cluster);
      await mails.addMany(['fails', 'hangs'].map((body) => ({ body, orderingKey: 'acme' })));
      const { client, crash } = processOf(cluster);
      const backoff = { retryBackoffBaseMs: 600_000, retryBackoffCapMs: 600_000, retryJitter: false };
      await client
        .jobs('mails')
        .work((job) => (job.text() === 'fails' ? Promise.reject(new Error('no')) : hang()), backoff);
      await cluster.sleep(500);

      crash();

      expect(await nextRun(cluster)).toMatchObject({ body: 'hangs', seconds: 3 });
      await cluster.sleep(1_000);
      expect(await mails.counts()).toMatchObject({ inProgress: 1, retrying: 1 });
    }));

  test.each([1, 10])('a busy worker that reconnects %i times keeps its job until it dies', (times) =>
    scenario(async (cluster) => {
      const { disconnect, crash } = await busyWorker(cluster);
      const next = nextRun(cluster);

      for (let i = 0; i < times; i++) {
        disconnect();
        await cluster.sleep(2_000);
      }
      crash();

      expect(await next).toMatchObject({ seconds: 2 * times + 3 });
    }),
  );

  test('a new leader releases a job that was renewed with it', () =>
    scenario(async (cluster) => {
      const { crash } = await busyWorker(cluster);
      cluster.kill('a');
      cluster.start('a');
      await cluster.sleep(15_000);

      crash();

      expect(await nextRun(cluster)).toMatchObject({ seconds: 3 });
    }));

  test('a job of pop() keeps its reservation', () =>
    scenario(async (cluster) => {
      const { client, crash } = processOf(cluster);
      expect(await client.popConsumer({ group: 'mails', topic: 'mails' }).pop()).toHaveLength(1);

      crash();

      expect(await nextRun(cluster)).toMatchObject({ seconds: 60 });
    }));

  test('a job that crashes each of its workers becomes a dead letter', () =>
    scenario(async (cluster, mails) => {
      let crashes = 0;
      const restart = (): Promise<unknown> => {
        const { client, crash } = processOf(cluster);
        const handler = (): Promise<never> => {
          crashes++;
          crash();
          return restart().then(hang);
        };
        return client.jobs('mails').work(handler, { maxAttempts: 4 });
      };

      await restart();
      await cluster.sleep(6 * RELEASE_MS);

      expect(crashes).toBe(4);
      expect(await mails.counts()).toMatchObject({ deadLetter: 1, inProgress: 0, waiting: 0 });
    }));
});
