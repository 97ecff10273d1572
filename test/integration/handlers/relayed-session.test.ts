import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { simulate } from '../jobs/cluster.ts';

// One of the two brokers relays the connection to c.
test.each(['a', 'b'])('a relayed consumer keeps its queues in c when the machine of %s is lost', (lost) =>
  simulate(1, ['a', 'b', 'c'], async ({ client, options, sleep, kill }) => {
    await client().admin().createTopic('T', { queues: 1 }, ['c']);
    const relayed = new LedgerClient({ ...options, endpoints: ['ws://a:7460', 'ws://b:7460'], relay: 'always' });
    const tokens: number[] = [];
    await relayed
      .consumer({ group: 'g', topic: 'T', handler: (_, { fencingToken }) => tokens.push(fencingToken) })
      .start();
    const producer = client().producer();
    await producer.send({ topic: 'T', body: 'before' });
    await sleep(4_000);

    kill(lost, 'power');
    await sleep(30_000);
    await producer.send({ topic: 'T', body: 'after' });
    await sleep(1_000);
    expect(tokens).toEqual([tokens[0], tokens[0]]);
  }),
);
