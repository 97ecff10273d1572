import { afterEach, expect, test, vi } from 'vitest';
import { EndReader } from '../../../src/broker/jobs/ends/end-reader.ts';
import { simulate } from './cluster.ts';
import { ENDS } from './ends.ts';

afterEach(() => void vi.restoreAllMocks());

test.each(ENDS)('outcome() is woken by $name', ({ options, end, state, withinMs }) =>
  simulate(1, ['a'], async ({ client, sleep, nowMs }) => {
    const app = client();
    await app.admin().createTopic('T');
    const jobs = app.jobs('T', { keepResult: true });
    const added = await jobs.add('x', options);
    const outcome = jobs.outcome(added);
    await sleep(4_200);

    await end(app, added);
    const endedMs = nowMs();
    expect((await outcome).state).toBe(state);
    expect(nowMs() - endedMs).toBeLessThan(withinMs);
  }),
);

test('callers cost no reads while they wait, also for delayed jobs and after a restart', () =>
  simulate(1, ['a'], async ({ client, sleep, kill, start }) => {
    const app = client();
    await app.admin().createTopic('T');
    const jobs = app.jobs('T', { keepResult: true });
    const kinds = [{}, { delayMs: 60_000 }, { delayTimeLevel: 5 }];
    const added = await jobs.addMany(kinds.flatMap((kind) => Array(20).fill({ body: 'x', ...kind })));
    const outcomes = Promise.all(added.map((job) => jobs.outcome(job, { timeoutMs: 90_000 })));
    kill('a');
    start('a');
    await sleep(15_000);

    const reads = vi.spyOn(EndReader.prototype, 'read');
    await sleep(20_000);
    expect(reads).not.toHaveBeenCalled();
    await jobs.work(() => 'done');
    expect(new Set((await outcomes).map(({ result }) => result))).toEqual(new Set(['done']));
  }));
