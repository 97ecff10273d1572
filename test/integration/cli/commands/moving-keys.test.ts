import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../e2e/test-cluster.ts';

test('topic update names the producers that it cannot stop, group explain shows the wait, and group end-wait ends it', async () => {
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

  const updated = await cluster.cli('topic', 'update', topic, '--queues', '2');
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

test('the commands that move keys accept --keep-order and --yes, and their help shows neither', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'orders');

  for (const line of ['topic update orders --queues 9', 'cluster drain a']) {
    const args = line.split(' ');
    expect(await cluster.cli(...args, '--keep-order', '--yes')).toMatchObject({ exit: 0, stderr: '' });
    expect((await cluster.cli(...args, '--help')).stdout).not.toMatch(/--keep-order|--yes/);
  }
});
