import { expect, test } from 'vitest';
import type { Admin } from '../../../src/index.ts';
import { simulate } from './cluster.ts';

const REMOVALS: Readonly<Record<string, (admin: Admin) => Promise<unknown>>> = {
  delete: (admin) => admin.deleteGroup('g', { force: true }),
  forget: (admin) => admin.forgetTopic('g', 'T', { force: true }),
};

test.each(Object.entries(REMOVALS))(
  '%s is refused beside an idle worker, and works as soon as it has closed',
  (_, remove) =>
    simulate(1, ['a', 'b'], async ({ client, sleep }) => {
      const app = client();
      const admin = app.admin();
      const ran: string[] = [];
      await admin.createTopic('T');
      const worker = app.popConsumer({ group: 'g', topic: 'T', handler: (job) => void ran.push(job.text()) });
      await worker.start();
      await app.producer().send({ topic: 'T', body: 'first' });
      await sleep(100_000);
      await expect(remove(admin)).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
      await app.producer().send({ topic: 'T', body: 'second' });
      await sleep(20_000);
      expect(ran).toEqual(['first', 'second']);
      await worker.close();
      await remove(admin);
    }),
);

test.each(Object.entries(REMOVALS))('%s is refused beside a paused worker, until it has closed', (_, remove) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const [admin, app] = [client().admin(), client()];
    await admin.createTopic('T');
    const worker = await app.jobs('T', { group: 'g' }).work(() => {});
    await sleep(1_000);
    worker.pause();
    await sleep(100_000);
    await expect(remove(admin)).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
    await app.close();
    await sleep(1_000);
    await remove(admin);
  }),
);

test.each(Object.entries(REMOVALS))('%s is refused for a script only while its pop() waits', (_, remove) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    await app.admin().createTopic('T');
    const waiting = app.popConsumer({ group: 'g', topic: 'T' }).pop(1, 10_000);
    await sleep(1_000);
    await expect(remove(app.admin())).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
    await app.producer().send({ topic: 'T', body: 'x' });
    await (await waiting)[0]?.ack();
    await remove(app.admin());
  }),
);

test('a worker on another topic does not keep its group from forgetting one', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const workerOn = (topic: string) => app.popConsumer({ group: 'g', topic, handler: () => {} });
    for (const topic of ['T', 'U']) await app.admin().createTopic(topic);
    const [old, current] = [workerOn('T'), workerOn('U')];
    await Promise.all([old.start(), current.start(), sleep(1_000)]);
    await old.close();
    expect(await app.admin().forgetTopic('g', 'T', { force: true })).toBe(0);
  }));

test.each<[string, (admin: Admin, group: string, options: { force?: boolean }) => Promise<unknown>]>([
  ['delete', (admin, group, options) => admin.deleteGroup(group, options)],
  ['forget', (admin, group, options) => admin.forgetTopic(group, 'T', options)],
])("%s needs force for the group with its queue's name, and for a queue's only group", (_, remove) =>
  simulate(1, ['a', 'b'], async ({ client }) => {
    const app = client();
    const admin = app.admin();
    const jobs = app.jobs('T');
    await jobs.create();
    await jobs.add('x');
    for (const group of ['further', 'last']) await app.jobs('T', { group, consumeFromWhere: 'first' }).register();

    await remove(admin, 'further', {});
    for (const group of ['T', 'last']) {
      await expect(remove(admin, group, {})).rejects.toThrow('could run all stored jobs again');
      expect(await admin.lag(group)).toBe(1);
      await remove(admin, group, { force: true });
    }
  }),
);
