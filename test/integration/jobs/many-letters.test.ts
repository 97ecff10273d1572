import { expect, onTestFinished, test, vi } from 'vitest';
import { ClientCore } from '../../../src/client/client-core.ts';
import type { DeadLetter, LedgerClient } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { simulate } from './cluster.ts';
import { outage } from './outage.ts';

const numbered = (length: number, options: (at: number) => object = () => ({})) =>
  Array.from({ length }, (_, at) => ({ body: `${at}`, ...options(at) }));

/** Calls `before` ahead of each request of this kind. With `send`, it can make an attempt whose answer is lost. */
function intercept(op: number, before: (send: () => Promise<unknown>, nth: number) => unknown = () => {}) {
  const { askLeader } = ClientCore.prototype;
  const seen = { requests: 0 };
  const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(async function (
    this: ClientCore,
    ...args
  ) {
    const send = () => askLeader.apply(this, args);
    if (args[1] === op) await before(send, seen.requests++);
    return send();
  });
  onTestFinished(() => spy.mockRestore());
  return seen;
}

async function storedIn(app: LedgerClient, topic: string): Promise<number> {
  const puller = app.pullConsumer();
  let messages = 0;
  for (const queue of await puller.queues(topic)) messages += (await puller.pull(queue, 0)).maxOffset;
  return messages;
}

test('a thousand letters share a request', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover, ran } = await outage(cluster);
    await mails.addMany(numbered(2_000));
    await mails.idle();
    await recover();

    const sends = intercept(Op.sendRetries);
    expect(await mails.retryAll()).toEqual({ retried: 2_000, refused: [] });
    await mails.idle();
    expect(sends.requests).toBeLessThanOrEqual(4);
    expect([ran.length, new Set(ran.map(({ msgId }) => msgId)).size]).toEqual([2_000, 2_000]);
  }));

test('after a lost answer, the count leaves out the letters that another caller has retried, or whose key is taken', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover } = await outage(cluster);
    const unique = { dedupKey: 'k', dedupUntil: 'finished' } as const;
    const [taken, other] = await mails.addMany(numbered(2, (at) => (at === 0 ? unique : {})));
    await mails.idle();
    await mails.addMany(numbered(198));
    await recover();
    await mails.pause();
    await mails.add('newer', unique);

    intercept(Op.sendRetries, (send) => send());
    // The letter is read by now, and not sent yet.
    const filter = async ({ msgId }: DeadLetter) =>
      msgId !== other?.msgId || cluster.client().jobs('mails').retry(msgId);
    const { retried, refused } = await mails.retryAll({ filter });
    expect(refused.map(({ msgId, error }) => [msgId, error.code])).toEqual([[taken?.msgId, 'KEY_TAKEN']]);
    expect([retried, await storedIn(app, 'mails')]).toEqual([198, 201 + 199]);
  }));

test('two callers count each letter once, although a restart of the broker loses their answers', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover } = await outage(cluster);
    await mails.addMany(numbered(300));
    await recover();

    intercept(Op.sendRetries, async (send, nth) => {
      await send();
      if (nth > 0) return;
      cluster.kill('a');
      cluster.start('a');
    });
    const [first, second] = await Promise.all([mails.retryAll(), cluster.client().jobs('mails').retryAll()]);
    expect([first.retried + second.retried, await storedIn(app, 'mails')]).toEqual([300, 600]);
  }));

test('the letters of a key keep their order, although several queues give their keys to a new one', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, ran } = await outage(cluster);
    const add = async (from: number): Promise<void> => {
      await mails.addMany(numbered(60, (at) => ({ body: `${from + at}`, orderingKey: `key-${at}` })));
      await mails.idle();
    };
    await add(0);
    await app.admin().updateTopic('mails', { queues: 3 });
    await add(60);
    await recover();

    expect((await mails.retryAll()).retried).toBe(120);
    await mails.idle();
    const inQueues = ran.toSorted((a, b) => a.queueId - b.queueId || a.offset - b.offset);
    const byKey = Map.groupBy(inQueues, ({ orderingKey }) => orderingKey);
    expect(
      Object.fromEntries(Array.from(byKey, ([key, jobs]) => [key, jobs.map((job) => Number(job.text()))])),
    ).toEqual(Object.fromEntries(Array.from({ length: 60 }, (_, at) => [`key-${at}`, [at, 60 + at]])));
  }));

test('large letters are retried before more of them are read, also if they are compressed', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover, dead } = await outage(cluster);
    for (let i = 0; i < 4; i++) await mails.add(new Uint8Array(4 * 1024 * 1024));
    await recover();
    await mails.pause();

    const reads = intercept(Op.pull);
    const left: number[] = [];
    await mails.retryAll({ filter: async () => left.push(await dead()) > 0 });
    expect([left, reads.requests]).toEqual([[4, 3, 2, 1], 4]);
  }));

test('a replay stores each copy once after a lost answer, and knows its place', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, ran, dead } = await outage(cluster);
    await mails.addMany(numbered(300));
    await recover();

    const sends = intercept(Op.send, (send) => send());
    const letters = app.admin().deadLetters('mails');
    const replayed = await Array.fromAsync(letters.replayEach(letters, {}), ([, stored]) => stored);
    await mails.idle();
    const placeOf = ({ msgId, queueId, offset }: (typeof replayed)[number]) => `${msgId} ${queueId} ${offset}`;
    expect(new Set(replayed.map(placeOf))).toEqual(new Set(ran.map(placeOf)));
    expect([ran.length, await dead()]).toEqual([300, 0]);
    expect(sends.requests).toBeLessThanOrEqual(4);
  }));

test('replayAll() sends the letters before one that it cannot change, and none behind it', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, dead } = await outage(cluster);
    await mails.addMany(numbered(20));
    await recover();

    const changes = ({ offset }: DeadLetter) => (offset === 5 ? { topic: 'no name' } : {});
    await expect(app.admin().deadLetters('mails').replayAll({ changes })).rejects.toMatchObject({ code: 'BAD_NAME' });
    expect(await dead()).toBe(15);
  }));

test('many letters are removed with one request, and each has its own result', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails, recover, dead } = await outage(cluster);
    await mails.addMany(numbered(200));
    await recover();
    await mails.retryAll({ filter: ({ offset }) => offset === 3 });

    const removals = intercept(Op.deadLetterRemove);
    const letters = app.admin().deadLetters('mails');
    // Only the letter that is retried after it was read stays.
    async function* readBeforeRetry() {
      yield* letters;
      await mails.retryAll({ filter: ({ offset }) => offset === 7 });
    }
    const results = await Array.fromAsync(letters.removeEach(readBeforeRetry()));
    expect(results.filter(([, isRemoved]) => !isRemoved).map(([{ offset }]) => offset)).toEqual([7]);
    expect([results.length, removals.requests, await dead()]).toEqual([200, 1, 0]);
  }));
