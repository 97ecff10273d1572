/** A cancelled job and a handler that stops for a shutdown are no errors, whatever the handler does about them. */
import { describe, expect, test } from 'vitest';
import type { JobContext, JobQueue, PoppedMessage } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

type Handler = (job: PoppedMessage, context: JobContext, cluster: Cluster) => Promise<unknown>;
type Work = (job: PoppedMessage, context: JobContext) => Promise<unknown>;

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener('abort', resolve));

const WORKERS = {
  'a handler': (jobs: JobQueue, work: Work) => jobs.work(work),
  'an ordered handler': (jobs: JobQueue, work: Work) => jobs.work(work, { ordered: 'key' }),
  'a batchHandler': (jobs: JobQueue, work: Work) =>
    jobs.work({ batchHandler: async ([job], context) => void (await work(job as PoppedMessage, context)) }),
};

/** The job is removed after a second, and its worker hears of it some seconds later. */
const WHILE_CANCELLED: Record<string, Handler> = {
  "throws its signal's reason": (_, { signal }) => aborted(signal).then(() => signal.throwIfAborted()),
  'throws an error of its own at the signal': (_, { signal }) =>
    aborted(signal).then(() => Promise.reject(new Error('stopped'))),
  'returns at the signal': (_, { signal }) => aborted(signal),
  'ignores the signal': (_job, _context, { sleep }) => sleep(40_000),
  'returns before the signal': (_job, _context, { sleep }) => sleep(2_000),
  'calls ack() before the signal': (job, _, { sleep }) => sleep(2_000).then(() => job.ack()),
  'calls giveBack() before the signal': (job, _, { sleep }) => sleep(2_000).then(() => job.giveBack()),
  'has asked for more time': (job, { signal }) => job.changeInvisibleTime(600_000).then(() => aborted(signal)),
  'awaits its progress': async (job, _, { sleep }) => {
    for (let step = 0; ; step++) await job.setProgress(step).then(() => sleep(300));
  },
  'does not await its progress': async (job, { signal }, { sleep }) => {
    for (let step = 0; !signal.aborted; step++) await sleep(300).then(() => void job.setProgress(step));
  },
};

const WHILE_CLOSING: Record<string, Handler> = {
  "throws the signal's reason": (_, { closing }) => aborted(closing).then(() => closing.throwIfAborted()),
  'saves its progress, and throws an error of its own': async (job, { closing }) => {
    await aborted(closing);
    await job.setProgress(1);
    throw new Error('shutting down');
  },
};

describe.each(Object.entries(WORKERS))('%s', (_, start) => {
  const running = async (cluster: Cluster, handler: Handler, keepResult = false) => {
    const jobs = cluster.client().jobs('T');
    await jobs.create({ queues: 1 });
    const attempts: number[] = [];
    const worker = await start(jobs, (job, context) => {
      attempts.push(context.attempt);
      return handler(job, context, cluster);
    });
    const { msgId } = await jobs.add('x', { orderingKey: 'k', keepResult });
    await cluster.sleep(1_000);
    return { jobs, worker, msgId, attempts };
  };

  describe.each([false, true])('whose job is cancelled (keepResult: %s)', (keepResult) => {
    test.each(Object.entries(WHILE_CANCELLED))('logs nothing if it %s', (_, handler) =>
      simulate(1, ['a'], async (cluster) => {
        const { jobs, msgId, attempts } = await running(cluster, handler, keepResult);
        expect(await jobs.remove(msgId, { force: true })).toBe(true);
        await cluster.sleep(60_000);
        expect([attempts, cluster.warnings]).toEqual([[1], []]);
      }),
    );
  });

  test.each(['returns at the signal', 'returns before the signal'])(
    'that loses its job in another way, and %s, logs that',
    (does) =>
      simulate(1, ['a'], async (cluster) => {
        const { attempts } = await running(cluster, WHILE_CANCELLED[does] as Handler);
        await cluster.client().admin().resetOffsets('T', 'T', 'first');
        await cluster.sleep(15_000);
        expect([attempts.length, cluster.warnings]).toEqual([2, [expect.stringContaining('RECEIPT_EXPIRED')]]);
      }),
  );

  test.each(Object.entries(WHILE_CLOSING))('that watches `closing` and %s logs nothing', (_, handler) =>
    simulate(1, ['a'], async (cluster) => {
      const { jobs, worker, msgId } = await running(cluster, handler);
      await worker.close();
      expect([(await jobs.state(msgId))?.state, cluster.warnings]).toEqual(['waiting', []]);
    }),
  );

  test('that fails during close() without a look at `closing` logs its error', () =>
    simulate(1, ['a'], async (cluster) => {
      const { worker } = await running(cluster, async (_, { signal }, { sleep }) => {
        await Promise.race([sleep(2_000), aborted(signal)]);
        throw new Error('the database is down');
      });
      await worker.close();
      expect(cluster.warnings).toEqual([expect.stringContaining('the database is down')]);
    }));
});

test('the handler of a pop consumer that stops at its signal during close() logs nothing', () =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    await app.producer().send({ topic: 'T', body: 'x' });
    const stops: unknown[] = [];
    const consumer = app.popConsumer({
      group: 'T',
      topic: 'T',
      consumeFromWhere: 'first',
      handler: async (_, { signal }) => {
        stops.push(await aborted(signal));
        signal.throwIfAborted();
      },
    });
    await consumer.start();
    await sleep(1_000);
    await consumer.close();
    expect([stops.length, warnings]).toEqual([1, []]);
  }));

test('a cancelled job that waits at its worker does not run', () =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    const sent = await app.producer().sendBatch(['a', 'b', 'c'].map((body) => ({ topic: 'T', body })));
    const begun: string[] = [];
    const handler = (job: PoppedMessage): Promise<void> => sleep(begun.push(job.text()) === 1 ? 40_000 : 0);
    await app.popConsumer({ group: 'T', topic: 'T', consumeFromWhere: 'first', ordered: true, handler }).start();
    await sleep(1_000);

    await app.jobs('T').remove(sent[1]?.msgId as string, { force: true });
    await sleep(60_000);
    expect([begun, warnings]).toEqual([['a', 'c'], []]);
  }));
