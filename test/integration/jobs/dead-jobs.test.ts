import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Locator } from '../../../src/broker/jobs/lists/candidates.ts';
import { NewestJobs } from '../../../src/broker/sending/dedup/newest-jobs.ts';
import { ClientCore } from '../../../src/client/client-core.ts';
import { encodeAfter } from '../../../src/client/results/after-list.ts';
import { type DeadLetter, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { simulate } from './cluster.ts';
import { outage } from './outage.ts';

test('retryAll() and a retry by key read few of the letters that were retried before', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, service, recover, dead } = await outage(cluster);
    await mails.addMany(Array.from({ length: 1_000 }, (_, i) => ({ body: `${i}` })));
    await mails.idle();
    await recover();
    await mails.retryAll({ filter: ({ offset }) => ![3, 102, 103].includes(offset) });
    await mails.idle();
    service.isDown = true;
    await mails.add('last', { dedupKey: 'k' });
    await recover();

    const asks = vi.spyOn(ClientCore.prototype, 'askLeader');
    onTestFinished(() => asks.mockRestore());
    expect([await mails.retry({ dedupKey: 'k' }), (await mails.retryAll()).retried, await dead()]).toEqual([
      true,
      3,
      0,
    ]);
    expect(asks.mock.calls.filter(([, op]) => op === Op.pull)).toHaveLength(3);
  }));

test('the lists of parts count towards the memory that retryAll() fills before it retries', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover, dead } = await outage(cluster);
    const [part] = await mails.addMany(Array.from({ length: 110 }, () => ({ body: 'x' })));
    await recover();
    await mails.pause();

    // Only the letters get the list, or workers would ask for a million outcomes.
    const after = encodeAfter(mails.group, Array(10_000).fill({ ...part, resultGroup: mails.group }), false);
    let deadAtLast: unknown;
    const filter = async ({ message, offset }: DeadLetter) => {
      message.property = (name) => (name === Property.after ? after : undefined);
      if (offset === 109) deadAtLast = await dead();
      return true;
    };
    expect([(await mails.retryAll({ filter })).retried, deadAtLast]).toEqual([110, 5]);
  }));

test('the count and the list of dead letters do not read those that were retried', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover } = await outage(cluster);
    await mails.addMany(Array.from({ length: 200 }, (_, i) => ({ body: `${i}` })));
    await recover();
    const isKept = (body: string): boolean => ['0', '70', '199'].includes(body);
    await mails.retryAll({
      filter: ({ message, reason }) => reason?.includes('down') === true && !isKept(message.text()),
    });
    const locate = vi.spyOn(Locator.prototype, 'locate');
    onTestFinished(() => locate.mockRestore());

    expect(await mails.counts()).toMatchObject({ deadLetter: 3, isComplete: true });
    expect((await mails.list({ state: 'deadLetter', error: 'down' })).jobs).toHaveLength(3);
    expect(locate).toHaveBeenCalledTimes(6);
  }));

