import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import type { Net } from '../../../src/io/net.ts';
import { type Cluster, simulate } from './cluster.ts';

/** An idle worker, whose brokers' answers take `delayMs` from now on. */
async function slowWorker(cluster: Cluster, delayMs: number, options = {}) {
  const { io } = cluster.options;
  const errors: unknown[] = [];
  let isSlow = false;
  const dialFrames: Net['dialFrames'] = (url, maxBytes, handlers) =>
    io.net.dialFrames(url, maxBytes, {
      ...handlers,
      onFrame(connection, frame) {
        const copy = Uint8Array.from(frame);
        if (isSlow) io.clock.setTimer(delayMs, () => handlers.onFrame(connection, copy));
        else handlers.onFrame(connection, frame);
      },
    });
  const client = new LedgerClient({ ...cluster.options, io: { ...io, net: { dialFrames } as Net } });
  await client.admin().createTopic('mails', { queues: 1 });
  await client
    .jobs('mails')
    .work(() => expect.unreachable(), { ...options, onError: (error) => void errors.push(error) });
  await cluster.sleep(1_000);
  isSlow = true;
  const timeToClose = async (): Promise<number> => {
    const beganMs = cluster.nowMs();
    await client.close();
    return cluster.nowMs() - beganMs;
  };
  return { errors, timeToClose };
}

test.each([100, 400, 2_000])(
  'a job that needs %i ms to reach a closing worker goes to the next one, and loses no attempt',
  (delayMs) =>
    simulate(1, ['a'], async (cluster) => {
      const { errors, timeToClose } = await slowWorker(cluster, delayMs);
      const mails = cluster.client().jobs('mails');
      await mails.add('welcome');
      await cluster.sleep(50);
      await timeToClose();
      const attempts: number[] = [];
      await mails.work((job) => void attempts.push(job.attempts));
      await cluster.sleep(1_000);
      expect({ attempts, errors }).toEqual({ attempts: [0], errors: [] });
    }),
);

test('close() waits for a frozen leader only for 5 s', () =>
  simulate(1, ['a'], async (cluster) => {
    const { timeToClose } = await slowWorker(cluster, 600_000);
    expect(await timeToClose()).toBeLessThan(5_500);
  }));

test('an idle worker does not wait for a broker group that is down', () =>
  simulate(1, ['a'], async (cluster) => {
    const { timeToClose } = await slowWorker(cluster, 1);
    cluster.kill('a');
    await cluster.sleep(100);
    expect(await timeToClose()).toBeLessThan(500);
  }));

test('close() ends a pop that has moved on to the next leader', () =>
  simulate(1, ['a'], async (cluster) => {
    const { timeToClose } = await slowWorker(cluster, 300, { releaseTimeoutMs: 40_000 });
    const closed = timeToClose();
    await cluster.sleep(250);
    cluster.kill('a');
    cluster.start('a');
    expect(await closed).toBeLessThan(4_000);
  }));
