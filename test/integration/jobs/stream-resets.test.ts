import { expect, test } from 'vitest';
import { simulate } from './cluster.ts';

const BODIES = ['slow', 'a', 'b'];

test.each([
  ['in its group', 0],
  ['cut off beyond its session', 60_000],
])('a reset repeats the messages that a consumer has finished but not committed: %s', (_, awayMs) =>
  simulate(1, ['a'], async ({ client, sleep, spawn, links }) => {
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 });
    await app.producer().sendBatch(BODIES.map((body) => ({ topic: 'orders', body })));

    // The slow message keeps the committed offset at 0, so the reset does not change it.
    const handled: string[] = [];
    const handler = async (message: { text(): string }): Promise<void> => {
      handled.push(message.text());
      if (message.text() === 'slow') await sleep(awayMs + 30_000);
    };
    spawn('member', async (own) => {
      await own
        .consumer({ group: 'billing', topic: 'orders', consumeFromWhere: 'first', handler, onError() {} })
        .start();
    });
    await sleep(1_000);
    expect(handled).toEqual(BODIES);

    links.set('member', 'a', { cut: true });
    await sleep(awayMs);
    await app.admin().resetOffsets('billing', 'orders', 'first');
    links.heal();
    await sleep(180_000);
    expect(handled).toEqual([...BODIES, ...BODIES]);
  }),
);
