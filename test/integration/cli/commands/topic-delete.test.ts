import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../unit/cli/run.ts';
import { SecureBroker } from '../../reader/secure-broker.ts';

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { orders: 1, other: 1, unread: 1, done: 1 } });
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
