/**
 * A queue is a stream and a consumer of one name. As a program, this creates queues:
 * `node nats.ts ADDRESS explicit|all|unread NAME…`
 */
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Queue } from './queue.ts';

interface Message {
  json<Data>(): Data;
  ack(): void;
}
interface Connection {
  request(subject: string, body: string): Promise<Message>;
  close(): Promise<void>;
}
interface Consumer {
  info(cached?: boolean): Promise<{ num_ack_pending: number; config: { ack_policy: string } }>;
  consume(options: { max_messages: number; callback(message: Message): void }): Promise<{ close(): Promise<unknown> }>;
}
interface JetStream {
  publish(subject: string, body: string, options: object): Promise<unknown>;
  consumers: { get(stream: string, name: string): Promise<Consumer> };
}

/** These three are as in the load in Go. */
const PREFETCH = 4096;
const CUMULATIVE_ACK_EVERY = 256;
const PATIENCE_MS = 60_000;
/** The server that clients connect to. It must lead, or each message would take one hop more than at LedgerMQ. */
const LEADER = '0';

const require = createRequire(import.meta.url);
const { connect } = require('@nats-io/transport-node') as { connect(options: object): Promise<Connection> };
const { jetstream } = require('@nats-io/jetstream') as {
  jetstream(connection: Connection, options: object): JetStream;
};

export async function openQueue<Data>(address: string, name: string): Promise<Queue<Data>> {
  // By default, the client captures a stack trace for each request.
  const stream = jetstream(await connect({ servers: address, noAsyncTraces: true }), { timeout: PATIENCE_MS });
  return {
    add: (data, msgID) => stream.publish(name, JSON.stringify(data), { msgID }),
    work: async (handler) => work(await stream.consumers.get(name, name), handler),
  };
}

async function work<Data>(consumer: Consumer, handler: (data: Data) => void): Promise<() => Promise<void>> {
  const ackEvery = (await consumer.info(true)).config.ack_policy === 'all' ? CUMULATIVE_ACK_EVERY : 1;
  let count = 0;
  let last: Message | undefined;
  const callback = (message: Message): void => {
    handler(message.json());
    last = message;
    if (++count % ackEvery === 0) message.ack();
  };
  const messages = await consumer.consume({ max_messages: PREFETCH, callback });
  return async () => {
    await messages.close();
    last?.ack();
    while ((await consumer.info()).num_ack_pending > 0) await sleep(5);
  };
}

/** Repeats its requests, because a cluster without a leader refuses them or does not answer. */
async function create(
  connection: Connection,
  kind: 'STREAM' | 'CONSUMER',
  path: string,
  definition: object,
): Promise<void> {
  const ask = (verb: string, body?: object): Promise<{ cluster?: { leader?: string }; error?: unknown }> =>
    connection.request(`$JS.API.${kind}.${verb}.${path}`, JSON.stringify(body) ?? '').then(
      (answer) => answer.json(),
      (error: unknown) => ({ error }),
    );
  const deadlineMs = performance.now() + PATIENCE_MS;
  for (let info = await ask('INFO'); info.cluster?.leader !== LEADER; info = await ask('INFO')) {
    const { error } = await (info.error
      ? ask('CREATE', definition)
      : ask('LEADER.STEPDOWN', { placement: { preferred: LEADER } }));
    if (performance.now() > deadlineMs) throw new Error(`server ${LEADER} does not lead ${path}`, { cause: error });
    await sleep(100);
  }
}

if (import.meta.main) {
  const [address, acks, ...names] = process.argv.slice(2);
  const connection = await connect({ servers: address });
  for (const name of names) {
    await create(connection, 'STREAM', name, { name, subjects: [name], storage: 'file', num_replicas: 3 });
    const config = { durable_name: name, ack_policy: acks, max_ack_pending: 4 * PREFETCH };
    if (acks !== 'unread') await create(connection, 'CONSUMER', `${name}.${name}`, { stream_name: name, config });
  }
  await connection.close();
}
