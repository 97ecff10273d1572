import { once } from 'node:events';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { tcpProxy } from '../../tools/support/tcp-proxy.ts';

test('a client does not wait for a connection that a balancer has given to a silent broker, and leaves none open', async () => {
  await using broker = await OneBroker.start(() => ({}));
  const ends: Promise<unknown>[] = [];
  let givenUp = 0;
  const port = await tcpProxy(broker.port, (client, dial) => {
    if (ends.push(once(client, 'end')) % 2 === 1) client.resume().once('end', () => givenUp++);
    else client.pipe(dial()).pipe(client);
  });
  await using client = new LedgerClient({ endpoints: `ws://localhost:${port}`, relay: 'always' });
  await client.connect({ timeoutMs: 30_000 });
  expect(givenUp).toBe(0);
  await client.admin().createTopic('orders');
  await client.close();
  await Promise.allSettled(ends);
});

test('a proxy that drops the upgrade is named as the cause', async () => {
  await using broker = await OneBroker.start(() => ({}));
  const port = await tcpProxy(broker.port, (client, dial) => {
    const server = dial();
    client.on('data', (head) => server.write(String(head).replace(/^(Upgrade|Connection):.*\r\n/gm, '')));
    server.pipe(client);
  });
  const reason = await new Promise((resolve) => {
    nodeIo().net.dialFrames(`ws://127.0.0.1:${port}`, 100, { onFrame: () => {}, onClose: (_, why) => resolve(why) });
  });
  expect(reason).toContain('does not pass the WebSocket upgrade on');
});
