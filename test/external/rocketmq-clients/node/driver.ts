/** Obeys the commands of ../driver.ts with RocketMQ's client for Node.js. */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  ConsumeResult,
  FilterExpression,
  type MessageOptions,
  type MessageView,
  Producer,
  PushConsumer,
  SimpleConsumer,
} from 'rocketmq-client-nodejs';
import definitions from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb.js';
import type { Command, Consume, Outgoing, Produce, Send } from '../driver.ts';

const { FilterType, TransactionResolution } = definitions;
type Resolution = definitions.TransactionResolution;
const INVISIBLE_MS = 10_000;
const AWAIT_MS = 5_000;
/** The default is 3 s. Tests run on busy machines. */
const REQUEST_MS = 20_000;
/** After an error, for example when the broker is down. */
const PAUSE_MS = 500;

const clients = new Map<string, { shutdown(): Promise<void> }>();
const print = (line: unknown): void => void process.stdout.write(`${JSON.stringify(line)}\n`);
/** The client's own log: standard error. */
const logger = { debug: () => undefined, info: () => undefined, warn: console.error, error: console.error };
const common = { namespace: '', logger, requestTimeout: REQUEST_MS };

async function produce({ client, endpoints, topics }: Produce): Promise<void> {
  const check = async (message: MessageView): Promise<Resolution> => {
    const outcome = message.properties.get('outcome') ?? '';
    print({ client, checked: message.messageId, outcome });
    return outcome === 'commit' ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
  };
  const producer = new Producer({ ...common, endpoints, topics: [...topics], checker: { check } });
  await producer.startup();
  clients.set(client, producer);
}

async function sendOne(producer: Producer, { transaction, ...message }: Outgoing): Promise<unknown> {
  const { topic, body, tag, keys, properties, group, delayMs } = message;
  const options: MessageOptions = {
    topic,
    body: Buffer.from(body),
    ...(tag === undefined ? {} : { tag }),
    ...(keys === undefined ? {} : { keys: [...keys] }),
    ...(properties === undefined ? {} : { properties: new Map(Object.entries(properties)) }),
    ...(group === undefined ? {} : { messageGroup: group }),
    ...(delayMs === undefined ? {} : { delay: delayMs }),
  };
  try {
    if (transaction === undefined) {
      const { messageId, recallHandle } = await producer.send(options);
      return { messageId, recallHandle };
    }
    const begun = producer.beginTransaction();
    const { messageId } = await producer.send(options, begun);
    if (transaction === 'commit') await begun.commit();
    if (transaction === 'rollback') await begun.rollback();
    return { messageId };
  } catch (error) {
    return { error: String(error) };
  }
}

async function send({ client, concurrency, messages }: Send): Promise<unknown> {
  const producer = clients.get(client) as Producer;
  const sent: unknown[] = [];
  const left = messages.entries();
  const work = async (): Promise<void> => {
    for (const [at, message] of left) sent[at] = await sendOne(producer, message);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  return { sent };
}

async function consume({ client, kind, endpoints, group, topic, filter, sql, failures }: Consume): Promise<void> {
  const subscriptions = new Map([[topic, new FilterExpression(filter, sql ? FilterType.SQL : FilterType.TAG)]]);
  const options = { ...common, endpoints, consumerGroup: group, subscriptions };
  const received = (message: MessageView): boolean => {
    const { messageId, body, tag, keys, properties, messageGroup, deliveryAttempt: attempt = 0 } = message;
    const fields = {
      messageId,
      body: body.toString(),
      tag,
      keys,
      properties: Object.fromEntries(properties),
      group: messageGroup,
      attempt,
    };
    print({ client, message: fields });
    return attempt > failures;
  };
  if (kind === 'push') {
    const messageListener = {
      consume: async (message: MessageView): Promise<ConsumeResult> =>
        received(message) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE,
    };
    const consumer = new PushConsumer({ ...options, messageListener });
    await consumer.startup();
    clients.set(client, consumer);
    return;
  }
  const consumer = new SimpleConsumer({ ...options, awaitDuration: AWAIT_MS });
  await consumer.startup();
  let isOpen = true;
  const receive = async (): Promise<void> => {
    for (const message of await consumer.receive(16, INVISIBLE_MS)) {
      if (received(message)) await consumer.ack(message);
      else await consumer.changeInvisibleDuration(message, 0);
    }
  };
  const pause = async (error: unknown): Promise<void> => {
    console.error(error);
    await sleep(PAUSE_MS);
  };
  const loop = (async () => {
    while (isOpen) await receive().catch(pause);
  })();
  clients.set(client, {
    shutdown: async () => {
      isOpen = false;
      await loop;
      await consumer.shutdown();
    },
  });
}

async function obey(command: Command): Promise<unknown> {
  switch (command.do) {
    case 'produce':
      return produce(command);
    case 'send':
      return send(command);
    case 'recall':
      return (clients.get(command.client) as Producer).recallMessage(command.topic, command.handle);
    case 'consume':
      return consume(command);
    case 'stop':
      return clients.get(command.client)?.shutdown();
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line) as Command & { readonly id: number };
  obey(command).then(
    (result) => print({ id: command.id, ...(result as object) }),
    (error: unknown) => print({ id: command.id, error: String(error) }),
  );
}
process.exit(0);
