import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { runJob } from '../../../src/dashboard/actions/jobs.ts';
import { groupPage } from '../../../src/dashboard/answers/groups.ts';
import { messagePage } from '../../../src/dashboard/answers/messages.ts';
import { overviewPage } from '../../../src/dashboard/answers/overview.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { healthText } from '../../../src/dashboard/texts/health-texts.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { type Cluster, simulate } from './cluster.ts';

const MINUTE_MS = 60_000;

/** Each look reads everything anew, like a command. */
function operatorOf({ options }: Cluster): { sources(): Sources; explain(): Promise<string> } {
  const cluster = clusterOf(openCore(options, 'dashboard'), []);
  const sources = (): Sources => sourcesOf(cluster);
  return {
    sources,
    async explain() {
      const { queue, cause } = await groupPage(sources(), query({ group: 'mails' }));
      return `${queue && healthText(queue, false)}: ${cause}`;
    },
  };
}

/** Starts a worker in a process of its own, which a job with the body `poison` kills. */
function startWorker(cluster: Cluster, name: string, killsAfterMs = 1_000): Promise<void> {
  return new Promise((died) => {
    cluster.spawn(name, async (client, kill) => {
      const handler = async (job: { text(): string }): Promise<void> => {
        await cluster.sleep(job.text() === 'poison' ? killsAfterMs : 5_000);
        if (job.text() !== 'poison') return;
        kill();
        died();
      };
      await client.jobs('mails').work(handler, { concurrency: 4, onError: () => {} });
    });
  });
}

test('a job that kills its workers is named, with and without a worker, and its neighbours are not', () =>
  simulate(1, ['a'], async (cluster) => {
    const operator = operatorOf(cluster);
    const app = cluster.client();
    await app.admin().createTopic('mails', { queues: 1 });
    const jobs = app.jobs('mails');
    const [, poison] = await jobs.addMany([{ body: 'harmless' }, { body: 'poison' }]);
    const msgId = poison?.msgId as string;

    for (const name of ['w1', 'w2']) await startWorker(cluster, name);
    await cluster.sleep(2 * MINUTE_MS);
    expect(await operator.explain()).toMatch(/^No worker: No worker is connected/);

    for (const name of ['w3', 'w4']) await startWorker(cluster, name);
    await cluster.sleep(2 * MINUTE_MS);
    const remove = `\`ledgermq message remove ${msgId} --topic mails --group mails --force\``;
    expect(await operator.explain()).toBe(
      `No worker: 4 workers in a row have died or frozen with the job ${msgId}, and none is connected now. ` +
        `It probably crashes them: look at their logs, or give it up with ${remove}.`,
    );

    void startWorker(cluster, 'w5', 10 * MINUTE_MS);
    await cluster.sleep(MINUTE_MS);
    expect(await operator.explain()).toContain(
      `Workers die: 4 workers in a row have died or frozen with the job ${msgId}. It`,
    );
    expect(await overviewPage(operator.sources())).toMatchObject({
      problems: [],
      advice: [expect.stringContaining('`ledgermq group explain mails` names it')],
    });

    const readOnly = { ...operator.sources(), viewer: { user: null, isReadOnly: true } };
    expect((await groupPage(readOnly, query({ group: 'mails' }))).cause).toContain('the job at offset 1 of mails a/0.');

    await jobs.pause();
    expect(await operator.explain()).toMatch(/^Paused: 4 workers .* The queue is paused/);
    await jobs.resume();

    await jobs.remove(msgId, { force: true });
    expect(await operator.explain()).toBe('Healthy: null');
  }));

test('a queue whose jobs have all died is not healthy until it finishes one, or its letters are gone', () =>
  simulate(1, ['a'], async (cluster) => {
    const operator = operatorOf(cluster);
    const jobs = cluster.client().jobs('mails');
    await jobs.create({ queues: 1 });
    await jobs.addMany(Array.from({ length: 155 }, () => ({ body: 'bad' })));
    await jobs.work((job) => (job.text() === 'bad' ? Promise.reject(new Error('gone')) : undefined), {
      maxAttempts: 1,
      onError: () => {},
    });
    for (let minute = 0; minute < 12; minute++) {
      await cluster.sleep(MINUTE_MS);
      expect(await operator.explain()).toMatch(/^(Jobs fail|New dead letters|Has dead letters):/);
    }

    await jobs.add('good');
    await cluster.sleep(MINUTE_MS);
    expect(await operator.explain()).toBe('Healthy: null');

    await cluster.sleep(10 * MINUTE_MS);
    expect(await operator.explain()).toMatch(/^Has dead letters/);
    await cluster.client().admin().purgeDeadLetters('mails');
    expect(await operator.explain()).toBe('Healthy: null');
  }));

