import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  defineTopic,
  type JobBatchHandler,
  type JobQueue,
  type LedgerError,
  NonRetryableError,
  type PoppedMessage,
} from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';

const QUIET = { onError: () => {} };
const numbered = (count: number) => Array.from({ length: count }, (_, i) => ({ body: `${i}`, keepResult: true }));
const highestFirst = (a: PoppedMessage, b: PoppedMessage) => Number(b.text()) - Number(a.text());
const withQueue = (run: (jobs: JobQueue, cluster: Cluster) => Promise<void>) =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('T', { queues: 4 });
    await run(client.jobs('T'), cluster);
  });

const link = async (job: PoppedMessage) => `link ${job.text()}`;

describe('the results of a batch', () => {
  const outcomesOf = async (jobs: JobQueue, batchHandler: JobBatchHandler, keepResult: true | 'state' = true) => {
    const added = await jobs.addMany(numbered(3).map((job) => ({ ...job, keepResult })));
    await jobs.work({ ...QUIET, batchHandler });
    return Promise.all(added.map((job) => jobs.outcome(job)));
  };

  test('are the arguments of ack(), in any order', () =>
    withQueue(async (jobs) => {
      const outcomes = await outcomesOf(jobs, (batch) =>
        Promise.all(batch.toSorted(highestFirst).map((job) => link(job).then(job.ack, job.fail))),
      );
      expect(outcomes.map(({ result }) => result)).toEqual(['link 0', 'link 1', 'link 2']);
    }));

  test.each<[string, JobBatchHandler]>([
    ['nothing', () => {}],
    ['a list of nothing', (batch) => Promise.all(batch.map(async () => {}))],
    ['a settled list of nothing', (batch) => Promise.allSettled(batch.map(async () => {}))],
  ])('are empty if it returns %s', (_, batchHandler) =>
    withQueue(async (jobs) => {
      const outcomes = await outcomesOf(jobs, batchHandler);
      expect(outcomes.map(({ state, result }) => [state, result])).toEqual(Array(3).fill(['finished', undefined]));
    }),
  );

  describe.each<[string, JobBatchHandler]>([
    ['Promise.all()', (batch) => Promise.all(batch.map(link))],
    ['Promise.allSettled()', (batch) => Promise.allSettled(batch.map(link))],
    ['a list of promises', (batch) => batch.map(link)],
    ['a list of nulls', (batch) => batch.map(() => null)],
    ['one value', () => ({ rows: [] })],
  ])('are not in %s:', (_, batchHandler) => {
    test('a job that would lose its value becomes a dead letter, which names ack(result)', () =>
      withQueue(async (jobs) => {
        const dead = { state: 'deadLetter', reason: expect.stringContaining('job.ack(result)') };
        expect(await outcomesOf(jobs, batchHandler)).toMatchObject([dead, dead, dead]);
      }));

    test("a job with keepResult: 'state' finishes", () =>
      withQueue(async (jobs) => {
        const outcomes = await outcomesOf(jobs, batchHandler, 'state');
        expect(outcomes.map(({ state }) => state)).toEqual(['finished', 'finished', 'finished']);
      }));
  });

  test('are lost only by the jobs without an ack()', () =>
    withQueue(async (jobs) => {
      const outcomes = await outcomesOf(jobs, async (batch) => {
        await batch.find((job) => job.text() === '1')?.ack('own');
        return 'of nobody';
      });
      expect(outcomes.map(({ state, result }) => result ?? state)).toEqual(['deadLetter', 'own', 'deadLetter']);
    }));

  test('must match the schema, also if the handler gives none', () =>
    withQueue(async (_, { client }) => {
      const jobs = client().jobs(defineTopic('T', z.string(), { reply: z.number() }));
      const added = await jobs.addMany(numbered(2));
      await jobs.work({ ...QUIET, batchHandler: (batch) => batch.find(({ data }) => data === '0')?.ack(7) });

      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ state, result }) => result ?? state)).toEqual([7, 'deadLetter']);
    }));
});

