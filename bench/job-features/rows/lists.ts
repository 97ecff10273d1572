import assert from 'node:assert/strict';
import { checkBullCounts } from '../bullmq.ts';
import { checkCounts } from '../ours.ts';
import type { Row } from '../row.ts';
import { numberOf, rateOf, Tally } from '../work.ts';

/** LedgerMQ's largest page. */
const PAGE_JOBS = 200;

export const LIST_ROWS: readonly Row[] = [
  {
    name: 'list-all',
    title: '`listAll()` of waiting jobs',
    size: 50_000,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      const listed = new Tally(size);
      const decoder = new TextDecoder();
      const rate = await rateOf(size, async () => {
        for await (const { bodyStart } of queue.listAll({ state: 'waiting', limit: PAGE_JOBS }))
          listed.add(numberOf(decoder.decode(bodyStart)));
      });
      listed.check();
      return rate;
    },
    async bullmq(bull, size) {
      const queue = await bull.filled(size);
      const listed = new Tally(size);
      const rate = await rateOf(size, async () => {
        for (let first = 0; first < size; first += PAGE_JOBS)
          for (const { data } of await queue.getJobs(['waiting'], first, first + PAGE_JOBS - 1, true))
            listed.add(numberOf(data));
      });
      listed.check();
      return rate;
    },
    bullmqShare: 0.4,
  },
  {
    name: 'remove-all',
    title: '`removeAll()` of waiting jobs',
    size: 100_000,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      const rate = await rateOf(size, async () => assert.equal((await queue.removeAll({ all: true })).removed, size));
      await checkCounts(queue);
      return rate;
    },
    async bullmq(bull, size) {
      const queue = await bull.filled(size);
      const rate = await rateOf(size, () => queue.drain());
      await checkBullCounts(queue);
      return rate;
    },
    bullmqShare: 0.2,
  },
];
