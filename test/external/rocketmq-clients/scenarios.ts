import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { complaintsOf, keepBusy } from '../../integration/e2e/complaints.ts';
import { TestCluster, until } from '../../integration/e2e/test-cluster.ts';
import { type Consume, Driver, type Outgoing, type Received, type Sent } from './driver.ts';
import { type Example, runExample } from './example.ts';
import { MAX_DELIVERIES, MIXED_ORDER_TOPIC, MIXED_TOPIC, MixedLoad } from './mixed-load.ts';
import { Nginx } from './nginx.ts';

/**
 * The scenarios run at the same time, since most of them wait. More clients that start at once may time out on two
 * cores.
 */
const MAX_SCENARIOS = 30;
/** On a busy machine, sends and deliveries take many times as long. */
const WAIT_MS = 300_000;
const TEST_MS = 400_000;
/** RocketMQ's gRPC port of a broker is this much above its own port. */
const GRPC_PORT = 4;

const NORMAL = [
  'healthy',
  'outage',
  'many',
  'kill',
  'fields',
  'delay',
  'tags',
  'sql',
  'transactions',
  'retries',
  'dead',
  'settings',
  'recall',
  MIXED_TOPIC,
];
const ORDERED = ['healthy-order', 'outage-order', 'order', 'settings-order', MIXED_ORDER_TOPIC];
/** The checks of a transaction must not run out while its producer connects again. */
const SETTINGS = { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 1_000, transactionCheckMax: 1_000 };

/** The client for one language. */
export interface Client {
  /** Command that starts its driver. */
  readonly driver: readonly string[];
  readonly example: Example;
  /** Its driver uses TLS. */
  readonly isEncrypted?: boolean;
  /**
   * What it cannot do: take several addresses, answer checks of transactions soon after a restart of its broker, or
   * tell a handler the attempt of an ordered message, which the client repeats by itself.
   */
  readonly without?: readonly ('addresses' | 'checks after restart' | 'fifo attempts')[];
}

/**
 * In place of a broker's id: nginx in front of all three, as in the guide, and one that sends each call to the next
 * broker.
 */
const NGINX = 4;
const SPREADING_NGINX = 5;
const isProxy = (broker: number): boolean => broker >= NGINX;
const titleOf = (broker: number): string =>
  isProxy(broker) ? (broker === NGINX ? 'nginx' : 'nginx that spreads calls') : `broker ${broker}`;

/** What clients connect to. */
const BROKERS = [1, 2, 3, NGINX, SPREADING_NGINX];
/** Messages of each scenario that sends many, through all brokers together. */
const MESSAGES = 10_000;

const LEADER = 2;
const PAUSE_MS = 100;
/** Longer than the timeouts of the drivers, so that they meet silence as well as errors. */
const OUTAGE_MS = 25_000;
/** Sends in progress when there are many. */
const SENDERS = 32;

const failures = (sent: readonly Sent[]): Sent[] => sent.filter(({ error }) => error !== undefined);
const bodies = (received: readonly Received[]): string[] => received.map(({ body }) => body);
const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));

async function untilNone(what: string, missing: () => readonly string[]): Promise<void> {
  await until(what, () => missing().length === 0, WAIT_MS).catch((error: Error) => {
    throw new Error(`${error.message}; missing: ${missing().join(', ')}`);
  });
}

