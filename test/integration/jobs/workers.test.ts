import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  defineTopic,
  type JobContext,
  type JobQueue,
  type LedgerClient,
  type LedgerError,
  type PopConsumer,
} from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR_MS = 3_600_000;

function scenario(run: (cluster: Cluster, mails: JobQueue, app: LedgerClient) => Promise<void>): () => Promise<void> {
  return () =>
    simulate(1, ['a'], async (cluster) => {
      const app = cluster.client();
      await app.admin().createTopic('mails', { queues: 4 });
      await run(cluster, app.jobs('mails'), app);
    });
}

const numbered = (count: number, options = {}) =>
  Array.from({ length: count }, (_, i) => ({ body: `${i}`, ...options }));
const lettersOf = async (app: LedgerClient) => (await app.admin().deadLetters('mails').list()).letters;

/** A call that is cancelled by its signal, like fetch(). */
function call({ sleep }: Cluster, ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(signal.reason));
    void sleep(ms).then(resolve);
  });
}

describe('a deployment', () => {
  test(
    'repeats no job whose handler passes its signal on',
    scenario(async (cluster, mails) => {
      let sent = 0;
      const handler = (_: unknown, { signal }: JobContext): Promise<void> => {
        sent++;
        return call(cluster, 300, signal);
      };
      await mails.addMany(numbered(200));
      const old = cluster.client();
      await old.jobs('mails').work(handler, { maxAttempts: 1 });
      await cluster.sleep(1_000);
      await old.close();
      expect(sent).toBeLessThan(200);
      await mails.work(handler, { maxAttempts: 1 });
      await cluster.sleep(10_000);
      expect(sent).toBe(200);
    }),
  );

  test(
    'tells a long job at once, aborts it after releaseTimeoutMs, and counts no attempt',
    scenario(async (cluster, mails) => {
      const contexts: JobContext[] = [];
      const handler = (_: unknown, context: JobContext): Promise<void> => {
        contexts.push({ ...context });
        return call(cluster, 600_000, context.signal);
      };
      await mails.add('export');
      const worker = await mails.work(handler, { maxAttempts: 1, releaseTimeoutMs: 5_000 });
      await cluster.sleep(1_000);
      const closed = worker.close();
      await cluster.sleep(4_000);
      expect(contexts).toMatchObject([{ closing: { aborted: true }, signal: { aborted: false } }]);
      await closed;
      await mails.work(handler);
      await cluster.sleep(1_000);
      expect(contexts).toMatchObject([{ signal: { aborted: true } }, { attempt: 1, closing: { aborted: false } }]);
    }),
  );

  test(
    'gives up no job with a new tag and a new body, while three of four workers are old',
    scenario(async (cluster, mails, app) => {
      const old = defineTopic('mails', z.object({ to: z.string() }));
      const codes = new Set<string>();
      const attempts: number[] = [];
      const options = { maxAttempts: 1, onError: (error: unknown) => void codes.add((error as LedgerError).code) };
      for (let i = 0; i < 3; i++)
        await cluster
          .client()
          .jobs(old)
          .work({ welcome: () => {} }, options);
      await mails.work({ welcome: () => {}, survey: (_, { attempt }) => void attempts.push(attempt) }, options);
      for (let i = 0; i < 100; i++) await Promise.all([mails.add({}, { tag: 'survey' }), cluster.sleep(10)]);
      await cluster.sleep(60_000);
      expect(attempts).toEqual(Array(100).fill(1));
      expect([...codes]).toEqual(['UNKNOWN_TAG']);
      expect(await lettersOf(app)).toEqual([]);
    }),
  );

  test(
    'may start workers before brokers',
    scenario(async (cluster, mails) => {
      const [errors, ran]: [unknown[], string[]] = [[], []];
      await mails.add('a');
      cluster.kill('a');
      const started = cluster
        .client()
        .jobs('mails')
        .work((job) => void ran.push(job.text()), { onError: (error) => errors.push(error) });
      const impatient = cluster.client();
      const givenUp = impatient
        .jobs('mails')
        .work(() => {})
        .catch((error: unknown) => error);
      await cluster.sleep(100_000);
      expect(errors[0]).toMatchObject({ code: 'NO_ROUTE' });
      await impatient.close();
      expect(await givenUp).toMatchObject({ code: 'CLOSED' });
      cluster.start('a');
      await started;
      await cluster.sleep(1_000);
      expect(ran).toEqual(['a']);
    }),
  );
});

test(
  'a job whose tag no worker knows fails after an hour',
  scenario(async (cluster, mails, app) => {
    const { msgId } = await mails.add('x', { tag: 'toString' });
    await mails.work({ welcome: () => {} }, { maxAttempts: 1 });
    await cluster.sleep(HOUR_MS - 60_000);
    expect(await lettersOf(app)).toEqual([]);
    await cluster.sleep(120_000);
    expect(await mails.state(msgId)).toMatchObject({
      state: 'deadLetter',
      reason: expect.stringContaining('the tag "toString"'),
    });
  }),
);

