import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { TestGroup } from '../../tools/support/server/group.ts';

test('a cluster on IPv6 addresses alone: routes, gossip and links between replicas use them', async () => {
  await using group = await TestGroup.make('info', '::1');
  await group.start(1, 2, 3);
  await group.ready();
  // One address is known; the leader is found by the route.
  for (const endpoint of group.endpoints()) {
    await using client = new LedgerClient({ endpoints: endpoint });
    await client
      .admin()
      .createTopic('orders', { queues: 1 })
      .catch(() => undefined);
    expect((await client.producer().send({ topic: 'orders', body: 'hello' })).queueId).toBe(0);
  }
  const brokers = await group.until(1, '/metrics', ({ text }) =>
    /^ledgermq_gossip_members\{.*state="alive".*\} 3$/m.test(text),
  );
  expect(brokers).toContain('ledgermq_raft_has_leader');
});
