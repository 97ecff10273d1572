import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { TopicAdmin, topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { Query } from '../../../src/dashboard/rows.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import type { ConsumerOptions, LedgerClient } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { simulate } from './cluster.ts';

const STREAM = {
  group: 'sms',
  topic: 'orders',
  consumeFromWhere: 'first',
  onError: () => {},
} as const satisfies ConsumerOptions;

async function sendOrders(app: LedgerClient, count: number): Promise<void> {
  await app.admin().createTopic('orders', { queues: 2 });
  const producer = app.producer();
  for (let sent = 0; sent < count; sent += 1_000) {
    const length = Math.min(1_000, count - sent);
    await Promise.all(
      Array.from({ length }, (_, i) => producer.send({ topic: 'orders', orderingKey: `o-${i}`, body: 'x' })),
    );
  }
}

test.each([1, 2, 3])('three consumers share the retry queues of three broker groups (%i)', (seed) =>
  simulate(seed, ['a', 'b', 'c'], async ({ client, sleep }) => {
    const app = client();
    await sendOrders(app, 60);
    const consumers = [1, 2, 3].map(() => app.consumer({ ...STREAM, handler: () => 'RECONSUME_LATER' }));
    await Promise.all(consumers.map((consumer) => consumer.start()));
    await sleep(5_000);
    expect(await app.admin().backlog('sms')).toMatchObject({ lag: 0, retrying: 60 });
    expect((await app.admin().listGroups()).groups).toMatchObject([{ lag: 0, retrying: 60 }]);
    expect(consumers.map(({ assignment }) => assignment.filter(({ topic }) => topic === '%RETRY%sms').length)).toEqual([
      1, 1, 1,
    ]);
  }),
);

test.each(['run', 'skipped'])('workers are told to wait, and begin by themselves when the retries were %s', (way) =>
  simulate(1, ['a', 'b'], async ({ client, sleep }) => {
    const app = client();
    await sendOrders(app, 20);
    const failing = app.consumer({ ...STREAM, handler: () => 'RECONSUME_LATER' });
    await failing.start();
    await sleep(2_000);
    await failing.close();

    const errors: string[] = [];
    const ran: string[] = [];
    const jobs = app.jobs('orders', { group: 'sms' });
    await jobs.work((job) => void ran.push(job.text()), { onError: (error) => void errors.push(String(error)) });
    await sleep(15_000);
    expect(errors[0]).toMatch(
      /\d+ waiting, 0 due.*Stop the workers, and run a stream consumer.*ledgermq group skip sms --topic %RETRY%sms/,
    );
    expect(await jobs.counts()).toMatchObject({ retrying: 20 });

    if (way === 'skipped') await app.admin().resetOffsets('sms', '%RETRY%sms', 'last');
    else {
      let retried = 0;
      await using consumer = app.consumer({ ...STREAM, handler: () => void retried++ });
      await consumer.start();
      await sleep(2_000);
      expect(retried).toBe(20);
    }
    await jobs.add('next');
    await sleep(15_000);
    expect(ran).toEqual(['next']);
  }),
);

test.each(['run', 'skipped'])('a change to broadcasting is refused until the retries were %s', (way) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await sendOrders(app, 20);
    const failing = app.consumer({ ...STREAM, handler: () => 'RECONSUME_LATER' });
    await failing.start();
    await sleep(2_000);

    // As in a deployment, the new consumer starts before the old one stops.
    const errors: string[] = [];
    let broadcast = 0;
    const broadcasting = { ...STREAM, messageModel: 'broadcasting', handler: () => void broadcast++ } as const;
    await app.consumer({ ...broadcasting, onError: (error) => void errors.push(String(error)) }).start();
    expect(errors).toEqual([expect.stringMatching(/GROUP_MODE_CONFLICT.* uses the strategy sticky/)]);
    await failing.close();
    await sleep(15_000);
    expect(errors).toContainEqual(expect.stringMatching(/GROUP_MODE_CONFLICT.*20 waiting, 0 due/));
    expect(errors.at(-1)).toMatch(
      /0 waiting, 20 due.*without broadcasting.*ledgermq group lag sms.*ledgermq group skip sms --topic %RETRY%sms/,
    );
    expect(broadcast).toBe(0);

    if (way === 'skipped') await app.admin().resetOffsets('sms', '%RETRY%sms', 'last');
    else {
      let retried = 0;
      await using consumer = app.consumer({ ...STREAM, handler: () => void retried++ });
      await consumer.start();
      await sleep(2_000);
      expect(retried).toBe(20);
    }
    await sleep(5_000);
    expect(broadcast).toBe(20);
  }),
);

