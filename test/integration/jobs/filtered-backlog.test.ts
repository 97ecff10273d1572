/** Lists and removals that look for a few jobs in a long backlog. */
import { expect, test, vi } from 'vitest';
import { Rows } from '../../../src/broker/jobs/lists/rows.ts';
import type { JobFilter } from '../../../src/index.ts';
import { simulate } from './cluster.ts';

const JOBS = 3_000;
const NAME = 'döc 7';
const KEY = 'döc-7';

/** Each with the options of a job that it finds, and of one that has only a similar text. */
const FILTERS = [
  { filter: { key: KEY }, wanted: { keys: ['first', KEY] }, similar: { keys: [`${KEY}0`], tag: KEY } },
  { filter: { key: NAME }, wanted: { dedupKey: NAME }, similar: { orderingKey: NAME } },
  { filter: { orderingKey: NAME }, wanted: { orderingKey: NAME }, similar: { orderingKey: `${NAME}0` } },
  { filter: { tag: KEY }, wanted: { tag: KEY }, similar: { keys: [KEY] } },
] satisfies { filter: JobFilter; wanted: object; similar: object }[];

test.each(FILTERS)(
  'lists and removals by $filter find all their jobs, and judge few others',
  ({ filter, wanted, similar }) =>
    simulate(1, ['a'], async (cluster) => {
      const client = cluster.client();
      await client.admin().createTopic('pages', { queues: 2 });
      const queue = client.jobs('pages');

      /** Some wanted jobs lie at the edges of the first windows, and a third of all enter their queue from a timer. */
      const fill = async (): Promise<string[]> => {
        const isWanted = (at: number): boolean => [0, 1, 8, 9, 72, 73].includes(at) || at % 499 === 0;
        const jobs = Array.from({ length: JOBS }, (_, at) => ({
          body: `job ${at}`,
          ...(at % 7 === 3 && !isWanted(at) && similar),
          ...(isWanted(at) && (!('dedupKey' in wanted) || at === 998) && { ...wanted, body: 'wanted' }),
          ...(at >= (2 * JOBS) / 3 && { delayMs: 100 }),
        }));
        const added = await queue.addMany(jobs);
        await cluster.sleep(2_000);
        return added.filter((_, at) => jobs[at]?.body === 'wanted').map(({ msgId }) => msgId);
      };

      const ids = await fill();
      using inLists = vi.spyOn(Rows.prototype, 'of');
      using inRemovals = vi.spyOn(Rows.prototype, 'has');
      using byForce = vi.spyOn(Rows.prototype, 'passesFilters');

      const listed = await Array.fromAsync(queue.listAll({ state: 'waiting', limit: 5, ...filter }));
      expect(listed.map(({ msgId }) => msgId).sort()).toEqual(ids.sort());
      expect(await queue.removeAll({ ...filter, dryRun: true })).toMatchObject({ removed: ids.length });
      expect(await queue.removeAll({ ...filter, force: true })).toMatchObject({ removed: ids.length });
      expect(await queue.counts()).toMatchObject({ waiting: JOBS - ids.length });

      for (const { mock } of [inLists, inRemovals, byForce]) expect(mock.calls.length).toBeLessThan(JOBS / 20);
    }),
);