test('each job of a batch can have another outcome, and onError gets only those that have failed', () =>
  withQueue(async (jobs, { sleep }) => {
    const reports: string[] = [];
    const added = await jobs.addMany(numbered(5));
    await jobs.work({
      retryBackoffBaseMs: 60_000,
      retryJitter: false,
      onError: (error, failed) => reports.push(`${failed?.message.text()}: ${error}`),
      async batchHandler(batch) {
        const [, back, dead, failing, finished] = batch.toSorted(highestFirst).reverse();
        failing?.fail(new NonRetryableError('its own'));
        await Promise.all([back?.giveBack(60_000), dead?.deadLetter('no'), finished?.ack('done')]);
        throw new Error('of the call');
      },
    });
    await sleep(2_000);

    const states = await Promise.all(added.map(async ({ msgId }) => (await jobs.state(msgId as string))?.state));
    expect(states).toEqual(['retrying', 'waiting', 'deadLetter', 'deadLetter', 'finished']);
    expect(reports.sort((a, b) => a.localeCompare(b))).toEqual([
      '0: Error: of the call',
      '3: NonRetryableError: its own',
    ]);
  }));

test('the signal of a batch is aborted when its last job is removed, and not at its first', () =>
  withQueue(async (jobs, { sleep }) => {
    const begun = Promise.withResolvers<{ batch: readonly PoppedMessage[]; signal: AbortSignal }>();
    await jobs.addMany(numbered(3));
    await jobs.work({
      ...QUIET,
      batchHandler: (batch, { signal }) => new Promise(() => begun.resolve({ batch, signal })),
    });
    const { batch, signal } = await begun.promise;

    const aborted: boolean[] = [];
    for (const { msgId } of batch) {
      await jobs.remove(msgId, { force: true });
      await sleep(15_000);
      aborted.push(signal.aborted);
    }
    expect(aborted).toEqual([false, false, true]);
  }));

describe('the parts of a split batch', () => {
  /** The batch fails once, so each job makes its last attempt alone. */
  async function startSplitting(jobs: JobQueue, work: () => Promise<void>) {
    await jobs.addMany(numbered(10));
    return jobs.work({
      ...QUIET,
      concurrency: 2,
      maxAttempts: 2,
      retryJitter: false,
      consumeTimeoutMs: 60_000,
      batchHandler: (_, { attempt }) => (attempt === 1 ? 'FAILURE' : work()),
    });
  }

  test('keep to the concurrency, and their time limit begins with their call', () =>
    withQueue(async (jobs, { sleep }) => {
      const calls = { all: 0, running: 0, most: 0 };
      await startSplitting(jobs, async () => {
        calls.all++;
        calls.most = Math.max(calls.most, ++calls.running);
        await sleep(40_000);
        calls.running--;
      });

      await jobs.idle({ timeoutMs: 300_000 });
      expect(calls).toEqual({ all: 10, running: 0, most: 2 });
      expect((await jobs.counts()).deadLetter).toBe(0);
    }));

  test('go to another worker at close(), and lose no attempt', () =>
    withQueue(async (jobs, { sleep }) => {
      const worker = await startSplitting(jobs, () => sleep(3_000));
      await sleep(2_500);
      await worker.close();

      const attempts: number[] = [];
      await jobs.work((_, { attempt }) => void attempts.push(attempt));
      await jobs.idle({ timeoutMs: 5_000 });
      expect(attempts).toEqual(Array(8).fill(2));
    }));
});

describe.each(['handler', 'batchHandler'])('setProgress() in a %s', (kind) => {
  describe.each([true, false])('that has reported before: %s', (hasReported) => {
    test.each(['its time limit', 'close()', 'giveBack()'])('rejects after %s, and stores nothing', (end) =>
      withQueue(async (jobs, { sleep }) => {
        const late = Promise.withResolvers<string>();
        const handler = async (job: PoppedMessage) => {
          if (hasReported) await job.setProgress('early');
          if (end === 'giveBack()') await job.giveBack(60_000);
          await sleep(10_000);
          void job.setProgress('not awaited');
          late.resolve(await job.setProgress('late').then(String, ({ code }: LedgerError) => code));
        };
        const options = {
          ...QUIET,
          consumeTimeoutMs: end === 'its time limit' ? 5_000 : 0,
          releaseTimeoutMs: 5_000,
          retryBackoffBaseMs: 60_000,
          retryJitter: false,
        };
        const { msgId } = await jobs.add('report');
        const worker = await (kind === 'handler'
          ? jobs.work(handler, options)
          : jobs.work({ ...options, batchHandler: (batch) => Promise.all(batch.map(handler)) }));
        await sleep(1_000);
        if (end === 'close()') await worker.close();

        expect(await late.promise).toBe('RECEIPT_EXPIRED');
        await sleep(1_000);
        expect((await jobs.state(msgId))?.progress).toBe(hasReported ? 'early' : undefined);
      }),
    );
  });
});
