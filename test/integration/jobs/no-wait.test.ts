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

test.each([0, 1_000])('a steady flow of messages that the filter rejects ends no wait of %i ms late', (waitMs) =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('events', { queues: 2 });
    const consumer = client.popConsumer({ group: 'g', topic: 'events', filter: 'rare', consumeFromWhere: 'first' });
    const producer = client.producer();
    const send = (tag: string) => producer.send({ topic: 'events', tag, body: tag });
    await Promise.all(Array.from({ length: 5_000 }, () => send('common')));
    await send('rare');

    let isSending = true;
    const sending = (async () => {
      for (; isSending; await cluster.sleep(1)) void send('common');
    })();
    cluster.setRoundTrip('a', 20);
    expect(await consumer.pop(1, waitMs)).toHaveLength(1);

    const beganMs = cluster.nowMs();
    expect(await consumer.pop(1, waitMs)).toEqual([]);
    expect(cluster.nowMs() - beganMs).toBeLessThan(waitMs + 500);
    isSending = false;
    await sending;
  }),
);

test.each(Object.entries(TAKERS))('%s ends in a steady flow of jobs that wait for another', (_, takerOf) =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('mails', { queues: 1 });
    const mails = client.jobs('mails');
    await mails.create();
    const options = await BLOCKERS['wait for another job'](client.jobs('parts'));
    const take = takerOf(client);
    await take();

    // Each job is added while the one before is being passed.
    let isAdding = true;
    await mails.add('blocked', options);
    const adding = (async () => {
      while (isAdding) await mails.add('blocked', options);
    })();
    const beganMs = cluster.nowMs();
    expect(await take()).toBeUndefined();
    expect(cluster.nowMs() - beganMs).toBeLessThan(500);
    isAdding = false;
    await adding;
  }),
);
