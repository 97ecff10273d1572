import { setTimeout as sleep } from 'node:timers/promises';
import { RocketMqGateway } from '../../../../src/gateway/rocketmq/gateway.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { startTestBroker } from '../../../../src/testing.ts';

const HOST = '127.0.0.1';
const DRAIN_MS = 2_000;
export const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined, debug: () => undefined };

/** A broker with a gateway for RocketMQ's clients, and a native client. */
export interface TestGateway {
  /** For the clients of rocketmq-client-nodejs. */
  readonly options: { readonly endpoints: string; readonly namespace: string; readonly logger: never };
  readonly native: LedgerClient;
  /** Starts a further gateway for the same broker. @returns options for its clients */
  another(maxBodyBytes?: number): Promise<TestGateway['options']>;
  /** @throws Error if a gateway has reported a bug */
  stop(): Promise<void>;
}

/** @param topics with their numbers of queues @param ordered topics that take only FIFO messages, likewise */
export async function startTestGateway(
  topics: Readonly<Record<string, number>>,
  ordered: Readonly<Record<string, number>> = {},
): Promise<TestGateway> {
  const broker = await startTestBroker({ topics });
  const native = new LedgerClient({ endpoints: broker.endpoint });
  for (const [topic, queues] of Object.entries(ordered))
    await native.admin().createTopic(topic, { queues, messageType: 'fifo' });
  const io = nodeIo();
  const gateways: RocketMqGateway[] = [];
  const errors: unknown[] = [];
  const another = async (maxBodyBytes = 4 << 20): Promise<TestGateway['options']> => {
    const port = await freePort(io);
    const settings = { host: HOST, advertisedHost: HOST, port, maxBodyBytes, maxConnections: 100 };
    const own = { endpoints: [broker.endpoint], clientId: `gateway ${gateways.length}` };
    gateways.push(await RocketMqGateway.listen({ ...settings, ...own }, io, (error) => errors.push(error)));
    return { endpoints: `${HOST}:${port}`, namespace: '', logger: SILENT as never };
  };
  return {
    options: await another(),
    native,
    another,
    stop: async () => {
      await native.close();
      // Clients that have just closed still end their streams. After a failed test, some may not have closed.
      await Promise.race([
        Promise.all(gateways.map((gateway) => gateway.drain())),
        sleep(DRAIN_MS, undefined, { ref: false }),
      ]);
      await Promise.all(gateways.map((gateway) => gateway.close()));
      await broker.stop();
      if (errors.length > 0) throw new AggregateError(errors, 'a gateway has reported bugs');
    },
  };
}

export async function freePort({ net }: ReturnType<typeof nodeIo>): Promise<number> {
  const listener = await net.listenStream(HOST, 0, () => ({ onData: () => undefined, onClose: () => undefined }));
  await listener.close();
  return listener.port;
}
