import { readFileSync } from 'node:fs';
import type { MessageView, Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import type { LedgerClient } from '../../../src/index.ts';
import type { SentRun } from '../history.ts';
import { decodeMessage, encodeMessage } from '../message-body.ts';
import { type Lane, type Outcome, Pace } from './lane.ts';
import { drainGroup } from './reading.ts';
import { ConnectedClient } from './rocketmq-client.ts';
import { ensureTopic, type Stage, type Workload } from './workload.ts';

/** Each topic has a consumer group of the same name. */
const TOPIC = 'chaos-rocketmq';
const ORDERED_TOPIC = 'chaos-rocketmq-fifo';
const QUEUES = 4;
/** The client hashes each of these message groups to another queue. */
const KEYS = ['k6', 'k7', 'k8', 'k9'];
/** Concurrent sends to each topic. */
const SENDERS = KEYS.length;
/** Concurrent requests for messages of each topic. An answer has messages of one queue. */
const RECEIVERS = QUEUES;
const RECEIVE_LANE = 100;
const DRAIN_LANE = 200;
const DEFAULT_RATE = 100;
const BODY_BYTES = 256;
const BATCH = 16;
const AWAIT_MS = 1_000;
/**
 * The least that brokers accept. A message comes again after this time if its consumer got no answer to the
 * acknowledgement.
 */
const INVISIBLE_MS = 10_000;
const DRAIN_TIMEOUT_MS = 120_000;
/** Distance from a broker's own port to the one for RocketMQ's clients. */
const PORT_OFFSET = 4;
const MAX_ERROR_CHARACTERS = 120;

/**
 * RocketMQ's own client for Node.js: every message that was acknowledged to it comes to a consumer, and ordered ones
 * come in order.
 */
export class RocketMqWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #closing = new AbortController();
  readonly #sending: Promise<void>[] = [];
  readonly #receiving: Promise<void>[] = [];
  readonly #connected: { close(): Promise<void> }[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { queues: QUEUES });
    await ensureTopic(this.#client, ORDERED_TOPIC, { queues: QUEUES, messageType: 'fifo' });
    // Only here, because it takes time and memory that the other workloads would have to spend, too.
    const { Producer, SimpleConsumer } = await import('rocketmq-client-nodejs');
    const common = options(this.#stage.endpoints);
    const producer = this.#connect(
      (endpoints) => new Producer({ ...common, endpoints, topics: [TOPIC, ORDERED_TOPIC] }),
    );
    const consumers = [TOPIC, ORDERED_TOPIC].map((topic) =>
      this.#connect((endpoints) => {
        const subscriptions = new Map([[topic, '*']]);
        return new SimpleConsumer({
          ...common,
          endpoints,
          consumerGroup: topic,
          subscriptions,
          awaitDuration: AWAIT_MS,
        });
      }),
    );
    await Promise.all([producer, ...consumers].map((client) => client.get()));
    for (let at = 0; at < 2 * RECEIVERS; at++) this.#receiving.push(this.#receive(at, consumers));
    for (let at = 0; at < 2 * SENDERS; at++) this.#sending.push(this.#send(at, producer));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#sending);
    const lane = this.#stage.lane(DRAIN_LANE);
    for (const topic of [TOPIC, ORDERED_TOPIC]) await drainGroup(lane, this.#client, topic, topic, DRAIN_TIMEOUT_MS);
    this.#closing.abort();
    await Promise.all(this.#receiving);
    await Promise.all(this.#connected.map((client) => client.close()));
  }

  #connect<T extends Producer | SimpleConsumer>(make: (endpoints: string) => T): ConnectedClient<T> {
    const brokers = this.#stage.endpoints.map((endpoint) => {
      const { hostname, port } = new URL(endpoint);
      return `${hostname}:${Number(port) + PORT_OFFSET}`;
    });
    const client = new ConnectedClient(brokers, this.#stage.id, make);
    this.#connected.push(client);
    return client;
  }

  async #send(at: number, producer: ConnectedClient<Producer>): Promise<void> {
    const { id, rate, stop } = this.#stage;
    const lane = this.#stage.lane(at);
    const key = at < SENDERS ? '' : (KEYS[at - SENDERS] as string);
    const pace = new Pace((Number.isFinite(rate) ? rate : DEFAULT_RATE) / (2 * SENDERS));
    const stream = key === '' ? `rocketmq.w${id}.${at}/-` : `rocketmq.w${id}/${key}`;
    for (let n = 0; !stop.aborted; n++) {
      await pace.next();
      const client = await producer.get();
      if (stop.aborted) break;
      const { type } = await sendOne(lane, client, stream, n, key);
      if (type === 'ok') producer.worked();
      else await producer.failed(client);
    }
  }

  async #receive(at: number, consumers: readonly ConnectedClient<SimpleConsumer>[]): Promise<void> {
    const lane = this.#stage.lane(RECEIVE_LANE + at);
    const consumer = consumers[at % 2] as ConnectedClient<SimpleConsumer>;
    const topic = at % 2 === 0 ? TOPIC : ORDERED_TOPIC;
    while (!this.#closing.signal.aborted) {
      const client = await consumer.get();
      const messages = await receive(lane, client, { group: topic, topic, member: `w${this.#stage.id}` });
      try {
        // All at once: each takes a commit, and an ordered queue waits for the last one. After an error, messages come
        // again.
        await Promise.all((messages ?? []).map((message) => client.ack(message)));
        if (messages !== null) consumer.worked();
        else await consumer.failed(client);
      } catch {
        await consumer.failed(client);
      }
    }
  }
}

