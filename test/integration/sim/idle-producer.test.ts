import { expect, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import { LedgerClient } from '../../../src/index.ts';
import { sleep } from '../../../src/io/waits.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';

const HOST = 'east-a1';

test('a producer that the brokers have forgotten stores its next message once, also if it must repeat the send', async () => {
  using world = new TwoSites(1, { replicas: 1, config: { standbyOf: '' } });
  world.start(HOST);
  await world.untilServing('east');

  await world.runProgram('application', async (io) => {
    const client = new LedgerClient({ endpoints: `ws://${HOST}:7460`, logger: false, io });
    const producer = client.producer();
    await client.admin().createTopic('orders', { queues: 1 });
    await producer.send({ topic: 'orders', body: 'Friday' });
    world.suspend(1.01 * StateLimits.producerExpiryMs);
    await sleep(io.clock, 0);
    await sleep(io.clock, 10_000);
    // Producers expire with the next entry.
    await client.admin().createTopic('other');
    expect(world.leader('east')?.stateMachine?.producers.size).toBe(0);

    world.kill(HOST, 'power');
    const sending = producer.send({ topic: 'orders', body: 'Monday' });
    await sleep(io.clock, 100);
    world.start(HOST);
    expect((await sending).offset).toBe(1);
  });
});
