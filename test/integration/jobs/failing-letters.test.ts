/** A letter that fails holds back those that must follow it, and no others. */
import { runInNewContext } from 'node:vm';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ClientCore } from '../../../src/client/client-core.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { replay } from '../../../src/dashboard/actions/dead-letters.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { type DeadLetter, type LedgerClient, LedgerError, NonRetryableError } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { Perm } from '../../../src/protocol/perm.ts';
import { type Cluster, simulate } from './cluster.ts';
import { outage } from './outage.ts';

/** Fails the first `count` requests of this kind. */
function failRequests(op: number, count: number, error: LedgerError) {
  const { askLeader } = ClientCore.prototype;
  const seen = { requests: 0 };
  const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(function (this: ClientCore, ...args) {
    return args[1] === op && seen.requests++ < count ? Promise.reject(error) : askLeader.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
  return seen;
}

/**
 * Topics with one queue each, whose jobs all become dead letters of the group `mails`, in the order of `add()`. The
 * topic `b` is in that broker group, and the others are in `a`.
 */
async function dying({ client, sleep }: Cluster, ...topics: string[]) {
  const app = client();
  const queueOf = (topic: string) => app.jobs(topic, { group: 'mails', keepResult: true });
  for (const topic of topics) {
    await app.admin().createTopic(topic, { queues: 1 }, [topic === 'b' ? 'b' : 'a']);
    await queueOf(topic).work(() => Promise.reject(new NonRetryableError('down')), { onError: () => {} });
  }
  const add = async (topic: string, body: string | Uint8Array, options: object = {}) => {
    const job = await queueOf(topic).add(body, options);
    await sleep(2_000);
    return job;
  };
  return { app, add };
}

/** @returns the dashboard's refusal of each letter, or null */
async function sendAll(app: LedgerClient, retry: boolean) {
  const letters = await Array.fromAsync(app.admin().deadLetters('mails'));
  const list = { forget: () => {} };
  const sources = { cluster: { admin: app.admin() }, lists: { topics: list, groups: list } } as unknown as Sources;
  const { refused } = await replay(sources, { group: 'mails', letters, retry });
  return letters.map(
    ({ brokerName, offset }) =>
      refused.find((each) => each.brokerName === brokerName && each.offset === offset) ?? null,
  );
}

const codesOf = (refusals: Awaited<ReturnType<typeof sendAll>>) => refusals.map((each) => each?.code ?? null);

test('no letter overtakes an earlier one of its key whose queue is not found', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, ran } = await outage(cluster);
    const add = async (body: string): Promise<void> => {
      await mails.addMany(Array.from({ length: 12 }, (_, at) => ({ body, orderingKey: `key-${at}` })));
      await mails.idle();
    };
    await add('early');
    await app.admin().updateTopic('mails', { queues: 3 });
    await add('late');
    await mails.add('plain');
    await recover();

    failRequests(Op.moveKeyQueue, 12, new LedgerError('DEADLINE_EXCEEDED'));
    await expect(mails.retryAll()).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    await mails.idle();
    expect(ran.map((job) => job.text())).toEqual(['plain']);
  }));

for (const retry of [true, false]) {
  const action = retry ? 'retry' : 'replay';

  test(`a ${action} holds back what follows a part whose queue is not found`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { app, add } = await dying(cluster, 'x', 'y');
      const part = await add('x', 'part', { orderingKey: 'k' });
      await add('y', 'before the job', { orderingKey: 'k' });
      const job = await add('y', 'job', { after: [part] });
      await add('y', 'after the job', { after: [job] });
      await add('y', 'plain');

      failRequests(Op.moveKeyQueue, 1, new LedgerError('INTERNAL'));
      const refusals = await sendAll(app, retry);
      expect(codesOf(refusals)).toEqual(['INTERNAL', null, 'INTERNAL', 'INTERNAL', null]);
      expect(refusals[3]?.message).toContain(`must not overtake ${part.msgId}`);
    }));

  test(`a read-only topic stops no ${action} in another one`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { app, add } = await dying(cluster, 'x', 'y', 'z');
      await add('x', 'refused');
      await add('z', 'job', { after: [await add('y', 'part')] });
      await add('y', 'plain');
      await app.admin().updateTopic('x', { perm: Perm.read });

      expect(codesOf(await sendAll(app, retry))).toEqual(['NO_PERMISSION', null, null, null]);
    }));

  test(`a ${action} waits only once for a broker group that is silent`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { app, add } = await dying(cluster, 'x', 'y');
      await add('y', 'job', { after: [await add('x', 'part')] });
      await add('y', 'plain');

      const sends = failRequests(retry ? Op.sendRetries : Op.send, Infinity, new LedgerError('NOT_LEADER'));
      expect(codesOf(await sendAll(app, retry))).toEqual(['NOT_LEADER', 'NOT_LEADER', 'NOT_LEADER']);
      expect(sends.requests).toBe(1);
    }));
}