test('100,000 failures that outrun the commits all count as retrying, also after a restart', { timeout: 300_000 }, () =>
  simulate(1, ['a'], async ({ client, sleep, kill, start }) => {
    const app = client();
    await sendOrders(app, 100_000);
    let failures = 0;
    const consumer = app.consumer({
      ...STREAM,
      handler: (_, context) => {
        context.retryDelayMs = 3_600_000 + 100 * failures++;
        return 'RECONSUME_LATER';
      },
    });
    await consumer.start();
    await sleep(20_000);
    await consumer.close();
    expect(await app.admin().backlog('sms')).toMatchObject({ lag: 0, retrying: 100_000 });

    // The broker then starts from a snapshot that has all the timers.
    for (let mib = 0; mib < 20; mib++) await app.producer().send({ topic: 'orders', body: randomBytes(1024 * 1024) });
    await sleep(5_000);
    kill('a');
    start('a');
    await sleep(5_000);
    expect(await app.admin().countJobs('sms', 'orders')).toMatchObject({ retrying: 100_000 });
  }),
);

test('failures do not wait for room until the next of rare commits', { timeout: 300_000 }, () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await sendOrders(app, 20_000);
    const consumer = app.consumer({ ...STREAM, commitIntervalMs: 5_000, handler: () => 'RECONSUME_LATER' });
    await consumer.start();
    await sleep(7_000);
    expect(await app.admin().backlog('sms')).toMatchObject({ lag: 0, retrying: 20_000 });
  }),
);

test('the pages of the dashboard show the retries, and open no list of them', () =>
  simulate(1, ['a'], async ({ client, options, sleep }) => {
    const app = client();
    await sendOrders(app, 20);
    await app.consumer({ ...STREAM, handler: () => 'RECONSUME_LATER' }).start();
    await sleep(2_000);
    const sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    const query = new Query(new URLSearchParams({ group: 'sms', topic: 'orders' }));
    expect(await answerPage(sources, 'groups', query)).toMatchObject({ rows: [{ lag: 0, retrying: 20 }] });
    expect(await answerPage(sources, 'group', query)).toMatchObject({
      retrying: 20,
      cause: expect.stringContaining('20 failed messages'),
    });
    expect(await answerPage(sources, 'jobs', query)).toMatchObject({
      state: 'waiting',
      counts: { retrying: 20 },
      failed: [],
    });
  }));

test('a broker group is not removed if its retries become due during the check', () =>
  simulate(1, ['a', 'b'], async ({ client, options, sleep }) => {
    const app = client();
    await sendOrders(app, 20);
    await app.consumer({ ...STREAM, handler: () => 'RECONSUME_LATER' }).start();
    await sleep(2_000);
    await app.close();

    const core = openCore(options, 'operator');
    const groups = new GroupPort(core);
    const intercept: Interceptor = async (request, send) => {
      if (request.op === Op.groupDescribe) await sleep(10_000);
      return send(request);
    };
    await topicsOf(core).drain('b');
    const removal = new TopicAdmin(groups.through(intercept)).remove('b', false);
    expect(await removal.catch(String)).toContain('b is not empty');
  }));