describe('a batchHandler', () => {
  test(
    'gets full batches from all queues, the rest after its wait, and runs `concurrency` at once',
    scenario(async (cluster, mails) => {
      const sizes: number[] = [];
      let [running, most] = [0, 0];
      for (const { body } of numbered(95)) await mails.add(body);
      const batchHandler = async (jobs: readonly unknown[]): Promise<void> => {
        sizes.push(jobs.length);
        most = Math.max(most, ++running);
        await cluster.sleep(2_000);
        running--;
      };
      const worker = await mails.work({ batchHandler, batchSize: 10, batchWaitMs: 500, concurrency: 2 });
      await cluster.sleep(15_000);
      expect(sizes).toEqual([...Array(9).fill(10), 5]);
      for (let i = 0; i < 5; i++) await Promise.all([mails.add('late'), cluster.sleep(600)]);
      expect([most, worker.concurrency]).toEqual([2, 2]);
    }),
  );

  const failing = (body: string): Promise<void> => (body === '1' ? Promise.reject(new Error('no')) : Promise.resolve());
  test.each<[string, (bodies: string[], context: JobContext) => unknown, string]>([
    ['throws', () => Promise.reject(new Error('no')), '012'],
    ['returns a rejection', (bodies) => Promise.allSettled(bodies.map(failing)), '012'],
    [
      'asks for one retry',
      (bodies) => Promise.allSettled(bodies.map((body) => body === '1' && 'RECONSUME_LATER')),
      '012',
    ],
    ['returns other work that has succeeded', () => Promise.allSettled([failing('0')]), ''],
    ['returns rows with a status', (bodies) => bodies.map((id) => ({ id, status: 'rejected' })), ''],
    ['sets ackIndex', (_, context) => Object.assign(context, { ackIndex: 0 }), '012'],
  ])('that %s fails the right jobs', (_, result, failed) =>
    scenario(async (cluster, mails, app) => {
      await mails.addMany(numbered(3, { orderingKey: 'k' }));
      await mails.work({
        batchHandler: async (jobs, context) =>
          result(
            jobs.map((job) => job.text()),
            context,
          ),
        maxAttempts: 1,
      });
      await cluster.sleep(2_000);
      expect((await lettersOf(app)).map(({ message }) => message.text()).sort()).toEqual([...failed]);
      expect((await app.admin().backlog('mails', 'mails')).lag).toBe(0);
    })(),
  );

  test.each([[['lasting']], [[]]])('does not get the jobs that have expired while it was gathered, but %j', (lasting) =>
    scenario(async (cluster, mails) => {
      const [batches, expired]: [string[][], string[]] = [[], []];
      await mails.addMany([{ body: 'brief', ttlMs: 2_000 }, ...lasting.map((body) => ({ body }))]);
      await mails.work({
        batchHandler: (jobs) => void batches.push(jobs.map((job) => job.text())),
        batchWaitMs: 5_000,
        onExpired: (job) => void expired.push(job.text()),
      });
      await cluster.sleep(7_000);
      expect([batches, expired]).toEqual([lasting.map((body) => [body]), ['brief']]);
      expect(await mails.counts()).toMatchObject({ waiting: 0, inProgress: 0 });
    })(),
  );

  test(
    'that hangs loses its place after consumeTimeoutMs',
    scenario(async (cluster, mails, app) => {
      let calls = 0;
      await mails.addMany(numbered(3));
      const batchHandler = (): Promise<void> | null => (calls++ === 0 ? new Promise(() => {}) : null);
      await mails.work({ batchHandler, concurrency: 1, consumeTimeoutMs: 5_000 });
      await cluster.sleep(10_000);
      expect((await app.admin().backlog('mails', 'mails')).lag).toBe(0);
    }),
  );

  test.each<[string, (worker: PopConsumer, mails: JobQueue) => unknown]>([
    ['close()', (worker) => worker.close()],
    ['pause()', (worker) => worker.pause()],
    ['a pause of the queue', (_, mails) => mails.pause({ forMs: 4_000 })],
  ])('does not get the jobs that were gathered at %s, and they lose no attempt', (_, stop) =>
    scenario(async (cluster, mails) => {
      const attempts: number[] = [];
      await mails.addMany(numbered(3));
      const worker = await mails.work({ batchHandler: () => void attempts.push(-1), batchWaitMs: 3_000 });
      await cluster.sleep(1_000);
      await stop(worker, mails);
      await cluster.sleep(3_000);
      await worker.close();
      await mails.work((_, { attempt }) => void attempts.push(attempt));
      await cluster.sleep(5_000);
      expect(attempts).toEqual([1, 1, 1]);
    })(),
  );
});