test('a letter that fails holds back its key in the later pages of the dashboard', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, add } = await dying(cluster, 'x');
    await add('x', new Uint8Array(4 * 1024 * 1024), { orderingKey: 'k' });
    await add('x', 'same key', { orderingKey: 'k' });
    await add('x', 'other key', { orderingKey: 'other' });

    failRequests(Op.moveKeyQueue, 1, new LedgerError('INTERNAL'));
    expect(codesOf(await sendAll(app, true))).toEqual(['INTERNAL', 'INTERNAL', null]);
  }));

test('the dashboard names each letter of a page that has failed as a whole, and sends no further piece', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, add } = await dying(cluster, 'x');
    await add('x', 'small', { dedupKey: 'order-7', dedupUntil: 'finished' });
    await add('x', new Uint8Array(4 * 1024 * 1024));
    const letters = await Array.fromAsync(app.admin().deadLetters('mails'));
    const sources = sourcesOf(clusterOf(openCore(cluster.options, 'dashboard'), []));

    failRequests(Op.dedupKeyNewest, Infinity, new LedgerError('NOT_LEADER'));
    expect(await replay(sources, { group: 'mails', letters, retry: true })).toMatchObject({
      refused: letters.map(({ offset }) => ({ offset, code: 'NOT_LEADER' })),
      isInterrupted: true,
    });
  }));

test('a job whose part is in a silent broker group does not make the dashboard skip its own', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const { app, add } = await dying(cluster, 'x', 'b');
    await add('b', new Uint8Array(4 * 1024 * 1024), { after: [await add('x', 'part', { orderingKey: 'k' })] });
    await add('b', 'plain');

    failRequests(Op.moveKeyQueue, 1, new LedgerError('NOT_LEADER'));
    expect(codesOf(await sendAll(app, true))).toEqual(['NOT_LEADER', 'NOT_LEADER', null]);
  }));

test('a copy that the broker refuses holds back only the later letters of its key', () =>
  simulate(
    1,
    ['a'],
    async (cluster) => {
      const { app, mails, recover, bodies, dead } = await outage(cluster);
      const keys = ['k', 'k', ...Array.from({ length: 20 }, (_, at) => `key-${at}`), 'k'];
      await mails.addMany(keys.map((orderingKey, at) => ({ body: `${at}`, orderingKey })));
      await recover();

      const changes = ({ message }: DeadLetter) => (message.text() === '1' ? { body: 'x'.repeat(2_000) } : {});
      const replayed = app.admin().deadLetters('mails').replayAll({ changes });
      await expect(replayed).rejects.toMatchObject({ code: 'MESSAGE_TOO_LARGE' });
      await mails.idle();
      const others = Array.from({ length: 20 }, (_, at) => `${at + 2}`);
      expect(bodies()).toEqual(['0', ...others].sort((a, b) => a.localeCompare(b)));
      expect(await dead()).toBe(2);
    },
    { maxMessageBytes: 1024 },
  ));

test('the changes of replayAll() may reuse their keys, their properties and bytes of another realm', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, ran } = await outage(cluster);
    await mails.addMany([{ body: 'a' }, { body: 'b' }]);
    await recover();

    const reused = { body: runInNewContext('new Uint8Array(1)') as Uint8Array, keys: [''], properties: { name: '' } };
    const changes = ({ message }: DeadLetter) => {
      reused.body.set(message.body);
      reused.keys[0] = message.text();
      reused.properties.name = message.text();
      return reused;
    };
    await app.admin().deadLetters('mails').replayAll({ changes });
    await mails.idle();
    const stored = ran.map((job) => `${job.text()} ${job.keys} ${job.properties['name']}`);
    expect(stored.sort((a, b) => a.localeCompare(b))).toEqual(['a a a', 'b b b']);
  }));
