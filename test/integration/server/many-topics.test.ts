import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { resolveConfig } from '../../../src/config.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { Server } from '../../../src/server/replica-server.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

test('a replica that starts with many topics opens its client port when all of them are in the routes', async () => {
  const topics = Array.from({ length: 600 }, (_, i) => `t${i}`);
  await using first = await OneBroker.start(() => ({ snapshotIntervalBytes: '16MiB' }));
  {
    await using client = new LedgerClient({ endpoints: first.endpoint, requestTimeoutMs: 30_000 });
    await Promise.all(topics.map((topic) => client.admin().createTopic(topic, { queues: 1 })));
    // A start restores only the topics that a snapshot has.
    const producer = client.producer({ compressType: 'none' });
    for (let i = 0; i < 7; i++) await producer.send({ topic: 't0', body: new Uint8Array(3 * 2 ** 20) });
  }
  // A stop does not wait for a snapshot that is being saved.
  await expect.poll(() => first.server.recovered?.snapshots.savedCount).toBeGreaterThan(0);
  await first.server.stop();

  const io = nodeIo();
  const flags = { port: first.port, dataDir: join(first.directory, 'data'), segmentBytes: '16MiB' };
  // The server would otherwise listen through a copy of the network, which the spy below does not see.
  vi.spyOn(io.net, 'withHints').mockReturnValue(io.net);
  const server = new Server(resolveConfig({ flags }), io);
  const listen = io.net.listenFrames.bind(io.net);
  let routed: number | undefined;
  vi.spyOn(io.net, 'listenFrames').mockImplementation((...args) => {
    routed = server.gossip?.route(topics).topics.length;
    return listen(...args);
  });
  try {
    await server.start();
    await vi.waitFor(() => expect(server.state).toBe('running'), 30_000);
    expect(routed).toBe(topics.length);
  } finally {
    await server.stop();
  }
});