describe.each([[['a']], [['a', 'b']]])('with the broker groups %j', (brokerNames) => {
  test('a retried job keeps its id, key and schedule, runs once, and only in its own group', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { app, mails, ran, recover, dead } = await outage(cluster);
      let audited = 0;
      await app.jobs('mails', { group: 'audit', consumeFromWhere: 'first' }).work(() => void audited++);
      await mails.setSchedule('nightly', { cron: '0 5 1 1 *', job: { body: 'sales' } });
      await app.admin().runSchedule('mails', 'nightly');
      const { msgId } = await mails.add('x', { dedupKey: 'o-1', tag: 'receipt', ttlMs: 900 });
      await recover();
      expect(await dead()).toBe(2);
      expect((await Promise.all([mails.retry(msgId), cluster.client().jobs('mails').retry(msgId)])).sort()).toEqual([
        false,
        true,
      ]);
      await cluster.sleep(1_000);
      expect(await mails.retryAll()).toEqual({ retried: 1, refused: [] });
      await cluster.sleep(1_000);
      expect(ran).toMatchObject([
        { msgId, dedupKey: 'o-1', tag: 'receipt', attempts: 0 },
        { schedule: { name: 'nightly' } },
      ]);
      expect([await mails.retry(msgId), (await mails.state(msgId))?.state, await dead(), audited]).toEqual([
        false,
        'finished',
        0,
        2,
      ]);
    }));

  test('a dead letter is found by its key without the name of its group, until it is removed', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { app, mails, recover } = await outage(cluster);
      const { msgId } = await mails.add('x', { dedupKey: 'o-1', dedupUntil: 'finished' });
      await mails.add('y', { keys: ['o-1'] });
      await recover();
      const find = () => app.admin().jobStates('mails', { dedupKey: 'o-1' });

      expect(await find()).toMatchObject({ msgId, groups: [{ group: 'mails', state: 'deadLetter' }] });
      await mails.remove(msgId);
      expect(await find()).toMatchObject({ msgId, groups: [{ state: 'removed' }] });
    }));

  test.each([{ dedupUntil: 'finished' }, { dedupWindowMs: 500 }] as const)(
    'with %j, a key names its newest job, and retryAll() leaves the older letter',
    (kind) =>
      simulate(1, brokerNames, async (cluster) => {
        const { app, mails, recover, bodies } = await outage(cluster);
        const key = { dedupKey: 'export-7' };
        const old = await mails.add('old', { ...key, ...kind });
        await mails.add('other', { dedupKey: 'export-8', ...kind });
        await recover();
        const { msgId } = await mails.add('new', { ...key, ...kind });
        await cluster.sleep(1_000);

        expect(await mails.get(key)).toMatchObject({ msgId, state: 'finished' });
        expect(await app.admin().jobStates('mails', key)).toMatchObject({ msgId });
        expect([await mails.retry(key), await mails.remove(key)]).toEqual([false, false]);
        const error = { code: 'KEY_TAKEN', message: expect.stringContaining(msgId) };
        expect(await mails.retryAll()).toMatchObject({ retried: 1, refused: [{ msgId: old.msgId, error }] });
        await mails.idle();
        expect([bodies(), await mails.retry(old)]).toEqual([['new', 'other'], true]);
      }),
  );

  test('"retry all" after a second outage leaves out the jobs of the first', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { mails, service, recover, bodies } = await outage(cluster);
      for (const body of ['monday', 'friday']) {
        service.isDown = true;
        await mails.add(body);
        await recover();
        expect(await mails.retryAll()).toMatchObject({ retried: 1 });
        await cluster.sleep(1_000);
      }
      expect(bodies()).toEqual(['friday', 'monday']);
    }));

  test.each([{ dedupUntil: 'finished' }, { dedupUntilFinishedBy: 'mails', dedupWindowMs: 3_600_000 }] as const)(
    'with %j, a job is not retried beside its successor, and has its key again afterwards',
    (kind) =>
      simulate(1, brokerNames, async (cluster) => {
        const { mails, recover, bodies } = await outage(cluster, 2_000);
        const add = (body: string) => mails.add(body, { dedupKey: 'customer-7', ...kind });
        const old = await add('old');
        await recover();
        const error = { code: 'KEY_TAKEN', message: expect.stringContaining((await add('new')).msgId) };
        await expect(mails.retry(old.msgId)).rejects.toMatchObject(error);
        expect(await mails.retryAll()).toMatchObject({ retried: 0, refused: [{ msgId: old.msgId, error }] });
        await cluster.sleep(3_000);
        expect(await mails.retry(old.msgId)).toBe(true);
        expect(await add('third')).toMatchObject({ duplicate: true, msgId: old.msgId });
        await cluster.sleep(3_000);
        expect([await mails.retry({ dedupKey: 'customer-7' }), bodies()]).toEqual([false, ['new', 'old']]);
      }),
  );

  test('a removed letter is not counted, listed or retried', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { app, mails, recover, dead, bodies } = await outage(cluster);
      const ids: string[] = [];
      for (const body of 'abcdefg') ids.push((await mails.add(body)).msgId);
      await recover();
      for (const id of [...ids.slice(1, 6), ids[1] as string]) expect(await mails.remove(id)).toBe(true);
      expect([await mails.retry(ids[1] as string), (await mails.state(ids[1] as string))?.state, await dead()]).toEqual(
        [false, 'removed', 2],
      );
      const letters = app.admin().deadLetters('mails');
      const first = await letters.newest({ limit: 1 });
      const second = await letters.newest({ limit: 1, before: first.next ?? [] });
      expect([...first.letters, ...second.letters].map(({ msgId }) => msgId)).toEqual([ids[6], ids[0]]);
      expect(await mails.retryAll({ filter: ({ message }) => message.text() !== 'g' })).toMatchObject({ retried: 1 });
      await cluster.sleep(1_000);
      expect([bodies(), await mails.remove(ids[0] as string), await dead()]).toEqual([['a'], false, 1]);
    }));

  test.each([3, 9])('each of many letters is retried and counted once if a broker restarts after %i ms', (afterMs) =>
    simulate(afterMs, brokerNames, async (cluster) => {
      const { mails, ran, recover } = await outage(cluster);
      await mails.addMany(Array.from({ length: 120 }, (_, i) => ({ body: i === 50 ? 'x'.repeat(100_000) : `${i}` })));
      await recover();
      const retried = mails.retryAll();
      await cluster.sleep(afterMs);
      cluster.kill('a');
      cluster.start('a');
      expect(await retried).toEqual({ retried: 120, refused: [] });
      await cluster.sleep(60_000);
      expect(new Set(ran.map(({ brokerName, queueId, offset }) => `${brokerName} ${queueId} ${offset}`)).size).toBe(
        120,
      );
    }),
  );
});

