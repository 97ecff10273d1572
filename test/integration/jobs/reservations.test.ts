import { describe, expect, test } from 'vitest';
import { type JobQueue, LedgerClient, type LedgerError, type PoppedMessage } from '../../../src/index.ts';
import type { FrameConnection, Net } from '../../../src/io/net.ts';
import { decodeRequest } from '../../../src/protocol/frame.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

function scenario(run: (cluster: Cluster, mails: JobQueue, app: LedgerClient) => Promise<void>): Promise<void> {
  return simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('mails', { queues: 1 });
    await run(cluster, app.jobs('mails'), app);
  });
}

const numbered = (count: number) => Array.from({ length: count }, (_, i) => ({ body: `${i}` }));
const quiet = { onError: () => {} };

async function outage(cluster: Cluster, forMs: number): Promise<void> {
  cluster.kill('a');
  await cluster.sleep(forMs);
  cluster.start('a');
}

/** A client that can be cut off alone. Its connections lose all frames meanwhile, and break afterwards. */
function breakable(cluster: Cluster): { client: LedgerClient; dropFor(forMs: number): Promise<void> } {
  const { io } = cluster.options;
  const connections: FrameConnection[] = [];
  let isCutOff = false;
  const dialFrames: Net['dialFrames'] = (url, maxBytes, handlers) => {
    const connection = io.net.dialFrames(url, maxBytes, {
      ...handlers,
      onFrame: (...got) => isCutOff || handlers.onFrame(...got),
    });
    const send = connection.send.bind(connection);
    connection.send = (...sent) => isCutOff || send(...sent);
    connections.push(connection);
    return connection;
  };
  return {
    client: new LedgerClient({ ...cluster.options, io: { ...io, net: { dialFrames } as Net } }),
    async dropFor(forMs) {
      isCutOff = true;
      await cluster.sleep(forMs);
      isCutOff = false;
      for (const connection of connections.splice(0)) connection.destroy();
    },
  };
}

describe('an outage that is shorter than the reservation', () => {
  test.each<[string, (job: PoppedMessage) => unknown, object]>([
    ['returns', () => {}, {}],
    ['acknowledges', (job) => job.ack(), {}],
    ['gives up', (job) => job.deadLetter('invalid'), { deadLetter: 3 }],
    ['postpones', (job) => job.giveBack(600_000), { waiting: 3 }],
    ['throws', () => Promise.reject(new Error('no')), { retrying: 3 }],
  ])('repeats no job whose handler %s meanwhile', (_, end, counts) =>
    scenario(async (cluster, mails) => {
      let runs = 0;
      await mails.addMany(numbered(3));
      const handler = async (job: PoppedMessage, context: { retryDelayMs?: number | null }): Promise<void> => {
        runs++;
        context.retryDelayMs = 600_000;
        await cluster.sleep(2_000);
        await end(job);
      };
      await mails.work(handler, quiet);
      await cluster.sleep(1_000);
      await outage(cluster, 30_000);
      await cluster.sleep(90_000);
      expect(runs).toBe(3);
      expect(await mails.counts()).toMatchObject({ waiting: 0, inProgress: 0, retrying: 0, deadLetter: 0, ...counts });
    }),
  );

  test('repeats no job whose renewal is due meanwhile, and the busy worker counts as connected afterwards', () =>
    scenario(async (cluster, mails, app) => {
      let runs = 0;
      const handler = (): Promise<void> => {
        runs++;
        return cluster.sleep(150_000);
      };
      await mails.add('export');
      await mails.work(handler, { ...quiet, concurrency: 1 });
      await cluster.sleep(19_000);
      await outage(cluster, 35_000);
      await cluster.sleep(30_000);
      const { parts } = await app.admin().inspectGroup('mails');
      expect(parts[0]?.pop?.consumers).toMatchObject([{ kind: 'handler', topics: ['mails'], inProgress: 1 }]);
      await cluster.client().jobs('mails').work(handler);
      await cluster.sleep(200_000);
      expect(runs).toBe(1);
    }));

  test.each([9_900, 19_900, 59_900])(
    'repeats no job that has run for %i ms, when its renewal is almost due',
    (afterMs) =>
      scenario(async (cluster, mails) => {
        const link = breakable(cluster);
        const began = Promise.withResolvers<void>();
        let runs = 0;
        const handler = (): Promise<void> => {
          runs++;
          began.resolve();
          return cluster.sleep(150_000);
        };
        await link.client.jobs('mails').work(handler, quiet);
        await mails.add('export');
        await began.promise;
        await mails.work(handler);
        await cluster.sleep(afterMs);
        await link.dropFor(54_000);
        await cluster.sleep(200_000);
        expect(runs).toBe(1);
      }),
  );

  test.each([5_000, 40_000])(
    'costs a job whose delivery is lost for %i ms neither an attempt nor its reservation',
    (forMs) =>
      scenario(async (cluster, mails) => {
        const link = breakable(cluster);
        const attempts: number[] = [];
        await link.client.jobs('mails').work((job) => void attempts.push(job.attempts), quiet);
        await cluster.sleep(14_000);
        await Promise.all([link.dropFor(forMs), mails.add('export')]);
        expect(await mails.counts()).toMatchObject({ inProgress: 1 });
        await cluster.sleep(15_000);
        expect(attempts).toEqual([0]);
      }),
  );

  test('does not fail the ack() of a program that has asked for more time', () =>
    scenario(async (cluster, mails, app) => {
      await mails.add('export');
      const [job] = await app.popConsumer({ group: 'mails', topic: 'mails', invisibleMs: 5_000 }).pop();
      await job?.changeInvisibleTime(60_000);
      await Promise.all([outage(cluster, 30_000), job?.ack()]);
      expect(await mails.counts()).toMatchObject({ waiting: 0, inProgress: 0 });
    }));
});

