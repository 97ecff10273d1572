import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { ClientCore } from '../../../../src/client/client-core.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';
import { SecureBroker } from '../../reader/secure-broker.ts';

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { orders: 1, other: 1, unread: 1, done: 1, left: 1 } });
  client = new LedgerClient({ endpoints: broker.endpoint });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

const run = (line: string): Promise<Ran> => cli([...line.split(' '), '--endpoint', broker.endpoint]);
const send = (topic: string, length: number): Promise<unknown> =>
  client.producer().sendBatch(Array.from({ length }, () => ({ topic, body: 'x' })));

test('topic delete counts the unfinished messages of each group, and the delayed ones', async () => {
  await Promise.all([send('orders', 5), send('other', 9)]);
  await client.producer().send({ topic: 'orders', body: 'x', delayMs: 3_600_000 });
  await run('group reset-offset billing --topic orders --queue 0 --offset 4');
  await run('group reset-offset billing --topic other --to first');
  await run('group reset-offset audit --topic orders --to first');
  await run('group reset-offset quick --topic orders --to last');

  expect(await run('topic delete orders')).toEqual({
    exit: 0,
    stdout: 'deleted orders\n',
    stderr:
      'deleted with the topic: 1 delayed message, 5 unfinished messages of group audit, 1 unfinished message of group billing\n',
  });
});

test('group delete counts the unfinished and the delayed messages that the group will not get', async () => {
  await send('left', 3);
  await client.producer().send({ topic: 'left', body: 'x', delayMs: 3_600_000 });
  await run('group reset-offset leaving --topic left --to first');

  expect(await run('group delete leaving')).toEqual({
    exit: 0,
    stdout: 'deleted leaving\n',
    stderr: 'the group will not get 3 unfinished messages, 1 delayed message of left\n',
  });
});

test('each deletion names a broker group that it could not ask', { timeout: 120_000 }, async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'orders');
  await cluster.json(...'group reset-offset billing --topic orders --to first'.split(' '));
  const { askLeader } = ClientCore.prototype;
  const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(function (this: ClientCore, ...request) {
    return request[0] === 'b' ? Promise.reject(new LedgerError('BUSY')) : askLeader.apply(this, request);
  });
  onTestFinished(() => spy.mockRestore());

  for (const line of ['dlq purge billing', 'group delete billing', 'topic delete orders'])
    expect(await cluster.cli(...line.split(' ')), line).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('broker group b'),
    });
});

test('it tells messages that no group reads from finished ones', async () => {
  await Promise.all([send('unread', 2), send('done', 3)]);
  await run('group reset-offset reader --topic done --to last');

  expect((await run('topic delete unread')).stderr).toContain('2 messages for which no consumer group was found');
  expect((await run('topic delete done --json')).stderr).toBe('the topic had no unfinished messages\n');
});

test('it reports no deletion that was refused, and no count of groups that are hidden', {
  timeout: 90_000,
}, async () => {
  const secure = await SecureBroker.start();
  onTestFinished(() => secure.stop());
  const file = secure.path('other-password');
  writeFileSync(file, 'a long password', { mode: 0o600 });
  await secure.client.admin().createTopic('orders', { queues: 1 });
  await secure.client.producer().send({ topic: 'orders', body: 'x' });
  await secure.cli(...'group reset-offset billing --topic orders --to first'.split(' '));
  await secure.cli(...'group reset-offset mine --topic orders --to last'.split(' '));
  const deleteAs = async (user: string, ...allowed: string[]): Promise<string> => {
    await secure.cli('user', 'create', user, '--password-file', file, ...allowed.flatMap((each) => ['--allow', each]));
    await secure.login(user, user, file);
    return (await secure.cli('topic', 'delete', 'orders', '--context', user)).stderr;
  };

  expect(await deleteAs('reader', 'Sub,Get Topic:orders', 'Sub,Get Group:billing')).toMatch(
    /^(?!.*deleted with).*NO_PERMISSION/s,
  );
  expect(await deleteAs('owner', 'All Topic:orders', 'All Group:mine')).toContain(
    'of the consumer groups that you may see',
  );
});
