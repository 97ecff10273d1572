import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32, deflateSync, zstdCompressSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Admin } from '../../../../../src/client/admin/admin.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../../src/client/messages/message.ts';
import { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import { placeOf, unqueuedOffsetOf } from '../../../../../src/gateway/rocketmq/remoting/commit-log-offset.ts';
import type { Frame } from '../../../../../src/gateway/rocketmq/remoting/frame.ts';
import { formatProperties } from '../../../../../src/gateway/rocketmq/remoting/properties.ts';
import { encodeMessage } from '../../../../../src/gateway/rocketmq/remoting/stored-message.ts';
import { Senders } from '../../../../../src/gateway/rocketmq/senders.ts';
import { LedgerClient } from '../../../../../src/index.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { authority } from '../../../../tools/support/certificates.ts';
import { cli } from '../../../../tools/support/cli/run.ts';
import { decodeMessages, TestClient, type TestFields } from '../../../../tools/support/gateway/test-client.ts';
import { OneBroker } from '../../../../tools/support/server/one-broker.ts';

type Properties = Readonly<Record<string, string>>;

const PATIENT = { timeout: 30_000 };
const MAX_BYTES = 1024 * 1024;
let broker: OneBroker;
let cluster: GatewayCluster;
let client: TestClient;

beforeAll(async () => {
  const checks = { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 1_000, transactionCheckMax: 100 };
  broker = await OneBroker.start(() => ({
    brokerName: 'a',
    autoCreateTopics: 'on',
    maxMessageBytes: MAX_BYTES,
    ...checks,
  }));
  cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  client = new TestClient(broker.port + 3);
});
afterAll(async () => {
  cluster.close();
  await broker[Symbol.asyncDispose]();
});

const header = (topic: string, properties: Properties = {}, more: TestFields = {}): TestFields => ({
  ...{ a: 'shop', b: topic, e: 1, f: 0, g: 1_700_000_000_000, h: 0 },
  i: formatProperties(Object.entries(properties)),
  ...more,
});
const send = (topic: string, body: Buffer | string, properties?: Properties, more?: TestFields): Promise<Frame> =>
  client.ask('sendMessageV2', header(topic, properties, more), body);
const offsetIn = (messageId = ''): bigint => BigInt(`0x${messageId.slice(16)}`);

/** The message at an offset of queue 1; null if there is none yet. */
async function stored(topic: string, offset = 0): Promise<ReceivedMessage | null> {
  const found = await cluster.core
    .askLeader('a', Op.messageGet, { id: '', topic, queueId: 1, offset })
    .catch(() => null);
  if (found === null) return null;
  const { baseOffset, logTimeMs, reference } = found.body;
  return new ReceivedBatch(found.raw, { topic, brokerName: 'a', queueId: 1 }, baseOffset, logTimeMs, reference).at(
    offset,
  );
}
const textAt = async (topic: string, offset = 0) => (await stored(topic, offset))?.text();

function batchOf(...messages: readonly (readonly [body: string, properties: Properties])[]): Buffer {
  const parts = messages.map(([body, properties]) => {
    const text = formatProperties(Object.entries(properties));
    const bytes = Buffer.concat([Buffer.alloc(20), Buffer.from(body), Buffer.alloc(2), Buffer.from(text)]);
    bytes.writeInt32BE(bytes.length);
    bytes.writeInt32BE(body.length, 16);
    bytes.writeInt16BE(text.length, 20 + body.length);
    return bytes;
  });
  return Buffer.concat(parts);
}

test('the first send creates its topic; all fields reach native consumers and come back in the stored form', async () => {
  expect((await client.ask('getRouteInfoByTopic', { topic: 'fields' })).code).toBe(17);
  expect((await client.ask('getRouteInfoByTopic', { topic: 'TBW102' })).code).toBe(0);
  const kept = { UNIQ_KEY: 'AB12', TAGS: 'paid', KEYS: 'k1 k2', __SHARDINGKEY: 'o-7', BUYER_ID: '9', city: 'Zürich' };
  const { fields } = await send('fields', 'hello', { ...kept, WAIT: 'true', MAX_OFFSET: '5' }, { h: -3 });
  expect(fields).toMatchObject({ queueId: '1', queueOffset: '0', TRACE_ON: 'false' });
  const commitLogOffset = offsetIn(fields['msgId']);
  expect(fields['msgId']?.slice(0, 16)).toBe(
    `7F000001${(broker.port + 3).toString(16).toUpperCase().padStart(8, '0')}`,
  );
  expect(await placeOf(cluster, 'a', commitLogOffset)).toEqual({
    topic: 'fields',
    brokerName: 'a',
    queueId: 1,
    offset: 0,
  });
  const message = (await stored('fields')) as ReceivedMessage;
  expect([message.tag, message.keys, message.orderingKey]).toEqual(['paid', ['k1', 'k2'], 'o-7']);
  expect(message.properties).toEqual({ city: 'Zürich', __FLAG: '-3' });
  expect(
    decodeMessages(encodeMessage(message, { commitLogOffset, storeHost: Buffer.from([10, 0, 0, 1, 0, 0, 0, 9]) })),
  ).toEqual([
    {
      ...{ topic: 'fields', queueId: 1, queueOffset: 0, commitLogOffset, flag: -3, sysFlag: 0, reconsumeTimes: 0 },
      ...{ body: 'hello', bodyCrc: crc32('hello') & 0x7fff_ffff, properties: { ...kept, TRACE_ON: 'false' } },
      ...{ bornTimeMs: 1_700_000_000_000, bornHost: `127.0.0.1:${client.socket.localPort}` },
      ...{ storeTimeMs: message.storeTimeMs, storeHost: '10.0.0.1:9' },
    },
  ]);
});

test('sends of all forms keep their order, also behind a body that must be expanded, and an equal key is stored again', async () => {
  const large = 'z'.repeat(MAX_BYTES / 2);
  const same = { UNIQ_KEY: 'SAME' };
  client.tell('sendMessageV2', header('order', same, { f: 0x301 }), deflateSync(`0${large}`));
  const answers = await Promise.all([
    send('order', '1', same),
    send('order', zstdCompressSync('2'), same, { f: 0x201 }),
    client.ask(
      'sendBatchMessage',
      header('order'),
      batchOf(['3', { TAGS: 'x' }], ['4', { TAGS: 'y', UNIQ_KEY: 'FOUR' }]),
    ),
    client.ask('sendMessage', { producerGroup: 'shop', topic: 'order', queueId: 1 }, '5'),
  ]);
  expect(answers.map(({ fields }) => fields['queueOffset'])).toEqual(['1', '2', '3', '5']);
  const messages = await Promise.all([0, 1, 2, 3, 4, 5].map((offset) => stored('order', offset)));
  expect(messages.map((message) => message?.text())).toEqual([`0${large}`, '1', '2', '3', '4', '5']);
  expect([messages[3]?.tag, messages[4]?.tag, messages[4]?.property('UNIQ_KEY')]).toEqual(['x', 'y', 'FOUR']);
  const places = answers[2].fields['msgId']?.split(',').map((id) => placeOf(cluster, 'a', offsetIn(id))) ?? [];
  expect((await Promise.all(places)).map(({ offset }) => offset)).toEqual([3, 4]);
});

test('a delayed message waits for its time, and its id names no place in a queue', async () => {
  const { fields } = await send('delays', 'in two hours', { DELAY: '18' });
  await send('delays', 'soon', { TIMER_DELAY_MS: '1' });
  await expect.poll(() => textAt('delays'), PATIENT).toBe('soon');
  expect(await stored('delays', 1)).toBeNull();
  await expect(placeOf(cluster, 'a', offsetIn(fields['msgId']))).rejects.toThrow('delayed or transactional');
});

const pulled = async (topic: string, subscription = '*') => {
  const fields = { consumerGroup: 'g', topic, queueId: 1, queueOffset: 0, maxMsgNums: 8, sysFlag: 4, subscription };
  return decodeMessages((await client.ask('pullMessage', fields)).body);
};

test('a received message has its delay level', async () => {
  await send('level', 'x', { DELAY: '1' });
  await expect.poll(() => pulled('level'), PATIENT).toMatchObject([{ properties: { DELAY: '1' } }]);
});

test('tags and keys may be any text, and subscriptions and searches find them', async () => {
  const odd = [
    { TAGS: 'a|b', KEYS: '张\u3000三' },
    { TAGS: 'a||b', KEYS: 'x\ty' },
    { TAGS: 'paid ', KEYS: 'x\n' },
  ];
  for (const properties of odd) await send('odd', properties.TAGS, properties);
  expect(await pulled('odd')).toMatchObject(odd.map((properties) => ({ properties })));
  expect(await pulled('odd', 'a|b || c')).toMatchObject([{ body: 'a|b' }]);
  const query = {
    topic: 'odd',
    key: '张\u3000三',
    maxNum: 8,
    beginTimestamp: 0,
    endTimestamp: Number.MAX_SAFE_INTEGER,
  };
  await expect
    .poll(async () => decodeMessages((await client.ask('queryMessage', query)).body), PATIENT)
    .toMatchObject([{ body: 'a|b' }]);
});

test('a deduplication key and a priority decide the queue, whichever one the client chose', async () => {
  const queueOf = async (answer: Promise<Frame>) => (await answer).fields['queueId'];
  const key = { LEDGERMQ_DEDUP_KEY: 'order 7' };
  const first = await queueOf(send('deduplicated', 'x', key, { e: 2 }));
  expect([first, await queueOf(send('deduplicated', 'x', key, { e: 3 }))]).toEqual([
    expect.stringMatching(/^\d$/),
    first,
  ]);
  await new Admin(cluster.core).createTopic('urgent', { priorities: 2 });
  const urgent = await Promise.all([0, 1].map((e) => queueOf(send('urgent', 'x', { _SYS_MSG_PRIORITY_: '9' }, { e }))));
  expect([...urgent, await queueOf(send('urgent', 'x'))]).toEqual(['1', '1', '0']);
});

test('a message that cannot be stored is refused with the reason, and with a code after which the client does not try again', async () => {
  const refusal = async (answer: Promise<Frame>) => `${(await answer).code} ${(await answer).remark}`;
  expect(await refusal(send('bad', Buffer.alloc(MAX_BYTES + 1)))).toMatch(/^13 .*maxMessageBytes/);
  expect(await refusal(send('bad', deflateSync(Buffer.alloc(MAX_BYTES + 1)), {}, { f: 1 }))).toMatch(
    /^13 .*uncompressed body/,
  );
  expect(await refusal(send('bad', 'plain', {}, { f: 1 }))).toMatch(/^13 .*cannot be decompressed/);
  expect(await refusal(send('bad', 'x', {}, { f: 0x101 }))).toMatch(/^13 .*LZ4/);
  expect(await refusal(send('bad', 'x', { DELAY: 'soon' }))).toMatch(/^13 .*DELAY must be an integer/);
  expect(await refusal(send('bad', 'x', { TIMER_DELAY_SEC: '999999999' }))).toMatch(/^13 BAD_DELAY/);
  expect(await refusal(send('bad', batchOf(['1', {}], ['2', {}]).subarray(0, -1), {}, { m: true }))).toMatch(
    /^13 message 2 of the batch/,
  );
  expect(await refusal(send('bad', batchOf(['1', { TRAN_MSG: 'true' }]), {}, { m: true }))).toMatch(
    /^13 .*transactional/,
  );
  expect(await refusal(send('RMQ_SYS_TRACE_TOPIC', 'x'))).toMatch(/^13 .*enableMsgTrace/);
  expect(await refusal(send('bad', 'x', { CORRELATION_ID: '1', REPLY_TO_CLIENT: 'c1' }))).toMatch(
    /^13 request\(\) is not supported/,
  );
  expect(await refusal(send('%DLQ%billing', 'x'))).toMatch(/^13 only brokers write dead letters/);
  expect(await stored('bad')).toBeNull();
  // Another queue or broker group may do.
  expect(await refusal(send('bad', 'x', {}, { e: 8 }))).toMatch(/^1 .*no queue 8/);
  expect(await refusal(send('bad', 'x', {}, { n: 'b' }))).toMatch(/^1 .*broker group "b"/);
});

test('an outcome ends its transaction, also one that this gateway has not seen', async () => {
  const begin = async (body: string): Promise<TestFields> => {
    const { fields } = await send('outcomes', body, { TRAN_MSG: 'true', PGROUP: 'payers', UNIQ_KEY: body }, { f: 4 });
    expect(fields['transactionId']).toBe(body);
    return {
      producerGroup: 'payers',
      tranStateTableOffset: fields['queueOffset'] ?? '',
      commitLogOffset: offsetIn(fields['msgId']),
    };
  };
  const end = async (half: TestFields, commitOrRollback: number) =>
    (await client.ask('endTransaction', { ...half, commitOrRollback })).code;
  const [dropped, kept] = [await begin('dropped'), await begin('kept')];
  expect([await end(kept, 0), await textAt('outcomes')]).toEqual([0, undefined]);
  expect([await end(dropped, 12), await end(kept, 8), await end(dropped, 8)]).toEqual([0, 0, 1]);
  expect([await textAt('outcomes'), await textAt('outcomes', 1)]).toEqual(['kept', undefined]);

  const senders = new Senders();
  const message = { topic: 'outcomes', body: 'elsewhere', queue: { topic: 'outcomes', brokerName: 'a', queueId: 1 } };
  const { offset, msgId } = await senders.send(cluster, {
    message,
    properties: [['PGROUP', 'others']],
    bornTimeMs: 1,
    isHalf: true,
  });
  await senders.close();
  const half = { producerGroup: 'others', tranStateTableOffset: offset ?? 0, commitLogOffset: unqueuedOffsetOf(msgId) };
  expect(await end({ ...half, commitLogOffset: half.commitLogOffset + 1n }, 8)).toBe(1);
  expect([await end(half, 8), await textAt('outcomes', 1)]).toEqual([0, 'elsewhere']);
});

test('another producer of the group is asked for the outcome that a dead one owes', async () => {
  {
    await using dead = new TestClient(broker.port + 3);
    await dead.ask(
      'sendMessageV2',
      header('checks', { TRAN_MSG: 'true', PGROUP: 'checked', UNIQ_KEY: 'T1', order: '7' }),
      'paid',
    );
  }
  await using successor = new TestClient(broker.port + 3, { isBinary: true });
  await successor.ask('heartbeat', {}, { clientID: 'successor', producerDataSet: [{ groupName: 'checked' }] });
  await expect.poll(() => successor.notified.length, PATIENT).toBeGreaterThan(0);
  const { code, flag, fields, body } = successor.notified[0] as Frame;
  expect([code, flag, fields['transactionId']]).toEqual([39, 2, 'T1']);
  expect(decodeMessages(body)).toMatchObject([
    { topic: 'checks', body: 'paid', properties: { PGROUP: 'checked', UNIQ_KEY: 'T1', order: '7' } },
  ]);
  successor.tell('endTransaction', {
    ...fields,
    producerGroup: 'checked',
    commitOrRollback: 8,
    fromTransactionCheck: true,
  });
  await expect.poll(() => textAt('checks'), PATIENT).toBe('paid');
});

test.each([
  ['counts', '', ['1', '2', '3']],
  ['does not count if the check has thrown', 'checkLocalTransactionState Exception: no database', ['1', '1', '1']],
])('the answer UNKNOW %s', async (_, remark, numbers) => {
  const group = `unsure${remark.length}`;
  await using producer = new TestClient(broker.port + 3, { remark });
  await producer.ask('sendMessageV2', header('checks', { TRAN_MSG: 'true', PGROUP: group, UNIQ_KEY: group }), 'paid');

  // A check is repeated with its number if the answer comes after it.
  const seen: string[] = [];
  while (seen.length < numbers.length) {
    await expect.poll(() => producer.notified.length, PATIENT).toBeGreaterThan(0);
    const { fields, body } = producer.notified.shift() as Frame;
    const number = `${decodeMessages(body)[0]?.properties['TRANSACTION_CHECK_TIMES']}`;
    if (remark !== '' || number !== seen.at(-1)) seen.push(number);
    const answer = { ...fields, producerGroup: group, commitOrRollback: 0, fromTransactionCheck: true };
    await producer.ask('endTransaction', answer);
  }
  expect(seen).toEqual(numbers);
});

test('in a secured cluster, each request needs TLS, the signature of a user and its permission', async () => {
  const ca = authority();
  const pair = ca.issue({ names: ['localhost'] });
  await using secured = await OneBroker.start((directory) => {
    const path = (file: string): string => join(directory, file);
    for (const [file, content] of Object.entries({
      cert: pair.cert,
      key: pair.key,
      password: 'top secret',
      signing: 'k'.repeat(40),
    }))
      writeFileSync(path(file), content);
    const tls = {
      clientTls: 'required',
      tlsCertFile: path('cert'),
      tlsKeyFile: path('key'),
      advertisedHost: 'localhost',
    };
    return { ...tls, clientAccess: 'enforce', adminPasswordFile: path('password'), signingKeyFile: path('signing') };
  });
  const native = new LedgerClient({
    endpoints: `wss://localhost:${secured.port}`,
    tls: { ca: ca.cert },
    credentials: { user: 'admin', password: 'top secret' },
  });
  const admin = native.admin();
  for (const topic of ['orders', 'salaries']) await admin.createTopic(topic);
  const permissions = [{ resource: 'Topic:orders', actions: ['Pub'] }] as const;
  await admin.users().create('shop', { password: 'of shop', rocketmqClients: true, permissions });
  await native.close();
  const answer = async (topic: string, login?: readonly [string, string], tls = true): Promise<string> => {
    await using signing = new TestClient(secured.port + 3, { tls, ...(login && { login }) });
    const { code, remark } = await signing.ask('sendMessageV2', header(topic), 'x');
    return `${code} ${remark}`;
  };
  const shop = ['shop', 'of shop'] as const;
  await expect.poll(() => answer('orders', shop), PATIENT).toBe('0 ');
  const refusals = [
    answer('salaries', shop),
    answer('orders'),
    answer('orders', ['shop', 'guess']),
    answer('orders', ['admin', 'top secret']),
  ];
  expect(await Promise.all(refusals)).toEqual([
    expect.stringMatching(/^16 NO_PERMISSION/),
    expect.stringMatching(/^16 this broker requires a login.*AclClientRPCHook/),
    expect.stringMatching(/^16 the login failed/),
    expect.stringMatching(/^16 the login failed.*--rocketmq-clients/),
  ]);
  await expect(answer('orders', shop, false)).rejects.toThrow('closed');
});

test.each([
  ['Java with IPv4', '7F0000012A3B18B4AAC27A1B2C3D0001'],
  ['Java with IPv6', 'FD00000000000000000000000000000246B64E0E2F2A8C7B364F0002'],
  ['Go', 'C0A8010A1F2E000000005e0c9a480001'],
])('the command line finds a message and its dead letter by the id that the client for %s gave it', async (_, id) => {
  const topic = `by-id-${id}`;
  const run = (...args: string[]) => cli([...args, '--endpoint', broker.endpoint]);
  await send(topic, 'wanted', { UNIQ_KEY: id });
  expect((await run('message', 'get', id, '--topic', topic)).stdout).toContain('wanted');
  expect((await run('message', 'get', id)).stdout).toContain('wanted');
  await using native = new LedgerClient({ endpoints: broker.endpoint });
  const handler = () => Promise.reject(new Error('hopeless'));
  await native
    .popConsumer({ group: topic, topic, consumeFromWhere: 'first', maxAttempts: 1, handler, onError: () => {} })
    .start();
  await expect.poll(async () => (await native.admin().deadLetters(topic).list()).letters.length, PATIENT).toBe(1);
  for (const flags of [[], ['--topic', topic]])
    expect((await run('message', 'status', id, ...flags)).stdout).toContain('dead letter');
  expect((await run('dlq', 'show', topic, id)).stdout).toMatch(new RegExp(`RocketMQ +${id}[^]*wanted`));
});

test('the client for C++ writes booleans as numbers', async () => {
  expect(await send('from-cpp', 'x', {}, { m: 0 })).toMatchObject({ code: 0 });
  expect((await send('from-cpp', 'x', {}, { m: 1 })).remark).toContain('of the batch is cut off');
  expect((await send('from-cpp', 'x', {}, { m: 2 })).remark).toContain('must be true or false');
});
