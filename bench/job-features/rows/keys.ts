import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkCounts, drain } from '../ours.ts';
import type { Row } from '../row.ts';
import { drainRate, numberOf } from '../work.ts';
import { PLAIN_WORKER } from './worker.ts';

const TENANTS = 200;
const HANDLER_MS = 10;
/** So many keys that each job has its own. */
const EACH = Number.POSITIVE_INFINITY;

const keyed = (keys: number) => (at: number) => ({ orderingKey: `key-${at % keys}` });
const nameOf = (keys: number): string => (keys === EACH ? 'each' : String(keys));
const wordsOf = (keys: number): string => (keys === EACH ? 'a key for each job' : `${keys} key${keys > 1 ? 's' : ''}`);

const byKey = (keys: number, size: number): Row => ({
  name: `by-key-${nameOf(keys)}`,
  title: `order by key: ${wordsOf(keys)}`,
  size,
  plain: PLAIN_WORKER,
  async ours(ours, jobs) {
    const queue = await ours.filled(jobs, keyed(keys));
    let overtakers = 0;
    const rate = await drainRate(jobs, (done) =>
      queue.work(
        (job) => {
          const at = numberOf(job.text());
          if (at >= keys && !done.has(at - keys)) overtakers++;
          done.add(at);
        },
        { ordered: 'key' },
      ),
    );

    assert.equal(overtakers, 0, 'jobs have overtaken an earlier one with their key');
    await checkCounts(queue);
    return rate;
  },
});

const fair = (keys: number, size: number): Row => ({
  name: `fair-${nameOf(keys)}`,
  title: `fair: ${wordsOf(keys)}`,
  size,
  plain: PLAIN_WORKER,
  async ours(ours, jobs) {
    const queue = await ours.filled(jobs, keyed(keys));
    await queue.fair();
    return drain(queue, jobs);
  },
});

const slowHandlers = (concurrency: number, isFair: boolean): Row => ({
  name: `fair-${concurrency}-handlers`,
  title: `fair: ${TENANTS} keys, ${concurrency} handlers of ${HANDLER_MS} ms`,
  size: 70 * concurrency,
  ...(isFair && { plain: slowHandlers(concurrency, false) }),
  async ours(ours, jobs) {
    const queue = await ours.filled(jobs, keyed(TENANTS));
    if (isFair) await queue.fair();
    const rate = await drainRate(jobs, (done) =>
      queue.work((job) => sleep(HANDLER_MS).then(() => done.add(numberOf(job.text()))), { concurrency }),
    );
    await checkCounts(queue);
    return rate;
  },
});

export const KEY_ROWS: readonly Row[] = [
  byKey(1, 400),
  byKey(10, 2_500),
  byKey(EACH, 40_000),
  fair(10, 8_000),
  fair(EACH, 10_000),
  slowHandlers(20, true),
  slowHandlers(200, true),
];
