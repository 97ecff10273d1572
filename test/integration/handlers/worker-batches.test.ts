import { inspect } from 'node:util';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  defineTopic,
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

describe('the results of a batch that returns', () => {
  const link = async (job: PoppedMessage) => `link ${job.text()}`;
  const OWN = ['link 0', 'link 1', 'link 2'];
  const NONE = [undefined, undefined, undefined];

  test.each<[string, (batch: readonly PoppedMessage[]) => unknown, unknown[]]>([
    ['Promise.all()', (batch) => Promise.all(batch.map(link)), OWN],
    ['Promise.allSettled()', (batch) => Promise.allSettled(batch.map(link)), OWN],
    ['a list of promises', (batch) => batch.map(link), OWN],
    ['a list of lists', (batch) => batch.map((job) => [job.text()]), [['0'], ['1'], ['2']]],
    ['too few values', (batch) => Promise.all(batch.slice(1).map(link)), NONE],
    ['too few settled values', (batch) => Promise.allSettled(batch.slice(1).map(link)), NONE],
    ['Promise.all() over an emptied list', (batch) => Promise.all((batch as PoppedMessage[]).splice(0).map(link)), OWN],
    [
      'Promise.all() over a list that it clears',
      (batch) => Promise.all(batch.map(link)).finally(() => Object.assign(batch, { length: 0 })),
      OWN,
    ],
    ['nothing', () => {}, [undefined, undefined, undefined]],
  ])('%s', (_, batchHandler, results) =>
    withQueue(async (jobs) => {
      const errors: string[] = [];
      const added = await jobs.addMany(numbered(3));
      await jobs.work({ batchHandler, onError: (error) => errors.push(String(error)) });

      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ state, result }) => [state, result])).toEqual(
        results.map((result) => ['finished', result]),
      );
      expect(errors).toEqual(results === NONE ? [expect.stringContaining('2 results for a batch of 3')] : []);
    }),
  );
});

test('a batchHandler that sorts its list before it reads it has exact verdicts and results, and no report', () =>
  withQueue(async (jobs) => {
    const done: string[] = [];
    const errors: string[] = [];
    const busy = new Set(['0', '3', '6']);
    let calls = 0;
    const work = async (job: PoppedMessage) => {
      if (busy.delete(job.text())) throw new Error('busy');
      done.push(job.text());
      return job.text();
    };
    const added = await jobs.addMany(numbered(9));
    await jobs.work({
      batchSize: 3,
      concurrency: 1,
      batchHandler: (batch) => {
        if (calls++ === 0) throw new Error('down');
        return Promise.allSettled((batch as PoppedMessage[]).sort(highestFirst).map(work));
      },
      onError: (error) => errors.push(String(error)),
    });

    const texts = numbered(9).map(({ body }) => body);
    expect(await Promise.all(added.map((job) => jobs.result(job)))).toEqual(texts);
    expect(done.sort((a, b) => a.localeCompare(b))).toEqual(texts);
    expect(new Set(errors)).toEqual(new Set(['Error: down', 'Error: busy']));
  }));

test('the list of a batchHandler prints and compares as a plain list', () =>
  withQueue(async (jobs) => {
    const handed = Promise.withResolvers<readonly PoppedMessage[]>();
    await jobs.addMany(numbered(3));
    await jobs.work({ batchHandler: (batch) => handed.resolve(batch) });
    const list = await handed.promise;

    expect(list).toHaveLength(3);
    expect(inspect(list)).toBe(inspect([...list]));
    expect(list).toStrictEqual([...list]);
  }));

describe('a batchHandler that knows an earlier order of the list that it sorts', () => {
  /** @returns the earlier order and the sorted one */
  const sort = (list: PoppedMessage[]) => ({ earlier: [...list], sorted: list.sort(highestFirst) });
  const ORDERS: [string, (list: PoppedMessage[]) => PoppedMessage[]][] = [
    ['the sorted order', (list) => sort(list).sorted],
    ['the earlier order', (list) => sort(list).earlier],
    ['the order before reverse()', (list) => list.reverse().toReversed()],
    ['the earlier order, after two sorts', (list) => sort(list.sort((a, b) => highestFirst(b, a))).earlier],
  ];

  test.each(ORDERS)('gives up only its bad job if it answers in %s', (_, ordered) =>
    withQueue(async (jobs) => {
      const work = async (job: PoppedMessage) => {
        if (job.text() === '0') throw new NonRetryableError('no such account');
      };
      const added = await jobs.addMany(numbered(4));
      const batchHandler = (batch: readonly PoppedMessage[]) =>
        Promise.allSettled(ordered(batch as PoppedMessage[]).map(work));
      await jobs.work({ batchHandler, ...QUIET });

      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ state }) => state)).toEqual(['deadLetter', 'finished', 'finished', 'finished']);
    }),
  );

  test.each(ORDERS)('gives up only its bad job with the delay level -1, if it answers in %s', (_, ordered) =>
    withQueue(async (jobs) => {
      const added = await jobs.addMany(numbered(4));
      await jobs.work({
        ...QUIET,
        batchHandler: (batch, context) => {
          context.delayLevelWhenNextConsume = -1;
          return ordered(batch as PoppedMessage[]).map(async (job) => job.text() === '0' && Promise.reject('bad'));
        },
      });

      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ state }) => state)).toEqual(['deadLetter', 'finished', 'finished', 'finished']);
    }),
  );

  test.each(ORDERS)('has its failed job retried if it answers in %s', (_, ordered) =>
    withQueue(async (jobs) => {
      const done: string[] = [];
      const work = async (job: PoppedMessage) => {
        if (job.text() === '0' && job.reconsumeTimes === 0) throw new Error('the database was busy');
        done.push(job.text());
      };
      const added = await jobs.addMany(numbered(4));
      const batchHandler = (batch: readonly PoppedMessage[]) =>
        Promise.allSettled(ordered(batch as PoppedMessage[]).map(work));
      await jobs.work({ batchHandler, ...QUIET });

      await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(done.sort((a, b) => a.localeCompare(b))).toEqual(['0', '1', '2', '3', '3']);
    }),
  );

  test.each<[string, (list: PoppedMessage[]) => PoppedMessage[]]>([
    ['keeps', (list) => sort(list).sorted],
    ['empties', (list) => sort(list).sorted.splice(0)],
  ])('and %s it, has results in the sorted order, with one report', (_, sorted) =>
    withQueue(async (jobs) => {
      const errors: string[] = [];
      const added = await jobs.addMany(numbered(6));
      await jobs.work({
        batchSize: 3,
        batchHandler: (batch) => sorted(batch as PoppedMessage[]).map((job) => job.text()),
        onError: (error) => errors.push(String(error)),
      });

      expect(await Promise.all(added.map((job) => jobs.result(job)))).toEqual(['0', '1', '2', '3', '4', '5']);
      expect(errors).toEqual([expect.stringContaining('has sorted its list in place')]);
    }),
  );
});

