import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../src/index.ts';
import { until } from '../../integration/e2e/test-cluster.ts';
import type { How, Language, Outgoing, RemotingDriver } from './commands.ts';
import { BROKER_GROUPS, bodies, consume, numbers, type Stage, send, sorted, untilAll, WAIT_MS } from './stage.ts';

/** The scenarios' view of one client. Producers run `here`, and most consumers `there`. */
export interface Client {
  readonly language: Language;
  readonly stage: Stage;
  readonly driver: RemotingDriver;
}

const GRPC_PORT_OFFSET = 4;
const SILENT = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };
const FIELDS = { tag: 'paid', keys: ['k-1', 'k-2'], properties: { region: 'Zürich 北京' } };

/**
 * Declares a test with a topic of its own, whose name is also free for a group and a client. It has its own producer
 * too: the client for Java looks up one route at a time, and a send that waits 3 s for its lookup fails.
 */
export function scenario(
  title: string,
  name: string,
  clientOf: () => Client,
  run: (scene: Scene) => Promise<void>,
): void {
  test.concurrent(title, async () => {
    const client = clientOf();
    const topic = await client.stage.topic(`${client.language}-${name}`);
    await client.driver.ask({ do: 'produce', client: `${topic}-producer`, ...client.stage.here.access });
    await run(new Scene(client, topic));
    await client.driver.ask({ do: 'stop', client: `${topic}-producer` });
  });
}

export class Scene {
  readonly client: Client;
  readonly topic: string;

  constructor(client: Client, topic: string) {
    this.client = client;
    this.topic = topic;
  }

  send(how: How, messages: readonly Omit<Outgoing, 'topic'>[]) {
    const all = messages.map((message) => ({ ...message, topic: this.topic }));
    return send(this.client.driver, `${this.topic}-producer`, how, all);
  }

  consume(options: Partial<Parameters<typeof consume>[2]> = {}, suffix = '') {
    return consume(this.client.driver, this.topic + suffix, {
      ...this.client.stage.there.access,
      topic: this.topic,
      ...options,
    });
  }

  stop(suffix = '') {
    return this.client.driver.ask({ do: 'stop', client: this.topic + suffix });
  }

  /** Waits until the group has committed the end of every queue. */
  async untilCommitted(): Promise<void> {
    const isDone = async (): Promise<boolean> => {
      const { lag, queues } = await this.client.stage.admin.backlog(this.topic, this.topic);
      return lag === 0 && queues.length === 2 * BROKER_GROUPS.length;
    };
    await until('the offsets are committed', isDone, WAIT_MS);
  }
}

export const plain = (texts: readonly string[]): { body: string }[] => texts.map((body) => ({ body }));

export function describeSends(clientOf: () => Client): void {
  scenario(
    'synchronous, asynchronous, one-way, batched and compressed messages arrive',
    'sends',
    clientOf,
    async (scene) => {
      const large = numbers(20_000).join();
      const results = await scene.send('sync', plain([...numbers(8, 'sync'), large]));
      expect(new Set(results.map(({ queue }) => queue))).toEqual(new Set(['a/0', 'a/1', 'b/0', 'b/1']));
      const others = ['async', 'oneway', 'batch'] as const;
      for (const how of others) await scene.send(how, plain(numbers(50, how)));
      const received = await scene.consume();
      const all = [...numbers(8, 'sync'), large, ...others.flatMap((how) => numbers(50, how))];
      await untilAll(received, all);
      await scene.untilCommitted();
      expect(received).toHaveLength(all.length);
      await scene.stop();
    },
  );

  scenario('a delayed message comes after the time of its level', 'delay', clientOf, async (scene) => {
    const received = await scene.consume();
    const sentMs = Date.now();
    await scene.send('sync', [{ body: 'late', delayLevel: 2 }]);
    await untilAll(received, ['late']);
    expect(received[0]?.startMs).toBeGreaterThanOrEqual(sentMs + 4_900);
    await scene.stop();
  });

  scenario(
    'only committed transactions are delivered, also those that are checked',
    'transactions',
    clientOf,
    async (scene) => {
      const outcomes = [{ local: 'rollback' }, { checked: 'rollback' }, { local: 'commit' }, { checked: 'commit' }];
      await scene.send(
        'transaction',
        outcomes.map((properties) => ({ body: Object.entries(properties).join(), properties })),
      );
      const isOpen = async (): Promise<boolean> =>
        (await scene.client.stage.admin.pendingTransactions()).some(({ topic }) => topic === scene.topic);
      await until('all transactions have ended', async () => !(await isOpen()), WAIT_MS);
      const received = await scene.consume();
      await untilAll(received, ['local,commit', 'checked,commit']);
      await scene.untilCommitted();
      expect(received).toHaveLength(2);
      await scene.stop();
    },
  );
}

