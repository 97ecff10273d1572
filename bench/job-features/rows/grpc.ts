/** RocketMQ's official client for Node.js. */
import type { EventEmitter } from 'node:events';
import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { checkCounts, type Ours } from '../ours.ts';
import type { Row } from '../row.ts';
import { bodyOf, numberOf, rateOf, rateOfLoops, Tally, times } from '../work.ts';
import { PLAIN_ADD } from './add.ts';
import { PLAIN_WORKER } from './worker.ts';

/** Counted from the broker's client port. */
const GRPC_PORT = 4;
const SENDS = 64;
const RECEIVERS = 4;
const RECEIVED_TOGETHER = 32;
const INVISIBLE_MS = 60_000;
const SILENT = { debug: (): void => {}, info: (): void => {}, warn: (): void => {}, error: (): void => {} };

async function optionsOf(ours: Ours) {
  const { hostname, port } = new URL((await ours.leader()).endpoint);
  // The first call starts the gateway.
  return {
    endpoints: `${hostname}:${Number(port) + GRPC_PORT}`,
    namespace: '',
    logger: SILENT,
    requestTimeout: 20_000,
  };
}

/**
 * Starts a client. Its shutdown() leaves streams without listeners, whose errors would end this process when the
 * cluster is killed.
 * @returns the function that shuts it down
 */
async function start(client: Producer | SimpleConsumer): Promise<() => Promise<void>> {
  const streams: EventEmitter[] = [];
  const createStream = client.createTelemetryStream.bind(client);
  client.createTelemetryStream = (endpoints) => {
    const stream = createStream(endpoints);
    streams.push(stream);
    return stream;
  };
  await client.startup();

  return async () => {
    await client.shutdown();
    for (const stream of streams) stream.on('error', () => {});
  };
}

export const GRPC_ROWS: readonly Row[] = [
  {
    name: 'grpc-send',
    title: `${SENDS} sends at a time over gRPC`,
    size: 6_000,
    plain: PLAIN_ADD,
    async ours(ours, size) {
      const queue = await ours.newQueue();
      const topic = queue.name;
      const producer = new Producer({ ...(await optionsOf(ours)), topics: [topic] });
      const shutDown = await start(producer);

      const rate = await rateOfLoops(SENDS, size, (at) => producer.send({ topic, body: Buffer.from(bodyOf(at)) }));
      await shutDown();
      await checkCounts(queue, { waiting: size });
      return rate;
    },
  },
  {
    name: 'grpc-receive',
    title: 'receive and acknowledge over gRPC',
    size: 3_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      const consumer = new SimpleConsumer({
        ...(await optionsOf(ours)),
        consumerGroup: queue.group,
        subscriptions: new Map([[queue.name, '*']]),
        awaitDuration: 1_000,
      });
      const shutDown = await start(consumer);

      const done = new Tally(size);
      const receive = async (): Promise<void> => {
        while (!done.isComplete) {
          const messages = await consumer.receive(RECEIVED_TOGETHER, INVISIBLE_MS);
          await Promise.all(messages.map((message) => consumer.ack(message)));
          for (const { body } of messages) done.add(numberOf(body.toString()));
        }
      };
      // The last calls wait for further messages, so the clock stops before they end.
      const receiving = Promise.all(times(RECEIVERS, receive));
      const rate = await rateOf(size, () => Promise.race([done.complete, receiving]));
      await receiving;
      await shutDown();

      done.check();
      await checkCounts(queue);
      return rate;
    },
  },
];