/** Logs in as the native clients of this process do. */
function options(endpoints: readonly string[]) {
  const { LEDGERMQ_USER: accessKey, LEDGERMQ_PASSWORD_FILE: passwordFile } = process.env;
  const ignore = (): void => undefined;
  return {
    namespace: '',
    sslEnabled: endpoints.every((endpoint) => endpoint.startsWith('wss:')),
    // Errors are in the history.
    logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    ...(accessKey === undefined || passwordFile === undefined
      ? {}
      : { sessionCredentials: { accessKey, accessSecret: readFileSync(passwordFile, 'utf8').trim() } }),
  };
}

/** After any error the message may be stored: the client tries three times, and tells only the last error. */
function sendOne(lane: Lane, producer: Producer, stream: string, n: number, key: string): Promise<Outcome> {
  const said = { topic: key === '' ? TOPIC : ORDERED_TOPIC, mode: 'single' };
  const sent: SentRun = [stream, n, 1];
  return lane.run('send', { ...said, runs: [sent] }, async () => {
    try {
      const body = encodeMessage(stream, n, BODY_BYTES);
      await producer.send({ topic: said.topic, body, ...(key === '' ? {} : { messageGroup: key }) });
      // The client does not tell the queue.
      return { type: 'ok', value: { ...said, runs: [[...sent, '', null]] } };
    } catch (error) {
      return { type: 'info', value: { ...said, runs: [], unknown: [sent] }, error: textOf(error) };
    }
  });
}

/**
 * Writes the messages to the history before they are acknowledged, since then another member may get the next ones.
 * @returns null after an error
 */
async function receive(lane: Lane, consumer: SimpleConsumer, said: object): Promise<readonly MessageView[] | null> {
  let messages: readonly MessageView[] | null = null;
  await lane.run('receive', said, async () => {
    try {
      messages = await consumer.receive(BATCH, INVISIBLE_MS);
      return { type: 'ok', value: { ...said, runs: runsOf(messages) } };
    } catch (error) {
      return { type: 'fail', value: said, error: textOf(error) };
    }
  });
  return messages;
}

const textOf = (error: unknown): string => String(error).slice(0, MAX_ERROR_CHARACTERS);

function runsOf(messages: readonly MessageView[]): [stream: string, n: number | string, count: number][] {
  const runs: [string, number | string, number][] = [];
  for (const { body } of messages) {
    const { stream, n } = decodeMessage(body);
    const last = runs.at(-1);
    if (last !== undefined && last[0] === stream && typeof last[1] === 'number' && last[1] + last[2] === n) last[2]++;
    else runs.push([stream, n, 1]);
  }
  return runs;
}