/** What RocketMQ's clients must be able to do, through each broker. */
export function describeClient({ driver: command, example, isEncrypted, without = [] }: Client): void {
  vi.setConfig({ maxConcurrency: MAX_SCENARIOS, testTimeout: TEST_MS, hookTimeout: TEST_MS });
  let cluster: TestCluster;
  let driver: Driver;
  const proxies = new Map<number, Nginx>();

  /** Topics, groups and clients of one broker: no scenario meets another one's messages. */
  const named = (name: string, broker: number): string => `${name}-${broker}`;
  const endpointOf = (broker: number): string => {
    const proxy = proxies.get(broker);
    if (proxy !== undefined) return isEncrypted === true ? proxy.encrypted : proxy.plain;
    const { hostname, port } = new URL(cluster.local.replica(broker).endpoint);
    return `${hostname}:${Number(port) + GRPC_PORT}`;
  };

  beforeAll(async () => {
    cluster = await TestCluster.start(SETTINGS);
    for (const proxy of BROKERS.filter(isProxy))
      proxies.set(proxy, await Nginx.start([1, 2, 3].map(endpointOf), proxy === SPREADING_NGINX));
    driver = new Driver(command);
    const admin = cluster.client().admin();
    await admin.createTopic('orders');
    for (const broker of BROKERS) {
      // With one queue, messages arrive in their order: what was filtered out is missing before what follows.
      for (const topic of NORMAL) await admin.createTopic(named(topic, broker), { queues: topic === 'many' ? 4 : 1 });
      for (const topic of ORDERED) await admin.createTopic(named(topic, broker), { queues: 4, messageType: 'fifo' });
      const topics = [...NORMAL, ...ORDERED].map((topic) => named(topic, broker));
      await driver.ask({ do: 'produce', client: named('producer', broker), endpoints: endpointOf(broker), topics });
    }
  });

  afterAll(async () => {
    await driver?.end();
    for (const proxy of proxies.values()) await proxy.stop();
    await cluster?.stop();
  });

  /** What clients of this broker do. */
  const through = (broker: number) => {
    const trySend = (
      topic: string,
      outgoing: readonly Omit<Outgoing, 'topic'>[],
      concurrency = 1,
    ): Promise<readonly Sent[]> => {
      const list = outgoing.map((message) => ({ topic: named(topic, broker), ...message }));
      return driver.ask({ do: 'send', client: named('producer', broker), concurrency, messages: list });
    };
    const send = async (...args: Parameters<typeof trySend>): Promise<readonly Sent[]> => {
      const sent = await trySend(...args);
      expect(failures(sent)).toEqual([]);
      return sent;
    };
    const consume = async (topic: string, options: Partial<Consume> = {}): Promise<readonly Received[]> => {
      const client = named(options.client ?? topic, broker);
      const defaults = { kind: 'push', endpoints: endpointOf(broker), filter: '*', sql: false, failures: 0 } as const;
      await driver.ask({ do: 'consume', topic: named(topic, broker), group: client, ...defaults, ...options, client });
      return driver.received(client);
    };
    const stop = (client: string) => driver.ask({ do: 'stop', client: named(client, broker) });
    const recall = (topic: string, sent: Sent | undefined) =>
      driver.ask({
        do: 'recall',
        client: named('producer', broker),
        topic: named(topic, broker),
        handle: sent?.recallHandle ?? '',
      });
    const consumeLetters = async (name: string): Promise<readonly Received[]> => {
      const group = named(name, broker);
      const letters = cluster.client().admin().deadLetters(group);
      await until('its topic exists', async () => (await letters.list()).letters.length > 0, WAIT_MS);
      return consume(name, { client: `${name}-letters`, kind: 'simple', topic: `%DLQ%${group}` });
    };
    return { trySend, send, consume, stop, recall, consumeLetters };
  };
  const arrived = (received: readonly Received[], body: string) =>
    until(`${body} arrives`, () => bodies(received).includes(body), WAIT_MS);

  // The first test, because the cluster remembers the faults that others cause.
  const isQuiet = async (): Promise<void> => {
    const { send, consume, stop } = through(1);
    const consumers = [
      ['healthy', 'push'],
      ['healthy', 'simple'],
      ['healthy-order', 'push'],
    ] as const;
    const received = await Promise.all(
      consumers.map(([topic, kind]) => consume(topic, { client: `${topic}-${kind}`, kind })),
    );
    const last = { body: 'last' };
    await keepBusy(async () => {
      await send('healthy', [
        { body: 'plain' },
        { body: 'committed', transaction: 'commit', properties: { outcome: 'commit' } },
      ]);
      await send('healthy-order', [{ body: 'ordered', group: 'customer' }]);
    });
    await Promise.all([send('healthy', [last]), send('healthy-order', [{ ...last, group: 'customer' }])]);
    for (const each of received) await arrived(each, last.body);
    await Promise.all(consumers.map(([topic, kind]) => stop(`${topic}-${kind}`)));
    expect(await complaintsOf(cluster)).toEqual([]);
  };
  test('healthy traffic leaves no refusal, warning or finding', isQuiet);

  // The next two tests run alone: they would take the cores from the other scenarios.
  test(`${MESSAGES} messages arrive, each once`, async () => {
    const expected = numbers(MESSAGES);
    const shares = BROKERS.map(async (broker, at) => {
      const { send, consume, stop } = through(broker);
      const received = await consume('many');
      const share = expected.filter((_, number) => number % BROKERS.length === at).map((body) => ({ body }));
      await send('many', share, SENDERS);
      await until('all arrive', () => received.length >= share.length, WAIT_MS);
      await stop('many');
      return bodies(received);
    });
    const received = (await Promise.all(shares)).flat();
    expect(received.toSorted((a, b) => Number(a) - Number(b))).toEqual(expected);
  });

  test('the program in the guide works', async () => {
    expect(await runExample(example, endpointOf(1))).toBe('hello\n');
  });

  describe.concurrent.each(BROKERS.map((broker) => [titleOf(broker), broker] as const))(
    'through %s',
    (_title, broker) => {
      const { send, consume, stop, recall, consumeLetters } = through(broker);

      test('a message arrives with all its fields', async () => {
        const message = { body: 'größer', tag: 'paid', keys: ['order-7'], properties: { region: 'eu' } };
        const received = await consume('fields', { kind: 'simple' });
        const [sent] = await send('fields', [message]);
        await arrived(received, 'größer');
        await stop('fields');
        expect(received).toMatchObject([{ ...message, messageId: sent?.messageId, attempt: 1 }]);
      });

      test('messages of a group arrive in their order', async () => {
        const received = await consume('order');
        const list = numbers(100).map((body) => ({ body, group: `customer-${Number(body) % 10}` }));
        await send('order', list);
        await until('all arrive', () => received.length >= list.length, WAIT_MS);
        const byGroup = (of: readonly { readonly group?: string }[]) => Object.groupBy(of, ({ group }) => group ?? '');
        const arrivedByGroup = byGroup(received.map(({ body, group = '' }) => ({ body, group })));
        expect(arrivedByGroup).toEqual(byGroup(list));
      });

      test('a delayed message arrives when it is due', async () => {
        const received = await consume('delay');
        const beginMs = Date.now();
        await send('delay', [{ body: 'later', delayMs: 3_000 }]);
        await arrived(received, 'later');
        expect(Date.now() - beginMs).toBeGreaterThanOrEqual(3_000);
      });

      const recalls = async (): Promise<void> => {
        const received = await consume('recall');
        // On a busy machine, a message may be due before its recall arrives. The next one gets twice the time.
        const tooLate: string[] = [];
        let delayMs = 4_000;
        for (; ; delayMs *= 2) {
          const body = `recalled within ${delayMs} ms`;
          const beginMs = Date.now();
          const [recalled] = await send('recall', [{ body, delayMs }]);
          try {
            await recall('recall', recalled);
            break;
          } catch (error) {
            if (!String(error).includes('already') || Date.now() - beginMs < delayMs) throw error;
            tooLate.push(body);
          }
        }
        const [kept] = await send('recall', [{ body: 'kept', delayMs: delayMs + 1_000 }]);
        await arrived(received, 'kept');
        expect(bodies(received).filter((body) => !tooLate.includes(body))).toEqual(['kept']);
        await expect(recall('recall', kept)).rejects.toThrow('already');
      };
      test('a recalled message does not arrive', recalls);

      test('tags filter', async () => {
        const received = await consume('tags', { filter: 'a || b' });
        await send(
          'tags',
          ['a', 'b', 'c', 'a'].map((tag, at) => ({ body: `${tag}${at}`, tag })),
        );
        // Handlers run concurrently, so the last message may arrive first.
        await until('three messages', () => new Set(bodies(received)).size >= 3, WAIT_MS);
        expect(new Set(bodies(received))).toEqual(new Set(['a0', 'b1', 'a3']));
      });

      test('SQL92 filters', async () => {
        const received = await consume('sql', { filter: "amount > 10 AND region = 'eu'", sql: true });
        const of = (body: string, amount: string, region: string) => ({ body, properties: { amount, region } });
        await send('sql', [of('too little', '10', 'eu'), of('elsewhere', '11', 'us'), of('matches', '11', 'eu')]);
        await arrived(received, 'matches');
        expect(bodies(received)).toEqual(['matches']);
      });

      test('a message of a transaction arrives if it was committed, by the client or when the broker asks', async () => {
        const received = await consume('transactions');
        const sent = await send('transactions', [
          { body: 'committed', transaction: 'commit', properties: { outcome: 'commit' } },
          { body: 'rolled back', transaction: 'rollback', properties: { outcome: 'rollback' } },
          { body: 'committed when asked', transaction: 'none', properties: { outcome: 'commit' } },
          { body: 'rolled back when asked', transaction: 'none', properties: { outcome: 'rollback' } },
        ]);
        await arrived(received, 'committed');
        await arrived(received, 'committed when asked');
        await until('the other one was asked about', () => driver.checked.includes(sent[3]?.messageId ?? ''), WAIT_MS);
        await send('transactions', [{ body: 'last' }]);
        await arrived(received, 'last');
        expect(new Set(bodies(received))).toEqual(new Set(['committed', 'committed when asked', 'last']));
      });

      test('a message comes again after a failure', async () => {
        const received = await consume('retries', { failures: 1 });
        await send('retries', [{ body: 'difficult' }]);
        await until('it comes again', () => received.length >= 2, WAIT_MS);
        expect(received).toMatchObject([
          { body: 'difficult', attempt: 1 },
          { body: 'difficult', attempt: 2 },
        ]);
      });

      test('a message that always fails becomes a dead letter', async () => {
        const received = await consume('dead', { kind: 'simple', failures: MAX_DELIVERIES });
        await send('dead', [{ body: 'hopeless', keys: ['order-8'] }]);
        await until('all deliveries', () => received.length >= MAX_DELIVERIES, WAIT_MS);
        const letters = await consumeLetters('dead');
        await arrived(letters, 'hopeless');
        expect(received).toHaveLength(MAX_DELIVERIES);
        expect(letters).toMatchObject([{ body: 'hopeless', keys: ['order-8'] }]);
      });

      test.each([
        ['normal', 'settings', {}],
        ['fifo', 'settings-order', { group: 'customer-1' }],
      ])(
        "a group's settings make a dead letter of a %s topic, and its reader starts before the first one",
        async (type, name, fields) => {
          const group = named(name, broker);
          await cluster
            .client()
            .admin()
            .setGroupSettings(group, { maxAttempts: 4, retryDelaysMs: [1_000] });
          const letters = await consume(name, { client: `${name}-letters`, topic: `%DLQ%${group}` });
          const received = await consume(name, { failures: MAX_DELIVERIES });
          await send(name, [{ body: 'hopeless', ...fields }]);
          await arrived(letters, 'hopeless');
          await Promise.all([stop(name), stop(`${name}-letters`)]);
          const isCounted = type !== 'fifo' || !without.includes('fifo attempts');
          expect(received.map(({ attempt }) => attempt)).toEqual(isCounted ? [1, 2, 3, 4] : [1, 1, 1, 1]);
        },
      );
    },
  );

  test(`the leader is killed: none of ${MESSAGES} acknowledged messages is lost, and every feature keeps its promise`, async () => {
    await cluster.lead(LEADER);
    let isOver = false;
    // A send that is repeated after the kill of its broker may be stored twice, and a recall removes only one of the
    // copies.
    const usesLeader = (broker: number): boolean => broker === LEADER || isProxy(broker);
    const loads = await Promise.all(BROKERS.map((broker) => MixedLoad.start(through(broker), !usesLeader(broker))));
    const running = loads.map((load) => load.run(() => isOver));
    const clients = BROKERS.map(async (broker) => {
      const { trySend, consume } = through(broker);
      const received = await consume('kill');
      const acknowledged: string[] = [];
      const errors: Sent[] = [];
      for (let round = 0; !isOver || acknowledged.length < MESSAGES / BROKERS.length; round++) {
        const list = numbers(50).map((number) => ({ body: `${round}-${number}` }));
        const sent = await trySend('kill', list, 10);
        const failed = failures(sent);
        errors.push(...failed);
        for (const [at, { body }] of list.entries()) if (sent[at]?.error === undefined) acknowledged.push(body);
        if (failed.length > 0) await sleep(PAUSE_MS);
      }
      return { broker, received, acknowledged, errors };
    });
    await until(
      'messages arrive',
      () => BROKERS.every((broker) => driver.received(named('kill', broker)).length > 100),
      WAIT_MS,
    );
    await until('every feature is in use', () => loads.every((load) => load.rounds > 0), WAIT_MS);
    await cluster.local.kill(LEADER);
    await cluster.local.waitLeader();
    await cluster.local.restart(LEADER);
    // Such a client opens the stream for checks again only every 5 minutes. Any producer of the topic can answer.
    if (without.includes('checks after restart'))
      await driver.ask({
        do: 'produce',
        client: 'checker',
        endpoints: endpointOf(1),
        topics: BROKERS.filter(usesLeader).map((broker) => named(MIXED_TOPIC, broker)),
      });
    const before = BROKERS.map((broker) => driver.received(named('kill', broker)).length);
    await until(
      'more arrive',
      () => BROKERS.every((broker, at) => driver.received(named('kill', broker)).length > (before[at] ?? 0)),
      WAIT_MS,
    );
    isOver = true;
    for (const { broker, received, acknowledged, errors } of await Promise.all(clients)) {
      const isComplete = (): boolean => {
        const arrivedBodies = new Set(bodies(received));
        return acknowledged.every((body) => arrivedBodies.has(body));
      };
      await until(`all messages arrive through ${titleOf(broker)}`, isComplete, WAIT_MS);
      // The other brokers wait for the new leader.
      if (!usesLeader(broker)) expect(errors).toEqual([]);
    }
    await Promise.all(running);
    await Promise.all(loads.map((load) => load.check(untilNone)));
  });

  const survivesOutage = async (): Promise<void> => {
    const { send, consume, stop } = through(1);
    const names = ['outage', 'outage-order'];
    const all = numbers(20);
    const admin = cluster.client().admin();
    for (const name of names) await admin.setGroupSettings(named(name, 1), { maxAttempts: 3, retryDelaysMs: [1_000] });
    await send(
      'outage',
      all.map((body) => ({ body })),
    );
    await send(
      'outage-order',
      all.map((body) => ({ body, group: `customer-${body}` })),
    );
    const received = await Promise.all(names.map((name) => consume(name, { failures: MAX_DELIVERIES })));
    await until('handlers fail', () => received.every(({ length }) => length > 0), WAIT_MS);
    await cluster.whileAlone(new Map([['a', 1]]), () => sleep(OUTAGE_MS));
    await cluster.local.waitLeader();
    for (const name of names) {
      const letters = await consume(name, { client: `${name}-letters`, topic: `%DLQ%${named(name, 1)}` });
      await untilNone(`all of ${name} are dead letters`, () => all.filter((body) => !bodies(letters).includes(body)));
      await Promise.all([stop(name), stop(`${name}-letters`)]);
    }
  };
  test('messages whose handlers fail while a majority is frozen end as dead letters', survivesOutage);

  const failsOver = async (): Promise<void> => {
    const endpoints = [1, 2, 3].map(endpointOf).join(';');
    const topic = 'addresses';
    await cluster.createTopic(topic);
    await driver.ask({ do: 'produce', client: 'failing over', endpoints, topics: [topic] });
    const options = { kind: 'push', group: topic, filter: '*', sql: false, failures: 0 } as const;
    await driver.ask({ do: 'consume', client: topic, endpoints, topic, ...options });
    for (const down of [1, 3]) {
      await cluster.local.kill(down);
      const list = numbers(20).map((number) => ({ topic, body: `${number} without ${down}` }));
      const sent = await driver.ask({ do: 'send', client: 'failing over', concurrency: 1, messages: list });
      expect(failures(sent)).toEqual([]);
      const arrivedBodies = (): Set<string> => new Set(bodies(driver.received(topic)));
      await until('all arrive', () => list.every(({ body }) => arrivedBodies().has(body)), WAIT_MS);
      await cluster.local.restart(down);
    }
  };
  if (!without.includes('addresses')) test('a client with several addresses uses the brokers that are left', failsOver);
}
