import { describe, expect, test } from 'vitest';
import { homeOf } from '../../../src/client/admin/topics/topic-home.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const GROUPS = ['a', 'b', 'c'];

const withFirstUse = (application: (cluster: Cluster) => Promise<void>, seed = 1): Promise<void> =>
  simulate(seed, GROUPS, application, { autoCreateTopics: true });

/** The broker groups that have a topic of this name. */
async function groupsWith(app: LedgerClient, topic: string): Promise<string[]> {
  const { topics } = await app.admin().listTopics();
  return topics.filter((each) => each.topic === topic).map(({ describedBy }) => describedBy);
}

test('the broker group of a name is the same in every release, and a further group takes only its share', () => {
  expect(['mails', 'reports', 'texts'].map((topic) => homeOf(topic, GROUPS))).toEqual(['a', 'b', 'b']);
  const names = Array.from({ length: 400 }, (_, i) => `queue-${i}`);
  const moved = names.filter((topic) => homeOf(topic, GROUPS) !== homeOf(topic, ['d', ...GROUPS]));
  expect(new Set(moved.map((topic) => homeOf(topic, ['d', ...GROUPS])))).toEqual(new Set(['d']));
  expect(Math.abs(moved.length - 100)).toBeLessThan(30);
});

test('a new job queue lives in one broker group, also if several clients create it at once', () =>
  withFirstUse(async ({ client, warnings }) => {
    const app = client();
    await Promise.all([app.jobs('mails').add('a'), client().jobs('mails').add('b'), client().jobs('mails').register()]);
    expect(await groupsWith(app, 'mails')).toEqual([homeOf('mails', GROUPS)]);
    await app.jobs('mails').limit({ messages: 120, perMs: 60_000, concurrency: 1 });
    expect(await app.jobs('mails').counts()).toMatchObject({ waiting: 2 });
    expect(warnings).toEqual([]);
  }));

test('other topics, and job queues on a topic that exists, have queues in all broker groups', () =>
  withFirstUse(async ({ client }) => {
    const app = client();
    await app.producer().send({ topic: 'orders', body: 'x' });
    await app.admin().createTopic('mails');
    await app.jobs('mails').add('a');
    expect([await groupsWith(app, 'orders'), await groupsWith(app, 'mails')]).toEqual([GROUPS, GROUPS]);
  }));

test('a producer and a job queue that create one name at once get one topic', () =>
  withFirstUse(async ({ client }) => {
    const [app, sender] = [client(), client()];
    for (const topic of ['mails', 'reports', 'texts']) {
      await Promise.all([app.jobs(topic).add('a'), sender.producer().send({ topic, body: 'b' })]);
      expect(new Set((await app.admin().topics([topic])).map(({ topicId }) => topicId)).size).toBe(1);
      expect(await app.jobs(topic).counts()).toMatchObject({ waiting: 2 });
    }
  }));

describe.each(['the same', 'another'])('a queue that %s client has deleted', (who) => {
  const adminOf = ({ client }: Cluster, app: LedgerClient) => (who === 'the same' ? app : client()).admin();

  test('is made again by the next add(), work() or register()', () =>
    withFirstUse(async (cluster) => {
      const app = cluster.client();
      const [mails, admin] = [app.jobs('mails'), adminOf(cluster, app)];
      const uses = [() => mails.add('x'), async () => (await mails.work(() => {})).close(), () => mails.register()];
      await admin.createTopic('mails');
      await mails.add('first');
      for (const use of uses) {
        await cluster.sleep(1_000);
        await admin.deleteTopic('mails');
        await admin.deleteGroup('mails');
        await use();
        expect(await groupsWith(app, 'mails')).toEqual([homeOf('mails', GROUPS)]);
        expect(await mails.counts()).toMatchObject({ waiting: use === uses[0] ? 1 : 0 });
      }
      expect(cluster.warnings).toEqual([]);
    }));

  test('keeps the jobs of its sender again if only the group was deleted', () =>
    withFirstUse(async (cluster) => {
      const app = cluster.client();
      await app.jobs('mails').add('a');
      await adminOf(cluster, app).deleteGroup('mails', { force: true });
      if (who === 'another') await cluster.sleep(10_000);
      await app.jobs('mails').add('b');
      await cluster.sleep(100);
      expect(await app.jobs('mails').counts()).toMatchObject({ waiting: 2 });
    }));
});

test('a sender of a spread queue is not told that it is unregistered while one of its broker groups is away', () =>
  withFirstUse(async ({ client, kill, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('mails');
    await app.jobs('mails').add('a');
    kill('c');
    await sleep(11_000);
    for (let round = 0; round < 3; round++) await Promise.all([app.jobs('mails').add('b'), sleep(11_000)]);
    expect(warnings).toEqual([]);
  }));

test('calls about a queue do not wait for a broker group in which it has no part', () =>
  withFirstUse(async ({ client, kill, nowMs, sleep, warnings }) => {
    const { msgId } = await client().jobs('mails').add('a', { dedupKey: 'k' });
    await sleep(1_000);
    kill('c');
    const mails = client().jobs('mails');
    const beganMs = nowMs();
    await mails.limit({ concurrency: 5 });
    await mails.setSchedule('digest', { everyMs: 3_600_000, job: { body: 'x' } });
    expect(await mails.schedules()).toHaveLength(1);
    expect(await mails.retryAll()).toEqual({ retried: 0, refused: [] });
    expect(nowMs() - beganMs).toBeLessThan(1_000);
    expect(warnings).toEqual([]);

    await mails.pause();
    const backedOff = Promise.withResolvers<string>();
    await mails.work((job) => job.backOff(60_000).then(() => backedOff.resolve(job.msgId), backedOff.reject));
    await mails.resume();
    expect(await backedOff.promise).toBe(msgId);
    expect(nowMs() - beganMs).toBeLessThan(8_000);
    expect(warnings).toEqual(
      ['pause', 'resume', 'backOff'].map((call) => expect.stringContaining(`${call}(mails) missed broker group c`)),
    );
  }));

test('pause() fails if a broker group of the queue misses it', () =>
  withFirstUse(async ({ client, kill }) => {
    const mails = client().jobs('mails');
    await mails.register();
    kill(homeOf('mails', GROUPS));
    await expect(mails.pause()).rejects.toMatchObject({ code: 'NO_ROUTE' });
  }));
