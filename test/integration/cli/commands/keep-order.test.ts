import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../e2e/test-cluster.ts';

test('--keep-order names the producers that it cannot stop, group explain shows the wait, and group end-wait ends it', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const topic = 'orders';
  const client = cluster.client({ logger: false, clientId: 'chooser' });
  await client.admin().createTopic(topic, { queues: 1 }, ['a', 'b']);
  const producer = client.producer();
  const sendTo = (brokerName: string) => producer.send({ topic, body: '', queue: { topic, brokerName, queueId: 0 } });
  for (const brokerName of ['a', 'b'])
    await client.admin().resetOffset('billing', { topic, brokerName, queueId: 0 }, 0);
  await sendTo('a');

  const updated = await cluster.cli('topic', 'update', topic, '--queues', '2', '--keep-order');
  expect(updated).toMatchObject({
    exit: 0,
    stderr: expect.stringMatching(/^warning: .* of orders may have lost their order.*: chooser /),
  });

  await sendTo('b');
  const begun: string[] = [];
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  onTestFinished(() => end());
  const handler = ({ brokerName }: { brokerName: string }) => {
    begun.push(brokerName);
    return ended;
  };
  await client.consumer({ group: 'billing', topic, ordered: true, handler }).start();
  await expect
    .poll(async () => (await cluster.cli('group', 'explain', 'billing')).stdout)
    .toContain('group end-wait billing');
  await expect.poll(() => begun).toEqual(['a']);

  expect(await cluster.cli('group', 'end-wait', 'billing')).toMatchObject({
    exit: 0,
    stdout: 'billing no longer waits in orders\n',
    stderr: expect.stringContaining('fencing tokens can fall'),
  });
  await expect.poll(() => begun).toEqual(['a', 'b']);
  expect(await cluster.json('group', 'end-wait', 'billing')).toEqual({ group: 'billing', topics: [], failed: [] });
  expect(await cluster.cli('group', 'end-wait', 'typo')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('typo does not exist'),
  });
});

test('commands warn of delayed messages whose keys leave their broker group, also with --keep-order', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const client = cluster.client({ logger: false });
  for (const [topic, fields] of Object.entries({ keyed: { orderingKey: 'k' }, plain: {} })) {
    await client.admin().createTopic(topic, { queues: 1 }, ['a']);
    await client.producer().send({ topic, body: '', delayMs: 3_600_000, ...fields });
  }
  const update = async (topic: string, group: string) =>
    (await cluster.cli('topic', 'update', topic, '--group', group, '--queues', '2', '--keep-order')).stderr;

  expect(await update('keyed', 'a')).toBe('');
  expect(await update('plain', 'b')).toBe('');
  expect(await update('keyed', 'b')).toMatch(/^warning: any delayed messages of keyed stay .*\n.*fencing tokens/);
});
