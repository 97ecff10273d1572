import { expect, onTestFinished, test } from 'vitest';
import { TestCluster, until } from './test-cluster.ts';

const GROUPS = ['a', 'b'];

test('cluster balance spreads leaders that are on one machine, and then has nothing to move', async () => {
  const cluster = await TestCluster.start({ leaderBalance: 'off' }, { groups: GROUPS.length, replicas: 3 });
  onTestFinished(() => cluster.stop());
  for (const brokerName of GROUPS) {
    if ((await cluster.local.waitLeader(brokerName)) !== 1)
      await cluster.json('raft', 'transfer', '--group', brokerName, '--to', '1');
    await until(`replica 1 of ${brokerName} leads`, async () => (await cluster.local.leader(brokerName)) === 1);
  }

  // The command moves a leader only to a replica that has caught up.
  const ledByMachine = async (): Promise<number[]> =>
    Object.values((await cluster.json('cluster', 'balance'))['leaders'] as object);
  await expect.poll(async () => (await ledByMachine()).filter((led) => led > 0), { timeout: 60_000 }).toEqual([1, 1]);

  expect(await cluster.local.waitLeader('a')).not.toBe(await cluster.local.waitLeader('b'));
  expect((await cluster.json('cluster', 'balance'))['moves']).toEqual([]);
});
