import { expect, onTestFinished, test, vi } from 'vitest';
import { Reader } from '../../../src/broker/streams/pull/reader.ts';
import { BLOCK_BYTES } from '../../../src/log/layout.ts';
import { simulate } from './cluster.ts';

const JOBS = 1_200;

test.each([
  { queues: 8, fair: false },
  { queues: 24, fair: false },
  { queues: 8, fair: true },
])('a backlog with a write group for each job is read from the files once: %j', ({ queues, fair }) =>
  simulate(1, ['a'], async ({ client, sleep, kill, start }) => {
    const app = client();
    await app.admin().createTopic('T', { queues });
    const jobs = app.jobs('T');
    if (fair) await jobs.fair();
    for (let i = 0; i < JOBS; i++) await jobs.add(`${i}`, { orderingKey: `tenant ${i}` });
    kill('a');
    start('a');
    await sleep(3_000);
    const reads = vi.spyOn(Reader.prototype, 'readInto');
    onTestFinished(() => reads.mockRestore());
    const handled = new Set<string>();
    await jobs.work((job) => void handled.add(job.text()));
    await sleep(2_000);
    expect(handled.size).toBe(JOBS);
    expect(reads.mock.calls.reduce((sum, [into]) => sum + into.length, 0) / JOBS / BLOCK_BYTES).toBeCloseTo(1, 0);
    expect(reads.mock.calls.length).toBeLessThan(JOBS / 10);
  }),
);
