import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { SecureBroker } from '../reader/secure-broker.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const SLOW = { timeout: 120_000 };

let broker: SecureBroker;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

/** A queue without workers, with a dead letter for each key, in this order. */
async function withLetters(topic: string, keys: string) {
  await broker.client.admin().createTopic(topic, { queues: 1 });
  const queue = broker.client.jobs(topic);
  await using _worker = await queue.work(() => Promise.reject(new NonRetryableError('down')), { onError: () => {} });
  const ids: string[] = [];
  for (const dedupKey of keys) {
    const { msgId } = await queue.add(dedupKey, { dedupKey, dedupUntil: 'finished' });
    await expect.poll(() => queue.state(msgId), WAIT).toMatchObject({ state: 'deadLetter' });
    ids.push(msgId);
  }
  return { queue, ids };
}

describe('dead jobs, with users and TLS', SLOW, () => {
  test('a replay of all letters takes only the dead ones, unless it is asked for the others', async () => {
    const { queue, ids } = await withLetters('replayed', 'abc');
    const [a = '', b = ''] = ids;
    const letters = broker.client.admin().deadLetters('replayed');
    const replay = async (...args: string[]) => (await broker.cli('dlq', 'replay', 'replayed', ...args)).stdout;
    await queue.retry(a);
    expect(await letters.replayAll({ filter: ({ msgId }) => msgId !== b })).toBe(1);
    expect(await replay('--all')).toMatch(new RegExp(`^a:1  ${b} .*\n$`));
    expect([await letters.replayAll(), await replay('--all')]).toEqual([0, '0 replayed\n']);

    expect(await replay(a)).toContain(a);
    expect(await replay('--all', '--again')).toMatch(/^3 replayed$/m);
    expect(await letters.replayAll({ again: true })).toBe(3);
  });

  test('a filter that is empty or blank is refused, and no letter is touched', async () => {
    const { queue } = await withLetters('filtered', 'a');
    const refusal = expect.stringContaining('not empty or blank');
    const commands = [
      ...['remove', 'retry', 'replay'].map((verb) => ['dlq', verb, 'filtered', '--all', '--reason']),
      ...['--topic', '--tag', '--key'].map((flag) => ['dlq', 'remove', 'filtered', '--all', flag]),
      ...['retry', 'remove-jobs'].map((verb) => ['group', verb, 'filtered', '--error']),
    ];
    for (const blank of ['', ' ']) {
      for (const words of commands)
        expect(await broker.cli(...words, blank)).toMatchObject({ exit: 2, stderr: refusal });
    }
    for (const error of ['', '\t', undefined as never]) {
      await expect(queue.runRetries({ error })).rejects.toMatchObject({ code: 'BAD_REQUEST', message: refusal });
      await expect(queue.removeAll({ error })).rejects.toMatchObject({ code: 'BAD_REQUEST', message: refusal });
    }
    expect((await queue.counts()).deadLetter).toBe(1);
  });

  test('the command line retries each letter once, says which stay, and removes single ones', async () => {
    const { queue, ids } = await withLetters('mails', 'abcd');
    const [a = '', , c = ''] = ids;
    const dlq = (verb: string, ...args: string[]) => broker.cli('dlq', verb, 'mails', ...args);
    expect(await dlq('retry')).toMatchObject({ exit: 2, stderr: expect.stringContaining('or --all') });
    expect(await dlq('retry', a)).toMatchObject({ exit: 0, stdout: expect.stringMatching(/ retried\n$/) });
    expect(await dlq('retry', a)).toMatchObject({ exit: 0, stdout: expect.stringContaining('before') });
    expect(JSON.parse((await dlq('remove', c, '--json')).stdout)).toMatchObject({ msgId: c, removed: true });
    const newer = await queue.add('b', { dedupKey: 'b', dedupUntil: 'finished' });
    expect(await dlq('retry', '--all')).toMatchObject({
      exit: 1,
      stdout: expect.stringMatching(/KEY_TAKEN.*\n.* retried\n1 retried\n$/),
      stderr: expect.stringContaining(newer.msgId),
    });
    expect((await dlq('remove', '--all', '--not-replayed')).stdout).toMatch(/ removed\n1 removed\n$/);
    expect(JSON.parse((await dlq('list', '--json')).stdout).letters).toMatchObject([
      { body: 'a', replays: 1 },
      { body: 'd', replays: 1 },
    ]);

    // A retried letter is removed without its job.
    expect((await dlq('remove', a)).stdout).toMatch(/ removed\n$/);
    expect((await dlq('remove', '--all')).stdout).toMatch(/ removed\n1 removed\n$/);
    expect(JSON.parse((await dlq('list', '--json')).stdout).letters).toEqual([]);
    expect(await queue.state(a)).toMatchObject({ state: 'waiting' });
    expect((await broker.client.admin().backlog('mails', 'mails')).lag).toBe(3);
  });

  test('a retry needs Pub and Sub on the topic and Sub on the group, and a key only Pub', async () => {
    const { ids } = await withLetters('hooks', 'a');
    const admin = broker.client.admin();
    const as = async (user: string, topic: string, group: 'Sub' | 'Get'): Promise<LedgerClient> => {
      const credentials = { user, password: 'a long password' };
      const permissions = [
        { resource: 'Topic:hooks', actions: topic.split(',') },
        { resource: 'Group:hooks', actions: [group] },
      ];
      await admin.users().create(user, { password: credentials.password, permissions });
      return new LedgerClient({
        endpoints: `wss://127.0.0.1:${broker.broker.port}`,
        tls: { ca: broker.path('ca.pem') },
        credentials,
        logger: false,
      });
    };
    await using sender = await as('sender', 'Pub', 'Get');
    await using worker = await as('worker', 'Sub', 'Sub');
    await using both = await as('both', 'Pub,Sub', 'Sub');
    const [id = ''] = ids;
    const letter = await admin.deadLetters('hooks').get(id);
    const denied = { code: 'NO_PERMISSION' };
    await expect(sender.admin().deadLetters('hooks').retry(letter)).rejects.toMatchObject({
      ...denied,
      message: expect.stringContaining('Sub'),
    });
    await expect(sender.admin().deadLetters('hooks').remove(letter)).rejects.toMatchObject(denied);
    await expect(worker.jobs('hooks').retryAll()).rejects.toMatchObject(denied);
    expect(await both.jobs('hooks').retry(id)).toBe(true);
    expect(await sender.jobs('hooks').add('a', { dedupKey: 'a', dedupUntil: 'finished' })).toMatchObject({
      duplicate: true,
      msgId: id,
    });
  });
});