test.each(['unshift', 'push'] as const)(
  'after a job is put back with %s(), results follow the last certain order, with a report',
  (putBack) =>
    withQueue(async (jobs) => {
      const errors: string[] = [];
      const added = await jobs.addMany(numbered(3));
      const batchHandler = (batch: readonly PoppedMessage[]): string[] => {
        const list = (batch as PoppedMessage[]).reverse();
        const links = list.map((job) => `link ${job.text()}`);
        list[putBack](...list.splice(0, 1));
        list.splice(0);
        return links;
      };
      await jobs.work({ batchHandler, onError: (error) => errors.push(String(error)) });

      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ result }) => result)).toEqual(['link 0', 'link 1', 'link 2']);
      expect(errors).toEqual([expect.stringContaining('has put some back')]);
    }),
);

test.each<[boolean | 'state', number]>([
  [true, 1],
  ['state', 0],
])('with keepResult: %s, a value that all callers of a batch share is reported %i times', (keepResult, reports) =>
  withQueue(async (jobs) => {
    const errors: string[] = [];
    const added = await jobs.addMany(numbered(6).map(({ body }) => ({ body, keepResult })));
    await jobs.work({ batchSize: 3, batchHandler: () => 'stored', onError: (error) => errors.push(String(error)) });

    const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
    expect(outcomes.map(({ state, result }) => [state, result])).toEqual(
      Array(6).fill(['finished', reports > 0 ? 'stored' : undefined]),
    );
    expect(errors).toEqual(Array(reports).fill(expect.stringContaining('a value that is no list')));
  }),
);

describe('a list with a failure, and with the length of its batch,', () => {
  const failingSecond = (length: number) =>
    Promise.allSettled(Array.from({ length }, async (_, i) => i === 1 && Promise.reject('down')));

  test('fails all jobs in a worker that has had only these retries', () =>
    withQueue(async (jobs, { sleep }) => {
      await jobs.addMany(numbered(2));
      const first = await jobs.work({
        ...QUIET,
        retryBackoffBaseMs: 5_000,
        retryJitter: false,
        batchHandler: () => 'FAILURE',
      });
      await sleep(1_000);
      await first.close();

      await jobs.work({ ...QUIET, maxAttempts: 3, batchHandler: () => failingSecond(2) });
      await jobs.idle();
      expect((await jobs.counts()).deadLetter).toBe(2);
    }));

  test('fails one job again, once the lists have followed the size of their batches', () =>
    withQueue(async (jobs) => {
      const lengths = [2, 2, 3, 2];
      await jobs.work({ ...QUIET, maxAttempts: 1, batchHandler: () => failingSecond(lengths.shift() as number) });

      const dead: number[] = [];
      for (const size of [4, 2, 3, 2]) {
        const outcomes = await Promise.all((await jobs.addMany(numbered(size))).map((job) => jobs.outcome(job)));
        dead.push(outcomes.filter(({ state }) => state === 'deadLetter').length);
      }
      expect(dead).toEqual([4, 2, 1, 1]);
    }));
});

test('a job that its batch has acknowledged before an error needs no result that matches the schema', () =>
  withQueue(async (_, { client }) => {
    const jobs = client().jobs(defineTopic('T', z.string(), { reply: z.number() }));
    const added = await jobs.addMany(numbered(2));
    await jobs.work({
      ...QUIET,
      maxAttempts: 1,
      batchHandler: (_, context) => Object.assign(context, { ackIndex: 0 }) && 'FAILURE',
    });
    const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
    expect(outcomes.map(({ state }) => state).sort()).toEqual(['deadLetter', 'finished']);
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