export function describeConsumers(language: Language, clientOf: () => Client): void {
  scenario(
    'an orderly consumer gets the messages of a selector in order, and repeats a failed one in place',
    'order',
    clientOf,
    async (scene) => {
      await scene.send(
        'selector',
        numbers(8).map((body, i) => ({ body, selector: i % 4 })),
      );
      const received = await scene.consume({ kind: 'orderly', failures: 1 });
      await until('each message was handled twice', () => received.length >= 16, WAIT_MS);
      const byQueue = [...Map.groupBy(received, ({ queue }) => queue).values()].map((list) => bodies(list).join(''));
      expect(sorted(byQueue)).toEqual(['0044', '1155', '2266', '3377']);
      await scene.stop();
    },
  );

  scenario('tags and SQL92 filter', 'filters', clientOf, async (scene) => {
    await scene.send(
      'sync',
      numbers(9).map((body, i) => ({ body, tag: `t${i % 3}`, properties: { amount: body } })),
    );
    const [tags, sql] = await Promise.all([
      scene.consume({ filter: 't0 || t2' }, '-tags'),
      scene.consume({ filter: 'amount > 5', sql: true }),
    ]);
    await Promise.all([untilAll(tags, [...'023568']), untilAll(sql, [...'678'])]);
    await Promise.all([scene.stop('-tags'), scene.stop()]);
    expect([sorted(bodies(tags)).join(''), sorted(bodies(sql)).join('')]).toEqual(['023568', '678']);
  });

  scenario('a failed message is retried, and then is a dead letter', 'retries', clientOf, async (scene) => {
    const { topic, client } = scene;
    const [sent] = await scene.send('sync', [{ body: 'poison', ...FIELDS }]);
    const received = await scene.consume({ failures: 99, maxRetries: 2 });
    const dead = await scene.consume({ ...client.stage.here.access, topic: `%DLQ%${topic}` }, '-dead');
    await untilAll(dead, ['poison']);
    expect(received).toMatchObject(
      [0, 1, 2].map((retries) => ({ retries, topic, messageId: sent?.messageId, tag: 'paid' })),
    );
    await Promise.all([scene.stop(), scene.stop('-dead')]);
  });

  scenario('each broadcasting consumer gets every message', 'broadcasting', clientOf, async (scene) => {
    const options = { kind: 'broadcasting', group: scene.topic } as const;
    const both = await Promise.all([
      scene.consume(options),
      scene.consume({ ...options, ...scene.client.stage.here.access }, '-2'),
    ]);
    await scene.send('sync', plain(numbers(8)));
    for (const received of both) await untilAll(received, numbers(8));
    await Promise.all([scene.stop(), scene.stop('-2')]);
  });

  scenario(
    'consumers on different brokers share the queues, and one continues where the other has stopped',
    'share',
    clientOf,
    async (scene) => {
      const { admin, here } = scene.client.stage;
      const first = await scene.consume();
      const second = await scene.consume({ group: scene.topic, ...here.access }, '-2');
      const sent: string[] = [];
      const isShared = async (): Promise<boolean> => {
        const round = numbers(4, `${sent.length}.`);
        sent.push(...round);
        await scene.send(
          'selector',
          round.map((body, selector) => ({ body, selector })),
        );
        await until(
          'the round is received',
          () => round.every((body) => bodies([...first, ...second]).includes(body)),
          WAIT_MS,
        );
        return [first, second].every(
          (received) => round.filter((body) => bodies(received).includes(body)).length === 2,
        );
      };
      await until('each consumer has two queues', isShared, WAIT_MS);
      const hasBoth = async (): Promise<boolean> =>
        (await admin.describeGroup(scene.topic)).filter(({ members }) => members.length === 2).length === 2;
      await until('both broker groups know both members', hasBoth, WAIT_MS);
      await scene.untilCommitted();
      await scene.stop();
      const before = second.length;
      await scene.send('sync', plain(numbers(8, 'after')));
      await untilAll(second, numbers(8, 'after'));
      expect(sorted(bodies(second.slice(before)))).toEqual(numbers(8, 'after'));
      await scene.stop('-2');
    },
  );

  if (language === 'go') return;
  scenario('a lite pull consumer polls and commits', 'lite', clientOf, async (scene) => {
    await scene.send('sync', plain(numbers(8)));
    await untilAll(await scene.consume({ kind: 'lite' }), numbers(8));
    await scene.untilCommitted();
    await scene.stop();
  });
}