test('of two letters whose key the index has lost, retryAll() runs the newer job, although it died first', () =>
  simulate(1, ['a'], async (cluster) => {
    const mails = cluster.client().jobs('mails');
    await mails.create();
    const handler = async (job: PoppedMessage): Promise<void> => {
      if (job.text() === 'old') await cluster.sleep(5_000);
      throw new NonRetryableError('down');
    };
    const worker = await mails.work(handler, { concurrency: 2, onError() {} });
    const old = await mails.add('old', { dedupKey: 'k', replace: true });
    await cluster.sleep(1_000);
    const { msgId } = await mails.add('new', { dedupKey: 'k', replace: true });
    await mails.idle();
    await worker.close();
    const find = vi.spyOn(NewestJobs.prototype, 'find').mockResolvedValue({ deletedUntilMs: 0 });
    onTestFinished(() => find.mockRestore());

    expect((await mails.get({ dedupKey: 'k' }))?.msgId).toBe(msgId);
    const refused = [{ msgId: old.msgId, error: { code: 'KEY_TAKEN' } }];
    expect(await mails.retryAll()).toMatchObject({ retried: 1, refused });
  }));

test('the retry of a job with dedupUntil and a window takes its key again', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover } = await outage(cluster);
    const options = { dedupKey: 'k', dedupUntil: 'finished', dedupWindowMs: 3_600_000 } as const;
    const first = await mails.add('first', options);
    await cluster.sleep(1_000);
    expect(await mails.add('second', options)).not.toMatchObject({ duplicate: true });
    await recover();

    await mails.retry(first);
    expect((await mails.get({ dedupKey: 'k' }))?.msgId).toBe(first.msgId);
  }));

test('a key with a window names its newest job, also after the retry of an older one', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover, bodies } = await outage(cluster);
    const key = { dedupKey: 'k' };
    const first = await mails.add('first', { ...key, dedupWindowMs: 500 });
    await cluster.sleep(1_000);
    const second = await mails.add('second', { ...key, dedupWindowMs: 500 });
    await recover();

    await mails.retry(first);
    await mails.idle();
    expect([(await mails.get(key))?.msgId, bodies()]).toEqual([second.msgId, ['first']]);
  }));

test('retryAll() leaves the letters of other topics, and refuses a condition that it does not know', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, dead } = await outage(cluster);
    await app.admin().createTopic('letters', { queues: 1 });
    const letters = app.jobs('letters', { group: 'mails' });
    await letters.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
    await Promise.all([letters.add('x'), mails.add('y')]);
    await recover();
    await expect(mails.retryAll({ since: 0 } as never)).rejects.toMatchObject({ code: 'BAD_REQUEST' });
    expect([(await mails.retryAll()).retried, await dead()]).toEqual([1, 1]);
  }));
