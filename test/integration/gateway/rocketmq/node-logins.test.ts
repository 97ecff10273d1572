import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ConsumeResult, type MessageView, Producer, PushConsumer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

/** RocketMQ's own client for Node.js, unmodified, against a broker that requires logins. */
const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined, debug: () => undefined };
const TOPIC = 'orders';

let broker: OneBroker;
let admin: LedgerClient;

beforeAll(async () => {
  broker = await OneBroker.start((directory) => {
    const file = (name: string, text: string): string => {
      const path = join(directory, name);
      writeFileSync(path, text);
      return path;
    };
    const files = {
      adminPasswordFile: file('admin', 'top secret'),
      signingKeyFile: file('signing', randomBytes(32).toString('hex')),
    };
    // With TLS, the gateway must trust the certificate of the brokers.
    const { cert, key } = authority().issue({ names: ['localhost'] });
    const tls = { clientTls: 'optional', tlsCertFile: file('tls.crt', cert), tlsKeyFile: file('tls.key', key) };
    return { clientAccess: 'enforce', advertisedHost: 'localhost', ...tls, ...files };
  });
  admin = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'admin', password: 'top secret' } });
  await admin.admin().createTopic(TOPIC, { queues: 2 });
  const users = admin.admin().users();
  const allow = (resource: string, ...actions: string[]) => ({ resource, actions });
  const rocketmqClients = true;
  await users.create('shop', { password: 'of shop', rocketmqClients, permissions: [allow('Topic:orders', 'Pub')] });
  await users.create('billing', {
    password: 'of billing',
    rocketmqClients,
    permissions: [allow('Topic:orders', 'Sub'), allow('Group:billing*', 'Sub')],
  });
  await users.create('visitor', { password: 'of visitor', rocketmqClients });
  await users.create('native', { password: 'of native', permissions: [allow('Topic:orders', 'Pub')] });
});

afterAll(async () => {
  await admin.close();
  // The client leaves its streams open for a moment after shutdown(), and fails if they break.
  await broker.server.drain();
  await broker[Symbol.asyncDispose]();
});

const optionsOf = (user?: string, secret = `of ${user}`) => ({
  endpoints: `127.0.0.1:${broker.port + 4}`,
  namespace: '',
  logger: SILENT as never,
  ...(user === undefined ? {} : { sessionCredentials: { accessKey: user, accessSecret: secret } }),
});

/** The innermost error. The client wraps those of its start. */
async function refusalOf(started: Promise<unknown>): Promise<string> {
  let error: unknown = await started.then(
    () => new Error('not refused'),
    (reason: unknown) => reason,
  );
  while (error instanceof Error && error.cause instanceof Error) error = error.cause;
  return String(error);
}

async function producerOf(user: string, more: object = {}): Promise<Producer> {
  const producer = new Producer({ ...optionsOf(user), topics: [TOPIC], ...more });
  await producer.startup();
  return producer;
}

const consumerOf = (user: string, group: string): SimpleConsumer =>
  new SimpleConsumer({
    ...optionsOf(user),
    consumerGroup: group,
    subscriptions: new Map([[TOPIC, '*']]),
    awaitDuration: 5_000,
  });

describe('the client for Node.js', () => {
  test('learns why its login fails', async () => {
    const producers = [
      optionsOf(),
      optionsOf('shop', 'guessed'),
      optionsOf('stranger'),
      optionsOf('native'),
      optionsOf('visitor'),
    ].map((options) => new Producer({ ...options, topics: [TOPIC] }));
    const [without, wrong, unknown, native, visitor] = await Promise.all(
      producers.map((producer) => refusalOf(producer.startup())),
    );
    expect(without).toMatch(/40100.*requires a login.*sessionCredentials/);
    expect(wrong).toMatch(/40100.*--rocketmq-clients, and the secret its password/);
    for (const same of [unknown, native]) expect(same?.replace(/.*40100/, '')).toBe(wrong?.replace(/.*40100/, ''));
    expect(visitor).toMatch(/40300.*user "visitor" from 127\.0\.0\.1 has no permission/);
    await Promise.all(producers.map((producer) => producer.shutdown()));
    const reasons = broker.events
      .filter(([name]) => name === 'login failed')
      .map(([, { user, reason }]) => `${user}: ${reason}`);
    expect(new Set(reasons)).toEqual(
      new Set([
        ': the client did not log in',
        'shop: the secret is wrong',
        'stranger: there is no such user',
        'native: the user has no password for RocketMQ clients: set one with the option --rocketmq-clients',
      ]),
    );
  });

  test('sends, receives and commits transactions with permissions, and not without', async () => {
    const [producer, reader] = [await producerOf('shop'), consumerOf('billing', 'billing')];
    await reader.startup();
    await producer.send({ topic: TOPIC, body: Buffer.from('sent') });
    const received = await reader.receive(10, 10_000);
    expect(received.map(({ body }) => body.toString())).toEqual(['sent']);
    await reader.ack(received[0] as MessageView);

    const checker = { check: async () => 1 } as never;
    const transactional = await producerOf('shop', { checker });
    const transaction = transactional.beginTransaction();
    await transactional.send({ topic: TOPIC, body: Buffer.from('committed') }, transaction);
    await transaction.commit();
    const committed = Promise.withResolvers<string>();
    const messageListener = {
      consume: async ({ body }: MessageView): Promise<ConsumeResult> => {
        committed.resolve(body.toString());
        return ConsumeResult.SUCCESS;
      },
    };
    const pushed = new PushConsumer({
      ...optionsOf('billing'),
      consumerGroup: 'billing',
      subscriptions: new Map([[TOPIC, '*']]),
      messageListener,
    });
    await pushed.startup();
    expect(await committed.promise).toBe('committed');

    const writer = await producerOf('billing');
    expect(await refusalOf(writer.send({ topic: TOPIC, body: Buffer.from('x') }))).toMatch(
      /40300.*user "billing" from 127\.0\.0\.1 has no permission Pub on Topic:orders/,
    );
    const other = consumerOf('billing', 'audit');
    await other.startup();
    expect(await refusalOf(other.receive(1, 10_000))).toMatch(
      /40300.*user "billing" .* no permission Sub on Group:audit/,
    );
    await Promise.all([producer, reader, transactional, pushed, writer, other].map((client) => client.shutdown()));
  });

  test('is refused soon after its user was disabled', async () => {
    const producer = await producerOf('shop');
    await admin.admin().users().update('shop', { enabled: false });
    const send = (): Promise<string> => refusalOf(producer.send({ topic: TOPIC, body: Buffer.from('late') }));
    await expect.poll(send, { timeout: 30_000 }).toMatch(/40100/);
    await producer.shutdown();
  });
});