export function describeOtherProtocols(clientOf: () => Client): void {
  scenario(
    "it reads the messages of LedgerMQ's and of gRPC clients, and they read its own",
    'mixed',
    clientOf,
    async (scene) => {
      const { topic } = scene;
      const { native, cluster } = scene.client.stage;
      const { hostname, port } = new URL(cluster.local.replica(1).endpoint);
      const grpc = {
        endpoints: `${hostname}:${Number(port) + GRPC_PORT_OFFSET}`,
        namespace: '',
        logger: SILENT,
        requestTimeout: WAIT_MS,
      };
      const producer = new Producer({ ...grpc, topics: [topic] });
      await producer.startup();
      const properties = new Map(Object.entries(FIELDS.properties));
      const ids = {
        grpc: (await producer.send({ ...FIELDS, topic, properties, body: Buffer.from('grpc') })).messageId,
        native: (await native.producer().send({ ...FIELDS, topic, body: 'native' })).msgId,
        remoting: (await scene.send('sync', [{ ...FIELDS, body: 'remoting' }]))[0]?.messageId,
      };
      await producer.shutdown();

      const received = await scene.consume();
      await untilAll(received, Object.keys(ids));
      for (const [body, messageId] of Object.entries(ids))
        expect(received.find((message) => message.body === body)).toMatchObject({
          ...FIELDS,
          keys: 'k-1 k-2',
          topic,
          messageId,
        });
      await scene.stop();

      const natively: ReceivedMessage[] = [];
      const handler = (message: ReceivedMessage): void =>
        void (message.text() === 'remoting' && natively.push(message));
      await using consumer = native.consumer({
        group: `${topic}-native`,
        subscriptions: [{ topic }],
        consumeFromWhere: 'first',
        handler,
      });
      await consumer.start();
      await until('the native consumer has the message', () => natively.length > 0, WAIT_MS);
      expect(natively.map(({ tag, keys, properties: all }) => ({ tag, keys, properties: all }))).toEqual([FIELDS]);

      const simple = new SimpleConsumer({
        ...grpc,
        consumerGroup: `${topic}-grpc`,
        subscriptions: new Map([[topic, '*']]),
        awaitDuration: 1_000,
      });
      await simple.startup();
      let found: object | undefined;
      const isFound = async (): Promise<boolean> => {
        found = (await simple.receive(3)).find(({ body }) => body.toString() === 'remoting');
        return found !== undefined;
      };
      await until('the gRPC consumer has the message', isFound, WAIT_MS);
      await simple.shutdown();
      expect(found).toMatchObject({ ...FIELDS, properties, messageId: ids.remoting });
    },
  );
}
