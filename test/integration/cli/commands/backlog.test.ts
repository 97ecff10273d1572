import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { NonRetryableError } from '../../../../src/index.ts';
import { markRead } from '../../../tools/support/mark-read.ts';
import { MIB, TestCluster, until } from '../../e2e/test-cluster.ts';

const SLOW = { timeout: 120_000 };
let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start({ segmentBytes: 16 * MIB, retentionBytes: 32 * MIB }, { replicas: 1, groups: 2 });
}, SLOW.timeout);
afterAll(() => cluster.stop());

/** Creates a topic with a queue in each broker group, and sends one message to each. */
async function twoMessages(topic: string): Promise<void> {
  const client = cluster.client();
  await client.admin().createTopic(topic, { queues: 1 });
  for (const queue of await client.pullConsumer().queues(topic))
    await client.producer().send({ topic, queue, tag: queue.brokerName, body: queue.brokerName });
}

test('a topic stays unread when an operator looks at it, and not after a pull', SLOW, async () => {
  await twoMessages('signups');
  const isUnread = async (): Promise<boolean> =>
    /No consumer has read [^.]*signups/.test((await cluster.cli('cluster', 'check')).stdout);
  await cluster.cli('consume', 'signups', '--max', '2');
  await cluster.cli('message', 'export', 'signups');
  expect(await isUnread()).toBe(true);

  await markRead(cluster.client(), 'signups');
  await until('the topic has a reader', async () => !(await isUnread()));
});

test('consume without a group reads all broker groups, again and again, and leaves no group', SLOW, async () => {
  await twoMessages('news');
  expect((await cluster.cli('consume', 'news', '--max', '2')).stdout).toMatch(/^(a\nb|b\na)\n$/);
  expect(await cluster.cli('consume', 'news', '--max', '1', '--filter', 'b')).toMatchObject({
    exit: 0,
    stdout: 'b\n',
    stderr: '',
  });
  expect(await cluster.cli('consume', 'news', '--from', 'last', '--timeout', '0.3')).toMatchObject({
    exit: 0,
    stdout: '',
  });
  expect(await cluster.cli('consume', 'nwes', '--timeout', '0.3')).toMatchObject({ exit: 1 });
  await cluster.json('bench', 'consume', '--topic', 'news');
  expect(await cluster.json('group', 'list')).toEqual({ groups: [] });
});

test('policies, group forget and dlq purge reach all broker groups', SLOW, async () => {
  await twoMessages('jobs');
  await cluster.json('retention', 'backlog', 'drop', '--topic', 'jobs');
  expect((await cluster.cli('retention', 'backlog')).stdout).toMatch(
    /\* +a +keep\s+jobs +a +drop\s+\* +b +keep\s+jobs +b +drop/,
  );
  expect(await cluster.cli('retention', 'backlog', 'keep', '--topic', 'jobs-*')).toMatchObject({ exit: 2 });
  expect((await cluster.cli('retention', 'set', 'jobs', '--hours', '1', '--max-bytes', '1MiB')).stderr).toContain(
    'deletes nothing earlier',
  );

  await cluster.json('group', 'reset-offset', 'old', '--topic', 'jobs', '--to', 'first');
  expect(await cluster.json('group', 'forget', 'old', '--topic', 'jobs')).toMatchObject({ messages: 2 });
  expect(await cluster.cli('group', 'forget', 'old', '--topic', 'jobs')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('no offsets'),
  });

  const handler = (): Promise<void> => Promise.reject(new NonRetryableError('bad'));
  await using worker = cluster.client({ logger: false }).popConsumer({ group: 'failing', topic: 'jobs', handler });
  await worker.start();
  const letters = async (): Promise<number> =>
    (await cluster.cli('dlq', 'list', 'failing')).stdout.match(/^[ab]:\d/gm)?.length ?? 0;
  await until('two dead letters', async () => (await letters()) === 2);
  expect([await cluster.json('dlq', 'purge', 'failing'), await letters()]).toMatchObject([{ deleted: 2 }, 0]);
});

