import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';

let broker: TestBroker;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { mails: 1 } });
});
afterAll(() => broker.stop());

const group = (line: string): Promise<Ran> => cli(['group', ...line.split(' '), '--endpoint', broker.endpoint]);

test('set changes only the settings that it names, and warns of a group that nobody has used', async () => {
  expect((await group('set new --max-attempts 3 --retry-delays 1s,10s')).stderr).toContain('check its name');
  expect((await group('set new --order queue --max-attempts default')).stdout).toMatch(
    /retry delays +1s,10s\n.*order +queue/,
  );
  const { groups } = JSON.parse((await group('controls --json')).stdout);
  expect(groups).toMatchObject([{ group: 'new', pause: null }]);
  expect(groups[0].settings).toEqual({ retryDelaysMs: [1_000, 10_000], order: 'queue' });
  expect((await group('delete new')).exit).toBe(0);
  expect((await group('controls new')).stdout).toBe('new has no settings, pause or limits\n');
});

test('explain names a limit, and a pause before it', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.producer().sendBatch(['a', 'b', 'c'].map((body) => ({ topic: 'mails', body })));
  expect((await group('limit mailer --topic mails --rate 1/h --concurrency 5')).stdout).toContain('1/h and 5 at once');
  expect(await client.popConsumer({ group: 'mailer', topic: 'mails' }).pop()).toHaveLength(1);
  expect((await group('explain mailer')).stdout).toMatch(
    /likely cause +The queue is limited to a rate of 1\/h on mails/,
  );
  expect(await group('pause mailer')).toMatchObject({ exit: 0, stderr: '' });
  expect((await group('explain mailer')).stdout).toMatch(/likely cause +The queue is paused until it is resumed/);
  await group('resume mailer');
  expect((await group('limit mailer --topic mails --remove')).stdout).toContain('has no settings');
});

test('limit changes only the parts that it names', async () => {
  const limitAfter = async (line: string): Promise<unknown> => {
    const { controls } = JSON.parse((await group(`${line} parts --topic mails --json`)).stdout);
    const { topic: _topic, inProgress: _inProgress, reached: _reached, ...limit } = controls?.limits[0] ?? {};
    return limit;
  };
  const rate = { messages: 5, perMs: 60_000 };
  const perKey = { concurrency: 2, messages: 3, perMs: 1_000 };

  await limitAfter('limit --concurrency 1');
  expect(await limitAfter('limit --rate 5/m')).toEqual({ ...rate, concurrency: 1 });
  expect(await limitAfter('limit --concurrency none')).toEqual(rate);
  expect(await limitAfter('limit --rate none')).toEqual({});

  await limitAfter('limit --key-concurrency 2');
  await limitAfter('limit --key-rate 3/s');
  expect(await limitAfter('limit --rate 5/m')).toEqual({ ...rate, fair: true, perKey });
  await limitAfter('fair');
  expect(await limitAfter('limit --rate none')).toEqual({ fair: true, perKey, keepsFairness: true });
  await group('delete parts');
});

test('limit warns if the group may be a stream, whose consumers it would keep out', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.admin().createTopic('ledger', { queues: 1 });
  await client.jobs('ledger', { group: 'workers' }).register();
  await group('reset-offset reader --topic ledger --to first');

  expect((await group('limit reader --rate 5/s')).stderr).toContain(
    '`ledgermq group limit reader --topic ledger --remove`',
  );
  expect((await group('limit workers --rate 5/s')).stderr).toBe('');
});

test('limit needs no topic if the group has only one', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const limitedTopics = async (line: string): Promise<string[]> =>
    JSON.parse((await group(`${line} --json`)).stdout).controls?.limits.map(({ topic }: { topic: string }) => topic) ??
    [];
  const consume = async (topic: string): Promise<void> => {
    await client.admin().createTopic(topic, { queues: 1 });
    await client.producer().send({ topic, body: 'a' });
    expect(await client.popConsumer({ group: 'printer', topic }).pop()).toHaveLength(1);
  };
  expect(await group('limit printer --rate 5/s')).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('no topic yet'),
  });

  await cli(['topic', 'create', 'idle', '--workers', '--endpoint', broker.endpoint]);
  expect(await limitedTopics('limit idle --rate 5/s')).toEqual(['idle']);

  await consume('pages');
  expect(await limitedTopics('limit printer --rate 5/s')).toEqual(['pages']);
  expect(await limitedTopics('limit printer --remove')).toEqual([]);

  await consume('labels');
  expect(await group('limit printer --rate 5/s')).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('the topics labels, pages: choose one with --topic'),
  });
});

test('describe shows the controls of a group, if it has any', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.producer().send({ topic: 'texts', body: 'a' });
  expect(await client.popConsumer({ group: 'texter', topic: 'texts' }).pop()).toHaveLength(1);
  expect(JSON.parse((await group('describe texter --json')).stdout)).not.toHaveProperty('controls');
  await group('pause texter');
  await group('set texter --max-attempts 3');
  expect((await group('describe texter')).stdout).toMatch(/paused +until it is resumed\n\s*max attempts +3\n/);
  expect(JSON.parse((await group('describe texter --json')).stdout).controls).toMatchObject({
    pause: { leftMs: null },
  });
});

test('explain shows a group that has nothing but controls', async () => {
  const notFound = { exit: 1, stderr: expect.stringContaining('GROUP_NOT_FOUND') };
  expect(await group('explain early')).toMatchObject(notFound);
  await group('set early --max-attempts 3');
  const stdout = expect.stringMatching(/max attempts +3\n\s*likely cause +The group has controls, but no consumer/);
  expect(await group('explain early')).toMatchObject({ exit: 0, stdout });
  await group('pause early');
  expect((await group('explain early')).stdout).toMatch(/likely cause +The group is paused/);
  await group('delete early');
  expect(await group('explain early')).toMatchObject(notFound);
});

test('with order by key, explain names a blocked key and lists it', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.admin().createTopic('accounts', { queues: 1 });
  await client
    .producer()
    .sendBatch(['a', 'b', 'c'].map((body) => ({ topic: 'accounts', body, orderingKey: 'account-7' })));
  expect((await group('set sync --order key')).stdout).toMatch(/order +key/);
  const popped = await client.popConsumer({ group: 'sync', topic: 'accounts', invisibleMs: 7_200_000 }).pop();
  expect(popped).toHaveLength(1);
  await popped[0]?.changeInvisibleTime(3_600_000);
  const { stdout } = await group('explain sync');
  expect(stdout).toMatch(/likely cause +The ordering key "account-7" is blocked, with 2 jobs behind its first one/);
  expect(stdout).toMatch(/account-7 +accounts +a +0 +0 +1 +2\n/);
  expect((await group('describe sync')).stdout).toContain('blocked keys: 1; messages behind them: 2');
});

test.each([
  ['set g', '--max-attempts'],
  ['set g --retry-delays 1000', 'with their units'],
  ['pause g --for 10', 'with its unit'],
  ['limit g --topic mails', '--remove'],
  ['limit g --topic mails --rate 0/s', '100/s'],
])('group %s is a usage error', async (line, remedy) => {
  expect(await group(line)).toMatchObject({ exit: 2, stderr: expect.stringContaining(remedy) });
});
