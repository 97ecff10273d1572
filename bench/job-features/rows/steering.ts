/** One caller lets single jobs of a backlog go next, or cancels them. */
import assert from 'node:assert/strict';
import type { JobQueue } from '../../../src/index.ts';
import { call } from '../http.ts';
import type { Row } from '../row.ts';
import { type Call, rowsOf } from '../stocks.ts';
import { bodyOf, rateOfLoops } from '../work.ts';

const CALLS_IN_A_LOAD = 60;

/**
 * Removes the urgent jobs afterwards, because a queue has room for only 1,000.
 * @param hasten returns the id of a job that it has made urgent
 */
async function rateOfUrgent(queue: JobQueue, size: number, hasten: () => Promise<string>): Promise<number> {
  const ids: string[] = [];
  const rate = await rateOfLoops(1, size, async () => ids.push(await hasten()));
  await Promise.all(ids.map(async (id) => assert(await queue.remove(id))));
  return rate;
}

const CALLS: readonly Omit<Call, 'size' | 'state'>[] = [
  {
    name: 'run-now',
    title: '`runNow()`; at BullMQ, `changePriority()` with `lifo`',
    node: (stock, size) =>
      rateOfUrgent(stock.queue, size, async () => {
        const { id } = stock.draw();
        assert(await stock.queue.runNow(id));
        return id;
      }),
    http: (stock, size, url) =>
      rateOfUrgent(stock.queue, size, async () => {
        const { id } = stock.draw();
        await call('POST', `${url}/jobs/${id}/run`);
        return id;
      }),
    bullmq: (stock, size) =>
      rateOfLoops(1, size, async () => {
        const job = await stock.queue.getJob(stock.draw().id);
        assert(job !== undefined);
        await job.changePriority({ lifo: true });
      }),
  },
  {
    name: 'add-urgent',
    title: '`add()` with `runNow`; at BullMQ, with `lifo`',
    node: ({ queue }, size) =>
      rateOfUrgent(queue, size, async () => {
        const { msgId, runNowError } = await queue.add(bodyOf(0), { runNow: true });
        assert.ifError(runNowError);
        return msgId;
      }),
    http: ({ queue }, size, url) =>
      rateOfUrgent(queue, size, async () => {
        const answer = await call('POST', `${url}/jobs?runNow`, bodyOf(0));
        return (JSON.parse(answer) as { msgId: string }).msgId;
      }),
    bullmq: ({ queue }, size) => rateOfLoops(1, size, () => queue.add('job', bodyOf(0), { lifo: true })),
  },
  {
    name: 'remove',
    title: '`remove()`',
    node: (stock, size) => rateOfLoops(1, size, async () => assert(await stock.queue.remove(stock.draw().id))),
    http: (stock, size, url) => rateOfLoops(1, size, () => call('DELETE', `${url}/jobs/${stock.draw().id}`)),
    bullmq: (stock, size) => rateOfLoops(1, size, async () => assert(await stock.queue.remove(stock.draw().id))),
  },
];

const CANCEL_KEY: Call = {
  name: 'cancel-key',
  title: '`removeAll()` of one key, with `force`',
  size: 10,
  state: 'waiting',
  node: (stock, size) =>
    rateOfLoops(1, size, async () => {
      const { removed } = await stock.queue.removeAll({ key: stock.draw().key, force: true });
      assert.equal(removed, 1);
    }),
  http: (stock, size, url) =>
    rateOfLoops(1, size, async () => {
      const answer = await call('POST', `${url}/remove?key=${stock.draw().key}&force`);
      assert.equal((JSON.parse(answer) as { removed: number }).removed, 1);
    }),
};

export const STEERING_ROWS: readonly Row[] = [
  ...CALLS.flatMap((one) => rowsOf({ ...one, size: CALLS_IN_A_LOAD, state: 'waiting' })),
  ...rowsOf(CANCEL_KEY),
];
