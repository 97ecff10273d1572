import { expect, test } from 'vitest';
import type { JobQueue, LedgerClient } from '../../../src/index.ts';
import { SocketlessHttp, type TakenJob } from '../../tools/support/http-jobs.ts';
import { simulate } from './cluster.ts';

/** More than any fixed number of tries would pass. */
const BLOCKED_JOBS = 150;
const JOBS = 6;

/** Each takes one job without a wait. */
const TAKERS = {
  'pop()'(client: LedgerClient) {
    const consumer = client.popConsumer({ group: 'mails', topic: 'mails', consumeFromWhere: 'first' });
    return async (): Promise<string | undefined> => (await consumer.pop(1, 0))[0]?.text();
  },
  HTTP(client: LedgerClient) {
    const http = new SocketlessHttp(client);
    return async (): Promise<string | undefined> => {
      const answer = await http.call('POST mails/take', '', { headers: { prefer: 'wait=0' } });
      return (answer.json as { jobs: TakenJob[] }).jobs[0]?.body;
    };
  },
};

/** The options of jobs that cannot run. */
const BLOCKERS = {
  'have expired': async () => ({ ttlMs: 1_000 }),
  async 'wait for another job'(parts: JobQueue) {
    await parts.create();
    return { after: [await parts.add('part', { keepResult: true })] };
  },
};

const CASES = Object.entries(TAKERS).flatMap(([taker, takerOf]) =>
  Object.entries(BLOCKERS).flatMap(([blocker, optionsOf]) =>
    [['a'], ['a', 'b', 'c']].map((groups) => ({ taker, takerOf, blocker, optionsOf, groups })),
  ),
);

test.each(CASES)(
  '$taker without a wait finds all jobs behind those that $blocker, in $groups.length broker groups',
  async ({ takerOf, optionsOf, groups }) => {
    const bodies = Array.from({ length: JOBS }, (_, at) => `job ${at}`);
    const taken = await simulate(1, groups, async (cluster) => {
      const client = cluster.client();
      await client.admin().createTopic('mails', { queues: 1 });
      const mails = client.jobs('mails');
      await mails.create();
      const options = await optionsOf(client.jobs('parts'));
      await mails.addMany(Array.from({ length: BLOCKED_JOBS }, () => ({ body: 'blocked', ...options })));
      for (const body of bodies) await mails.add(body);
      await cluster.sleep(2_000);

      const take = takerOf(client);
      const found: string[] = [];
      for (let body = await take(); body !== undefined; body = await take()) found.push(body);
      return found;
    });
    expect(taken.toSorted()).toEqual(bodies);
  },
);
