/** A dead letter lets the later jobs of its key pass. So with an order, only a chosen limit ends the attempts. */
import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { groupPage } from '../../../src/dashboard/answers/groups.ts';
import { overviewPage } from '../../../src/dashboard/answers/overview.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import type { GroupSettings, LedgerClient } from '../../../src/index.ts';
import { testJob } from '../../../src/testing/test-job.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { HttpWorker, SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { type Cluster, simulate } from './cluster.ts';

const MINUTE_MS = 60_000;
/** More than any default limit. */
const FAILURES = 20;
const QUIET = { onError: () => {} };

type Handler = (body: string) => void;
type Start = (app: LedgerClient, handle: Handler, limit: { maxAttempts?: number }) => unknown;

const worker =
  (options: object): Start =>
  (app, handle, limit) =>
    app.jobs('steps').work((job) => handle(job.text()), { ...QUIET, ...options, ...limit });

const stream =
  (options: object): Start =>
  (app, handle, limit) => {
    const place = { group: 'steps', topic: 'steps', consumeFromWhere: 'first' } as const;
    return app.consumer({ ...place, ...QUIET, ...options, ...limit, handler: (each) => handle(each.text()) }).start();
  };

const overHttp: Start = (app, handle, { maxAttempts }) =>
  new HttpWorker(
    new SocketlessHttp(app),
    'steps',
    maxAttempts ? `maxAttempts=${maxAttempts}` : '',
    async ({ body }) => {
      try {
        handle(body);
        return ['finish', ''];
      } catch {
        return ['fail', 'status 503'];
      }
    },
  );

/** The order comes from a worker that has left. */
const following =
  (start: Start): Start =>
  async (app, ...rest) => {
    await app.popConsumer({ group: 'steps', topic: 'steps', ordered: 'key', consumeFromWhere: 'first' }).pop(1, 0);
    return start(app, ...rest);
  };

const KINDS: [string, Start, GroupSettings][] = [
  ['a worker with order by key', worker({ ordered: 'key' }), {}],
  ['a worker with order by queue', worker({ ordered: true }), {}],
  ['a worker in a group with an order', worker({}), { order: 'key' }],
  ['a worker that follows others', following(worker({})), {}],
  [
    'a worker with options for another tag',
    (app, handle, limit) =>
      app
        .jobs('steps')
        .work(
          { step: (job) => handle(job.text()), other: { handler: () => {}, maxAttempts: 2 } },
          { ...QUIET, ordered: 'key', ...limit },
        ),
    {},
  ],
  ['a worker over HTTP in a group with an order', overHttp, { order: 'key' }],
  ['a worker over HTTP that follows others', following(overHttp), {}],
  ['an ordered stream', stream({ ordered: true }), {}],
  ['a stream in a group with an order', stream({}), { order: 'key' }],
];

async function addSteps(app: LedgerClient): Promise<void> {
  for (const body of ['paid', 'shipped'])
    await app.producer().send({ topic: 'steps', tag: 'step', orderingKey: 'o-1', body });
}

function outage(start: Start, settings: GroupSettings, limit: { maxAttempts?: number }) {
  return simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await app.admin().createTopic('steps', { queues: 1 });
    await app.admin().setGroupSettings('steps', settings);
    const seen = { failures: 0, done: [] as string[] };
    const handle: Handler = (body) => {
      if (body === 'shipped' || seen.failures === FAILURES) return void seen.done.push(body);
      seen.failures++;
      throw new Error('status 503');
    };

    await start(app, handle, limit);
    await addSteps(app);
    await sleep(FAILURES * MINUTE_MS);
    return seen;
  });
}

test.each(KINDS)('%s waits for the end of an outage', async (_, start, settings) => {
  expect(await outage(start, settings, {})).toEqual({ failures: FAILURES, done: ['paid', 'shipped'] });
});

test.each(KINDS)('%s obeys a limit of its own, and one of its group', async (_, start, settings) => {
  expect(await outage(start, settings, { maxAttempts: 16 })).toEqual({ failures: 16, done: ['shipped'] });
  expect(await outage(start, { ...settings, maxAttempts: 3 }, {})).toEqual({ failures: 3, done: ['shipped'] });
});

test('a worker without an order keeps the default limit', async () => {
  expect(await outage(worker({}), {}, {})).toEqual({ failures: 16, done: ['shipped'] });
});

test('testJob() has the same limits', async () => {
  const fail = () => Promise.reject(new Error('status 503'));
  expect(await testJob(fail, { attempt: 100 }, { ordered: 'key' })).toMatchObject({ state: 'retrying' });
  expect(await testJob(fail, { attempt: 16 })).toMatchObject({ state: 'deadLetter' });
});

test('a job that kills 16 workers in a row is given up, and its earlier failures do not count', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('steps', { queues: 1 });
    await addSteps(app);
    const seen = { failures: 0, deaths: 0, done: [] as string[] };
    const spawn = (): void =>
      cluster.spawn(`worker-${seen.deaths}`, async (client, kill) => {
        const handle: Handler = (body) => {
          if (body === 'shipped') return void seen.done.push(body);
          if (seen.failures++ < FAILURES) throw new Error('status 503');
          seen.deaths++;
          kill();
          spawn();
        };
        await worker({ ordered: 'key', retryBackoffCapMs: 100 })(client, handle, {});
      });

    spawn();
    await cluster.sleep(30 * MINUTE_MS);

    expect(seen).toMatchObject({ deaths: 16, done: ['shipped'] });
    const { jobs } = await app.jobs('steps').list({ state: 'deadLetter' });
    expect(jobs).toMatchObject([{ reason: 'its consumer died' }]);
  }));

/** Each look reads everything anew, like `cluster check` and `group explain`. */
async function lookAt({ options }: Cluster) {
  const cluster = clusterOf(openCore(options, 'dashboard'), []);
  const { problems } = await overviewPage(sourcesOf(cluster));
  const { queue, cause } = await groupPage(sourcesOf(cluster), query({ group: 'steps' }));
  return { problems, trouble: queue?.trouble, cause };
}

test.each([
  ['key', 'quiet', 1],
  ['key', 'busy', 1],
  ['key', 'busy', 0],
  [true, 'quiet', 0],
] as const)('with ordered: %s in a %s queue, a failing job with %i behind it is reported', (ordered, load, behind) =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('steps', { queues: 1 });
    const steps = app.jobs('steps');
    let isDown = true;
    await steps.work(
      (job) => {
        if (isDown && job.text() === 'paid') throw new Error('status 503');
      },
      { ...QUIET, ordered },
    );
    await steps.addMany(['paid', 'shipped'].slice(0, 1 + behind).map((body) => ({ body, orderingKey: 'o-1' })));
    for (let second = 0; second < 600; second++) {
      if (load === 'busy') await steps.add('created', { orderingKey: `o-${second + 2}` });
      await cluster.sleep(1_000);
    }

    const { problems, trouble, cause } = await lookAt(cluster);
    expect(trouble).toMatchObject({ kind: 'blocked' });
    expect(trouble?.forMs).toBeGreaterThan(5 * MINUTE_MS);
    expect(problems).toMatchObject([{ object: 'steps', title: 'Blocked key' }]);
    expect(cause).toContain(behind > 0 ? 'The ordering key "o-1" is blocked' : 'keeps failing');

    isDown = false;
    await cluster.sleep(3 * MINUTE_MS);
    expect(await lookAt(cluster)).toMatchObject({ problems: [], trouble: null });
  }),
);
