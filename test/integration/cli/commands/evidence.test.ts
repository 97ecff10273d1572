import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { answerAction } from '../../../../src/dashboard/answers/dispatch.ts';
import { clusterOf } from '../../../../src/dashboard/cluster.ts';
import { refusedText } from '../../../../src/dashboard/diagnosis/evidence-texts.ts';
import { sourcesOf } from '../../../../src/dashboard/sources.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { SecureBroker } from '../../reader/secure-broker.ts';

const WAIT = { timeout: 30_000, interval: 100 };
const SLOW = { timeout: 120_000 };
const PASSWORD = 'a long password';

let broker: SecureBroker;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

const json = async (line: string) => JSON.parse((await broker.cli(...line.split(' '), '--json')).stdout || 'null');
const create = (topic: string) => broker.client.admin().createTopic(topic, { queues: 1 });

describe('evidence, with users and TLS', SLOW, () => {
  test('refused sends and routes are counted, and other users see no details', async () => {
    await create('orders');
    const file = broker.path('user-password');
    writeFileSync(file, PASSWORD, { mode: 0o600 });
    for (const user of ['shop', 'other'])
      await broker.cli('user', 'create', user, '--password-file', file, '--allow', 'Sub,Get Topic:orders');
    await broker.login('other', 'other', file);
    await using shop = new LedgerClient({
      endpoints: `wss://127.0.0.1:${broker.broker.port}`,
      tls: { ca: broker.path('ca.pem') },
      credentials: { user: 'shop', password: PASSWORD },
      logger: false,
    });
    for (const topic of ['orders', 'hidden'])
      await expect(shop.producer().send({ topic, body: 'x' })).rejects.toThrow('NO_PERMISSION');
    shop.producer().sendOneWay({ topic: 'orders', body: 'x' });
    await expect
      .poll(() => json('topic activity orders'), WAIT)
      .toMatchObject({
        refusals: [
          { code: 'NO_PERMISSION', user: 'shop', count: 2, detail: expect.stringContaining('Pub on Topic:orders') },
        ],
      });
    expect(await json('cluster check')).toMatchObject({ brokerGroups: [{ sends: { failed: 1 } }] });
    expect((await json('topic activity orders --context other')).refusals[0]).toMatchObject({
      user: '',
      detail: expect.not.stringContaining('shop'),
    });
    await create('hidden');
    expect(await json('topic activity hidden')).toMatchObject({ refusals: [{ operation: 'route', user: 'shop' }] });
  });

  test('a failed login names its user if that exists, and only to those who may see the user', async () => {
    const file = broker.path('login-password');
    writeFileSync(file, PASSWORD, { mode: 0o600 });
    for (const user of ['stale', 'curious']) await broker.cli('user', 'create', user, '--password-file', file);
    await broker.login('curious', 'curious', file);
    const failLogin = async (user: string): Promise<string> => {
      await using client = new LedgerClient({
        endpoints: `wss://127.0.0.1:${broker.broker.port}`,
        tls: { ca: broker.path('ca.pem') },
        credentials: { user, password: 'an old password' },
        logger: false,
      });
      return await client
        .admin()
        .listTopics()
        .then(String, (error: Error) => error.message.replaceAll(user, 'USER'));
    };

    const [ofUser, ofStranger] = await Promise.all([failLogin('stale'), failLogin('mistyped')]);
    expect(ofUser).toBe(ofStranger);

    using session = await broker.session();
    const { refusals = [] } = (await session.leader(Op.diagnose, {})).body;
    expect(
      refusals
        .filter(({ code }) => code === 'AUTHENTICATION_FAILED')
        .map(refusedText)
        .toSorted((a, b) => (a < b ? -1 : 1)),
    ).toEqual([
      expect.stringMatching(/^A connection of [^ ]+ was refused .*the user does not exist/),
      expect.stringMatching(/^A connection of user stale from .*its password or certificate is wrong/),
    ]);
    expect(JSON.stringify(refusals)).not.toContain('mistyped');

    using curious = await broker.session('curious');
    expect((await curious.leader(Op.diagnose, {})).body).toMatchObject({ refusals: [] });
  });

  test.each(['consumer', 'popConsumer'] as const)(
    '%s: the error that a test message causes is the likely cause',
    async (kind) => {
      await create(kind);
      await using consumer = broker.client[kind]({
        group: kind,
        topic: kind,
        onError: () => {},
        handler: (message: { text(): string }) => Promise.reject(new TypeError(`no price in ${message.text()}`)),
      });
      await consumer.start();
      using session = await broker.session();
      await answerAction(sourcesOf(clusterOf(session.core, [])), { act: 'sendMessage', topic: kind, body: 'test' });
      await expect
        .poll(() => json(`group explain ${kind}`), WAIT)
        .toMatchObject({ cause: expect.stringMatching(/^The handler .*TypeError: no price in test/), refusals: [] });
      const file = broker.path('password');
      await broker.cli(
        'user',
        'create',
        kind,
        '--password-file',
        file,
        '--allow',
        `Get Topic:${kind}`,
        '--allow',
        `Get Group:${kind}`,
      );
      await broker.login('monitor', kind, file);
      expect(await json(`group explain ${kind} --context monitor`)).toMatchObject({
        handlerErrors: [{ topic: kind, reason: '' }],
      });
    },
  );

  test('delayed sends are counted by topic, without cancelled ones', async () => {
    await Promise.all([create('later'), create('elsewhere')]);
    const producer = broker.client.producer();
    const message = { topic: 'later', body: 'x', delayMs: 3_600_000 };
    await Promise.all(
      [message, message, { ...message, topic: 'elsewhere' }, { topic: 'later', body: 'x', delayTimeLevel: 18 }].map(
        (each) => producer.send(each),
      ),
    );
    await broker.client.admin().cancelDelayed((await producer.send(message)).msgId, 'later');
    await expect
      .poll(() => json('topic activity later'), WAIT)
      .toMatchObject({ delayed: { messages: 3, isComplete: true } });
  });

  test('commands for the whole cluster name a broker group that only topics know, and fail until it is removed', async () => {
    using session = await broker.session();
    const { record } = await session
      .topics()
      .create('spread', { queues: 1, perm: 6, messageType: 'normal', replication: 0 });
    await session.leader(Op.topicPut, {
      ...record,
      version: record.version + 1,
      placement: [...record.placement, { brokerName: 'b', queues: 1 }],
    });
    const lines = [
      'quota set --client c --connections 5',
      'retention list',
      'user list',
      'topic list',
      'topic create more',
      'delay list',
      'cluster status',
      'cluster upgrade',
      'cluster balance',
      'cluster resume',
      'cluster check',
      'cluster remove b',
      'archive status',
      'verify',
    ];
    for (const line of lines)
      expect(await broker.cli(...line.split(' ')), line).toMatchObject({
        exit: 1,
        stderr: expect.stringContaining('group b'),
      });
    expect((await broker.cli('archive', 'sync')).stderr).toContain('group b');
    expect(await broker.cli('cluster', 'remove', 'b', '--force')).toMatchObject({
      exit: 0,
      stdout: 'removed b: 1 topic changed\n',
    });
    expect(await broker.client.producer().send({ topic: 'spread', body: 'x' })).toMatchObject({ brokerName: 'a' });
    expect(await broker.cli('quota', 'list')).toMatchObject({ exit: 0 });
  });
});
