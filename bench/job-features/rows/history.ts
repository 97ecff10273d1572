/** One caller asks what has happened to finished jobs. */
import assert from 'node:assert/strict';
import type { EventPage, JobHistory, JobPage } from '../../../src/index.ts';
import type { Bull, BullQueue } from '../bullmq.ts';
import { getJson } from '../http.ts';
import { drain } from '../ours.ts';
import type { Row } from '../row.ts';
import { type Call, rowsOf, SMALL_JOBS } from '../stocks.ts';
import { rateOf, rateOfLoops, Tally } from '../work.ts';

const PAGE_JOBS = 200;

function checkHistory(history: JobHistory | null): void {
  assert.equal(history?.events.map(({ type }) => type).join(), 'added,started,finished');
}

/**
 * Reads as many items as the small queue has, page by page, and repeats that.
 * @param pageAt returns the number of its items, and the next cursor
 * @returns items a second
 */
async function rateOfPages(
  size: number,
  pageAt: (cursor: string | null) => Promise<readonly [items: number, next: string | null]>,
): Promise<number> {
  let all = 0;
  const passes = Math.ceil(size / SMALL_JOBS);
  const passesASecond = await rateOfLoops(1, passes, async () => {
    let cursor: string | null = null;
    for (let read = 0; read < SMALL_JOBS;) {
      assert(read === 0 || cursor !== null, `the list has ended after ${read} items`);
      const [items, next] = await pageAt(cursor);
      read += items;
      all += items;
      cursor = next;
    }
  });
  return (passesASecond * all) / passes;
}

/** Resolves when a new listener has heard so many jobs complete, from the queue's first event on. */
async function bullCompletions(bull: Bull, { name }: BullQueue, jobs: number): Promise<void> {
  const heard = new Tally(jobs);
  const events = bull.keep(new bull.library.QueueEvents(name, { connection: bull.connection, lastEventId: '0' }));
  events.on('completed', () => heard.add(0));
  await heard.complete;
  void events.close();
}

const CALLS: readonly Call[] = [
  {
    name: 'history',
    title: '`history()`; at BullMQ, `getJob()` and `getJobLogs()`',
    size: 300,
    state: 'finished',
    node: (stock, size) => rateOfLoops(1, size, async () => checkHistory(await stock.queue.history(stock.draw().id))),
    http: (stock, size, url) =>
      rateOfLoops(1, size, async () => checkHistory(await getJson(`${url}/jobs/${stock.draw().id}/history`))),
    bullmq: (stock, size) =>
      rateOfLoops(1, size, async () => {
        const { id } = stock.draw();
        const [job] = await Promise.all([stock.queue.getJob(id), stock.queue.getJobLogs(id)]);
        assert.equal(job?.id, id);
      }),
  },
  {
    name: 'finished',
    title: '`list()` of the newest finished jobs',
    size: 5_000,
    state: 'finished',
    node: ({ queue }, size) =>
      rateOfPages(size, async (cursor) => {
        const { jobs, next } = await queue.list({ state: 'finished', limit: PAGE_JOBS, cursor });
        return [jobs.length, next];
      }),
    http: (_, size, url) =>
      rateOfPages(size, async (cursor) => {
        const from = cursor === null ? '' : `&cursor=${cursor}`;
        const { jobs, next } = await getJson<JobPage>(`${url}/jobs?state=finished&limit=${PAGE_JOBS}${from}`);
        return [jobs.length, next];
      }),
    bullmq: ({ queue }, size) =>
      rateOfPages(size, async (cursor) => {
        const first = Number(cursor ?? 0);
        const jobs = await queue.getJobs(['completed'], first, first + PAGE_JOBS - 1, false);
        return [jobs.length, String(first + PAGE_JOBS)];
      }),
  },
  {
    name: 'finished-key',
    title: '`list()` of the finished job with a key',
    size: 100,
    state: 'finished',
    node: (stock, size) =>
      rateOfLoops(1, size, async () => {
        const { id, key } = stock.draw();
        assert.equal((await stock.queue.list({ state: 'finished', key })).jobs[0]?.msgId, id);
      }),
  },
  {
    name: 'events',
    title: '`events()` of past finishes; at BullMQ, `QueueEvents`',
    size: 5_000,
    state: 'finished',
    node: ({ queue, sinceMs }, size) =>
      rateOfPages(size, async (cursor) => {
        const { events, next } = await queue.events({ types: ['finished'], ...(cursor ? { cursor } : { sinceMs }) });
        return [events.length, next];
      }),
    http: ({ sinceMs }, size, url) =>
      rateOfPages(size, async (cursor) => {
        const from = cursor === null ? `sinceMs=${sinceMs}` : `cursor=${cursor}`;
        const { events, next } = await getJson<EventPage>(`${url}/events?types=finished&${from}`);
        return [events.length, next];
      }),
    bullmq: ({ queue }, size, bull) =>
      rateOfPages(size, async () => {
        await bullCompletions(bull, queue, SMALL_JOBS);
        return [SMALL_JOBS, null];
      }),
  },
];

const FOLLOW: Row = {
  name: 'follow',
  title: 'a worker drains a backlog, and `follow()` hears each finish',
  size: 20_000,
  async ours(ours, size) {
    const queue = await ours.filled(size);
    const events = await queue.follow({ types: ['finished'] });
    const hear = async (): Promise<void> => {
      const heard = new Set<string | undefined>();
      for await (const { msgId } of events) if (heard.add(msgId).size === size) return;
    };
    return await rateOf(size, () => Promise.all([drain(queue, size), hear()]));
  },
  async bullmq(bull, size) {
    const queue = await bull.filled(size);
    return await rateOf(size, () => Promise.all([bull.drain(queue, size), bullCompletions(bull, queue, size)]));
  },
  bullmqShare: 0.15,
};

export const HISTORY_ROWS: readonly Row[] = [...CALLS.flatMap(rowsOf), FOLLOW];