test(
  'a drop shows in the list, the check, the metrics and at the next consumer, until it is cleared',
  SLOW,
  async () => {
    await twoMessages('orders');
    await cluster.json('group', 'reset-offset', 'billing', '--topic', 'orders', '--to', 'first');
    await cluster.createTopic('scans');
    await markRead(cluster.client(), 'scans');
    const queue = { topic: 'scans', brokerName: 'a', queueId: 0 };
    const producer = cluster.client().producer({ compressType: 'none' });
    for (let i = 0; i < 34; i++) await producer.send({ topic: 'scans', queue, body: randomBytes(MIB) });
    await until('the drop', async () => (await cluster.metric(1, 'ledgermq_consumer_lost_messages')) === 1, 60_000);
    expect(await cluster.json('retention', 'drops')).toMatchObject({
      drops: [{ group: 'billing', topic: 'orders', messages: 1, cause: 'size' }],
    });
    const text = 'retention deleted 1 message of orders';
    expect(await cluster.cli('cluster', 'check')).toMatchObject({ exit: 1, stdout: expect.stringContaining(text) });
    const warnings: string[] = [];
    const client = cluster.client({ logger: { warn: (warning) => warnings.push(warning) } });
    await client.consumer({ group: 'billing', topic: 'orders', handler: () => undefined }).start();
    await until('the warning', () => warnings.join().includes(text));
    await cluster.json('retention', 'drops', '--clear', 'billing');
    expect((await cluster.cli('cluster', 'check')).stdout).not.toContain(text);
  },
);

test("the commands show a stream's waiting retries beside its lag", SLOW, async () => {
  await twoMessages('texts');
  const options = {
    group: 'sms',
    topic: 'texts',
    retryBackoffBaseMs: 3_600_000,
    retryBackoffCapMs: 3_600_000,
    retryJitter: false,
  };
  const client = cluster.client({ logger: false });
  const consumer = client.consumer({ ...options, consumeFromWhere: 'first', handler: () => 'RECONSUME_LATER' });
  await consumer.start();
  await expect.poll(() => client.admin().backlog('sms'), SLOW).toMatchObject({ lag: 0, retrying: 2 });
  await consumer.close();

  for (const command of ['lag', 'describe', 'explain']) {
    expect(await cluster.json('group', command, 'sms')).toMatchObject({ lag: 0, retrying: 2 });
    const { stdout, stderr } = await cluster.cli('group', command, 'sms');
    expect(stdout + stderr).toMatch(/2 retrying|retrying:? +2/);
  }
  // Scripts read the last line.
  expect((await cluster.cli('group', 'lag', 'sms')).stdout).toMatch(/total lag 0, oldest 0 s\n$/);
  expect(await cluster.json('group', 'skip', 'sms', '--topic', '%RETRY%sms')).toMatchObject({
    queues: [{}, {}],
    skips: 0,
  });
  expect((await cluster.cli('group', 'list')).stderr).toContain('sms: 2 retrying');
  expect((await cluster.cli('group', 'skip', 'sms', '--topic', '%RETRY%sms')).stderr).toContain(
    'not due yet still wait (2)',
  );
});

test("a stream's waiting retries are shown once while it has workers", SLOW, async () => {
  const client = cluster.client({ logger: false });
  await client.admin().createTopic('calls', { queues: 1 });
  await client.admin().setGroupSettings('calls', { retryDelaysMs: [3_600_000] });
  await client.producer().send({ topic: 'calls', body: 'x' });
  const consumer = client.consumer({
    group: 'calls',
    topic: 'calls',
    consumeFromWhere: 'first',
    handler: () => 'RECONSUME_LATER',
  });
  await consumer.start();
  await expect.poll(() => client.admin().backlog('calls'), SLOW).toMatchObject({ lag: 0, retrying: 1 });
  await consumer.close();
  await using _worker = await client.jobs('calls').work(() => undefined, { onError: () => {} });
  await expect.poll(() => cluster.json('group', 'describe', 'calls'), SLOW).toHaveProperty('pop');

  for (const command of ['describe', 'explain']) {
    const { stdout } = await cluster.cli('group', command, 'calls');
    expect(stdout).toMatch(/1 retrying|retrying:? +1/);
    expect(stdout).not.toContain('0 waiting for a retry');
    expect(await cluster.json('group', command, 'calls')).toMatchObject({ retrying: 1 });
  }
});