test("a dead worker's job comes again a sixth later than invisibleMs at most", () =>
  scenario(async (cluster, mails) => {
    const link = breakable(cluster);
    const began = Promise.withResolvers<void>();
    await link.client.jobs('mails').work(() => new Promise(() => began.resolve()), quiet);
    await mails.add('export');
    await began.promise;
    void link.dropFor(600_000);
    let runs = 0;
    await mails.work(() => void runs++);
    await cluster.sleep(60_000);
    expect(runs).toBe(0);
    await cluster.sleep(10_500);
    expect(runs).toBe(1);
  }));

test('a handler that asks for invisibleMs again is still in progress', () =>
  scenario(async (cluster, mails) => {
    await mails.work((job) => job.changeInvisibleTime(60_000).then(() => cluster.sleep(5_000)));
    const { msgId } = await mails.add('export');
    await cluster.sleep(1_000);
    expect(await mails.state(msgId)).toMatchObject({ state: 'inProgress' });
  }));

test('while the brokers stay away, an end is given up with its reservation, or at close(), and reported', () =>
  scenario(async (cluster, mails) => {
    const errors: string[] = [];
    await mails.addMany(numbered(2));
    const options = {
      concurrency: 2,
      invisibleMs: 12_000,
      releaseTimeoutMs: 5_000,
      onError: (error: unknown) => void errors.push((error as LedgerError).code),
    };
    const worker = await mails.work((job) => cluster.sleep(job.text() === '0' ? 2_000 : 600_000), options);
    await cluster.sleep(1_000);
    worker.pause();
    cluster.kill('a');
    await cluster.sleep(14_000);
    // Only the silence of the brokers.
    expect(errors.splice(0)).toEqual(['NO_ROUTE']);
    await cluster.sleep(3_000);
    // The end of one job, and the renewal of the other.
    expect(errors).toEqual(['NO_ROUTE', 'NO_ROUTE']);
    const beganMs = cluster.nowMs();
    await worker.close();
    expect(cluster.nowMs() - beganMs).toBeLessThanOrEqual(5_000 + 2 * 3_000);
  }));

test('a leader that takes longer than requestTimeoutMs gets each acknowledgement once, and no job runs again', () =>
  scenario(async (cluster, mails) => {
    const { io } = cluster.options;
    const sent: unknown[] = [];
    const dialFrames: Net['dialFrames'] = (...dial) => {
      const connection = io.net.dialFrames(...dial);
      const send = connection.send.bind(connection);
      connection.send = (frame) => {
        const request = decodeRequest(frame);
        if (!('op' in request) || request.op !== Op.popAckRanges) return send(frame);
        sent.push(JSON.stringify(request.body.ranges));
        const copy = Uint8Array.from(frame);
        io.clock.setTimer(8_000, () => send(copy));
      };
      return connection;
    };
    const slow = new LedgerClient({ ...cluster.options, io: { ...io, net: { dialFrames } as Net } });
    const runs: string[] = [];
    await mails.addMany(numbered(3));
    await slow.jobs('mails').work((job) => cluster.sleep(500 * runs.push(job.text())), quiet);
    await cluster.sleep(150_000);
    expect(runs).toEqual(['0', '1', '2']);
    expect(new Set(sent).size).toBe(sent.length);
  }));

test('long batches with more jobs than a queue may have checkpoints run once', () =>
  scenario(async (cluster, mails) => {
    const errors: unknown[] = [];
    let runs = 0;
    const batchHandler = (jobs: readonly unknown[]): Promise<void> => {
      runs += jobs.length;
      return cluster.sleep(20_000);
    };
    await mails.addMany(numbered(4_500));
    await mails.work({ batchHandler, batchSize: 500, invisibleMs: 9_000, onError: (error) => void errors.push(error) });
    await cluster.sleep(40_000);
    expect([runs, errors]).toEqual([4_500, []]);
  }));

test('a worker that renews while it closes does not count as connected afterwards', () =>
  scenario(async (cluster, mails, app) => {
    await mails.add('export');
    const worker = await mails.work(() => cluster.sleep(4_000), { invisibleMs: 3_000 });
    await cluster.sleep(500);
    await worker.close();
    await expect(app.admin().deleteGroup('mails', { force: true })).resolves.toBeDefined();
  }));

test('a handler that has timed out can still acknowledge its job', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const queue = client().jobs('T');
    await queue.create();
    const job = await queue.add('x');
    const options = { consumeTimeoutMs: 1_000, retryBackoffBaseMs: 30_000, retryJitter: false, onError: () => {} };
    await queue.work((late) => sleep(3_000).then(() => late.ack()), options);
    await sleep(5_000);
    expect(await queue.state(job)).toMatchObject({ state: 'finished' });
  }));
