import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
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

test('definitions apply continues a change that has left delayed messages behind', async () => {
  const cluster = await TestCluster.start({}, { groups: 1, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const directory = await mkdtemp(join(tmpdir(), 'ledgermq-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const topic = 'orders';
  const client = cluster.client({ logger: false });
  await client.admin().createTopic(topic, { queues: 1 });
  await client.jobs(topic).register();
  const producer = client.producer();
  const sent = await Promise.all(
    Array.from('abcd', (orderingKey) => producer.send({ topic, orderingKey, body: '', delayMs: 3_600_000 })),
  );
  const file = join(directory, 'definitions.json');
  await writeFile(file, JSON.stringify({ topics: [{ name: topic, queues: 2 }] }));

  const core = openCore({ endpoints: cluster.local.endpoints, logger: false }, 'test');
  onTestFinished(() => core.close());
  const port = new GroupPort(core);
  const intercept: Interceptor = (request, send) =>
    request.op === Op.moveJobsOut ? Promise.reject(new LedgerError('CLOSED')) : send(request);
  await expect(new TopicAdmin(port.through(intercept)).update(topic, { queues: 2 })).rejects.toThrow(
    'has changed, but',
  );

  expect(await cluster.cli('definitions', 'apply', file)).toMatchObject({
    exit: 0,
    stdout: expect.stringContaining('have not followed their keys'),
  });
  expect(await cluster.cli('definitions', 'diff', file)).toMatchObject({ exit: 0 });
  for (const { msgId } of sent) await client.jobs(topic).runNow(msgId);
  const [described] = await client.admin().topics([topic]);
  expect(described?.queues.map(({ maxOffset }) => maxOffset)).toEqual([2, 2]);
});
