import { expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../e2e/test-cluster.ts';

test('commands name the remedy, once, just after a broker group has died', { timeout: 120_000 }, async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 't');
  await cluster.local.kill(1, 'b');

  const lines = ['topic update t --queues 12', 'topic create u', 'group list', 'dlq list g', 'cluster drain a'];
  const check = async (line: string): Promise<void> => {
    const { stderr } = await cluster.cli(...line.split(' '));
    expect.soft(stderr.match(/start its replicas.*cluster remove b --force/g), line).toHaveLength(1);
  };
  await Promise.all(lines.map(check));
});