test('the look for a topic before its creation is no cause, also while the list of topics is older', () =>
  simulate(1, ['a'], async (cluster) => {
    const sources = operatorOf(cluster).sources();
    await sources.lists.topics.get();
    await cluster.sleep(100);
    const app = cluster.client();
    await app
      .producer()
      .send({ topic: 'mails', body: 'early' })
      .catch(() => {});
    await app
      .producer()
      .send({ topic: 'typo', body: 'lost' })
      .catch(() => {});
    await app.jobs('mails').create({ queues: 1 });
    await app.jobs('mails').add('x');

    const { cause } = await groupPage(sources, query({ group: 'mails' }));
    expect(cause ?? '').not.toContain('TOPIC_NOT_FOUND');
    await cluster.sleep(11_000);
    expect((await overviewPage(sources)).refusals).toMatchObject([{ code: 'TOPIC_NOT_FOUND', topic: 'typo' }]);
  }));

test('one job is not blamed if workers die with several', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('mails', { queues: 1 });
    await app.jobs('mails').addMany([{ body: 'poison' }, { body: 'poison' }]);

    for (let worker = 0; worker < 6; worker++) await startWorker(cluster, `w${worker}`);
    await cluster.sleep(2 * MINUTE_MS);
    const explained = await operatorOf(cluster).explain();

    expect(explained).toContain('Workers keep dying with 2 jobs');
    expect(explained).not.toContain('message remove');
  }));

test.each([
  ['without progress are stalled, and the cause names setProgress()', false],
  ['with progress are healthy', true],
])('jobs of 13 minutes %s', (_, reports) =>
  simulate(1, ['a'], async (cluster) => {
    const operator = operatorOf(cluster);
    const app = cluster.client();
    await app.admin().createTopic('mails', { queues: 1 });
    const jobs = app.jobs('mails');
    await jobs.addMany(Array.from({ length: 8 }, () => ({ body: '' })));
    await jobs.work(
      async (job) => {
        for (let minute = 0; minute < 13; minute++) {
          if (reports) await job.setProgress({ minute });
          await cluster.sleep(MINUTE_MS);
        }
      },
      { concurrency: 2 },
    );

    const seen: string[] = [];
    for (let look = 0; look < 90; look++) {
      await cluster.sleep(20_000);
      seen.push(await operator.explain());
    }

    const stalled = seen.filter((text) => text.startsWith('Stalled'));
    expect(stalled.length > 0).toBe(!reports);
    expect(stalled.filter((text) => !text.includes('setProgress()') || text.includes('catching up'))).toEqual([]);
  }),
);

test('a paused, a resting and a limited key are all named, although none has most of the jobs', () =>
  simulate(1, ['a'], async (cluster) => {
    const operator = operatorOf(cluster);
    const jobs = cluster.client().jobs('mails');
    await jobs.create();
    await jobs.fair();
    await jobs.fair({ orderingKey: 'gold', messages: 2, perMs: MINUTE_MS });
    await jobs.pause({ orderingKey: 'unpaid' });
    for (const orderingKey of ['acme', 'gold', 'unpaid'])
      await jobs.addMany(Array.from({ length: 8 }, () => ({ body: 'x', orderingKey })));
    await jobs.work((job) => (job.orderingKey === 'acme' ? job.backOff(600 * MINUTE_MS, { only: 'key' }) : undefined));

    for (let look = 0; look < 3; look++) {
      await cluster.sleep(41_000);
      expect((await operator.explain()).split(/(?<=[.:]) /).slice(0, 5)).toEqual([
        'A key is held back:',
        'The key "unpaid" is paused, with 8 unfinished jobs.',
        'The key "acme" rests after a backOff(), with 8 unfinished jobs.',
        expect.stringMatching(/^The key "gold" is at its limit, with \d unfinished jobs\.$/),
        'More workers do not help:',
      ]);
    }
  }));

test('the page of a job and its Run now name the pause that holds the job back', () =>
  simulate(1, ['a'], async (cluster) => {
    const { sources } = operatorOf(cluster);
    const jobs = cluster.client().jobs('mails');
    await jobs.create();
    await jobs.fair();
    await jobs.pause({ orderingKey: 'unpaid' });
    const addAndRun = async (orderingKey: string): Promise<unknown[]> => {
      const { msgId } = await jobs.add('x', { orderingKey });
      const { job } = await messagePage(sources(), query({ id: msgId }));
      const { message } = await runJob(sources(), { group: 'mails', topic: 'mails', msgId });
      return [job?.pausedBy, message];
    };

    expect(await addAndRun('unpaid')).toEqual([
      'key',
      'The job is due, but it waits until its paused ordering key is resumed.',
    ]);
    expect(await addAndRun('acme')).toEqual([undefined, 'The job can run now.']);

    await jobs.pause();
    expect(await addAndRun('acme')).toEqual([
      'queue',
      'The job is due, but it waits until the pause of its queue ends.',
    ]);
  }));
