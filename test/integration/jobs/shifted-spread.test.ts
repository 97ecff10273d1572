import { expect, test } from 'vitest';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { assertApplied, TopicAdmin } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { firstOffset, withShift } from '../../sim/shift.ts';
import { simulate } from './cluster.ts';

/** Without `shifts`, a client takes only a queue that ends at 0 for a new one, as version 0.5.0 does. */
function ignoringShifts(port: GroupPort): GroupPort {
  const intercept: Interceptor = async (request, send) => {
    const answer = await send(request);
    return {
      ...answer,
      body: JSON.parse(JSON.stringify(answer.body, (key, value) => (key === 'shifts' ? undefined : value))),
    };
  };
  return port.through(intercept);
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
      const topics = new TopicAdmin(how === 'knows' ? new GroupPort(core) : ignoringShifts(new GroupPort(core)));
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
