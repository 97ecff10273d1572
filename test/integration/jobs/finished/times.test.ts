import { expect, test } from 'vitest';
import { jobTimes } from '../../../../src/client/admin/job-times.ts';
import { inLab, range } from '../moves/lab.ts';
import { finishedIn } from './scene.ts';

const roughly = (ms: number): unknown => expect.closeTo(ms, -2.5);

test('times() tells for each tag how long its jobs have waited and run', () =>
  inLab(async ({ queue, sleep, port }) => {
    expect(await queue.times()).toEqual({ sinceMs: null, tags: [], failed: [] });
    await queue.add('500');
    await sleep(2_000);
    await queue.addMany(range(20).map((i) => ({ body: `${(i + 1) * 1_000}`, tag: 'pdf' })));
    await queue.work((job) => sleep(Number(job.text())), { concurrency: 32 });
    await queue.idle();

    const all = (ms: number): unknown => ({ median: roughly(ms), p95: roughly(ms), max: roughly(ms) });
    const durationMs = { median: roughly(10_000), p95: roughly(19_000), max: roughly(20_000) };
    expect(await queue.times()).toEqual({
      sinceMs: (await finishedIn(queue)).at(-1)?.sinceMs,
      tags: [
        { tag: 'pdf', jobs: 20, waitedMs: all(0), durationMs },
        { tag: undefined, jobs: 1, waitedMs: all(2_000), durationMs: all(500) },
      ],
      failed: [],
    });

    const { tags } = await jobTimes(port, 'q', 'q', { jobs: 3, readMs: 1_000 });
    expect(tags).toMatchObject([{ jobs: 3, durationMs: { median: roughly(19_000) } }]);
  }));

test('a broker group that is down is named, and delays times() only once', () =>
  inLab(async ({ create, kill, nowMs }) => {
    const spread = await create('spread', ['a', 'b'], { queues: 1 });
    await spread.work(() => {});
    for (const brokerName of ['a', 'b'])
      await spread.addMany(range(450).map(() => ({ body: '', queue: { topic: 'spread', brokerName, queueId: 0 } })));
    await spread.idle();
    expect((await spread.times()).tags).toMatchObject([{ jobs: 900 }]);

    kill('b');
    const startMs = nowMs();
    expect(await spread.times()).toMatchObject({ tags: [{ jobs: 450 }], failed: [{ brokerName: 'b' }] });
    expect(nowMs() - startMs).toBeLessThan(20_000);
  }));
