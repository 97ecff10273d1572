import { expect, test } from 'vitest';
import { type GroupPort, groupsOf } from '../../../src/client/admin/every-group.ts';
import { assertApplied, topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { firstOffset, withShift } from '../../sim/shift.ts';
import { simulate } from './cluster.ts';

/** Without `shifts`, a client takes only a queue that ends at 0 for a new one, as version 0.5.0 does. */
function ignoringShifts(port: GroupPort): GroupPort {
  const askLeader: GroupPort['askLeader'] = async (...request) => {
    const answer = await port.askLeader(...request);
    return {
      ...answer,
      body: JSON.parse(JSON.stringify(answer.body, (key, value) => (key === 'shifts' ? undefined : value))),
    };
  };
  return { ...port, askLeader };
}

test.each(['knows', 'ignores'])('a stopped group skips nothing when a client that %s shifts spreads its topic', (how) =>
  withShift(() =>
    simulate(1, ['a', 'b'], async (cluster) => {
      const client = cluster.client();
      await client.admin().createTopic('orders', { queues: 1 }, ['a']);
      let read = 0;
      const consumer = () =>
        client.consumer({ group: 'audit', topic: 'orders', consumeFromWhere: 'last', handler: () => void read++ });
      const first = consumer();
      await first.start();
      await first.close();

      const core = openCore(cluster.options, 'test');
      const topics = topicsOf(core, how === 'knows' ? groupsOf(core) : ignoringShifts(groupsOf(core)));
      assertApplied(await topics.update('orders', { queues: 1 }, ['b']));
      const ends = async () =>
        (await topics.describe(['orders'])).flatMap(({ queues }) => queues.map(({ maxOffset }) => maxOffset));
      expect(await ends()).toEqual([firstOffset(), firstOffset()]);
      const producer = cluster.client().producer();
      for (let i = 0; i < 10; i++) await producer.send({ topic: 'orders', body: 'new' });
      expect(Math.min(...(await ends()))).toBeGreaterThan(firstOffset());

      await consumer().start();
      await cluster.sleep(5_000);
      expect(read).toBe(10);
    }),
  ),
);
