import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freeBasePort } from '../../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../../src/cli/local/local-replica.ts';
import { ResponseCode } from '../../../../src/gateway/rocketmq/remoting/codes.ts';
import { type DeadLetter, LedgerClient } from '../../../../src/index.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { decodeMessages, TestClient } from '../../../tools/support/gateway/test-client.ts';
import { drain, numbered, until } from '../../e2e/test-cluster.ts';

/** A running broker group of one replica. Its backup is a copy of the data directory. */
async function startGroup() {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-recover-'));
  const [dataDir, backup] = [join(dir, 'data'), join(dir, 'backup')];
  const replicas: LocalReplica[] = [];
  const stop = (signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL') =>
    Promise.all(replicas.splice(0).map((replica) => replica.end(signal, 30_000)));
  onTestFinished(async () => {
    await stop();
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  });
  const usualPort = await freeBasePort('127.0.0.1', 1);
  const start = async (port = usualPort) => {
    const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB'];
    const replica = new LocalReplica({
      brokerName: 'a',
      replicaId: 1,
      host: '127.0.0.1',
      port,
      dataDir,
      args,
      env: {},
    });
    replicas.push(replica);
    replica.spawn(() => undefined);
    await until('the replica is ready', () => replica.isReady(), 30_000);
    return replica;
  };
  const stopAndBackUp = async () => {
    await stop();
    cpSync(dataDir, backup, { recursive: true });
  };
  const stopAndRecover = async (...flags: string[]) => {
    await stop();
    rmSync(dataDir, { recursive: true });
    cpSync(backup, dataDir, { recursive: true });
    expect(
      await cli(['raft', 'recover', '--data-dir', dataDir, '--reason', 'restored from backup', ...flags]),
    ).toMatchObject({ exit: 0 });
  };
  const { endpoint } = await start();
  return { endpoint, port: usualPort, dataDir, start, stop, stopAndBackUp, stopAndRecover };
}

/** If tokens went back with the log, a fenced database would ignore every later write. */
test('after a backup is restored with raft recover, a consumer that kept running has a higher fencing token', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('payments', { queues: 1 });
  const tokens = new Map<string, number>();
  const consumer = client.consumer({
    group: 'balances',
    topics: ['payments'],
    ordered: true,
    consumeFromWhere: 'first',
    handler: (message, { fencingToken }) => void tokens.set(message.text(), fencingToken),
  });
  await consumer.start();
  const tokenOf = async (body: string): Promise<number> => {
    await client.producer().send({ topic: 'payments', body });
    await until(`${body} is handled`, () => tokens.has(body), 30_000);
    return tokens.get(body) as number;
  };

  await group.stopAndBackUp();
  await group.start();
  // Each reset gives the owner a new token.
  for (let i = 0; i < 30; i++)
    await client.admin().resetOffset('balances', { topic: 'payments', brokerName: 'a', queueId: 0 }, 0);
  const lost = await tokenOf('before');

  await group.stopAndRecover();
  await group.start();
  expect(await tokenOf('after')).toBeGreaterThan(lost);
  await until('its commit is accepted', async () => (await client.admin().lag('balances')) === 0);
}, 90_000);

test('after raft recover --keep-offsets, a consumer that kept running gets the message at an offset that it had read before', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('orders', { queues: 1 });
  const read: string[] = [];
  const consumer = client.consumer({
    group: 'billing',
    topic: 'orders',
    ordered: true,
    consumeFromWhere: 'first',
    // A lost commit would show the consumer that the log went back.
    commitIntervalMs: 60_000,
    handler: (message) => void read.push(`${message.text()}@${message.offset}`),
  });
  await consumer.start();
  await group.stopAndBackUp();
  await group.start();
  await client.producer().send({ topic: 'orders', body: 'lost' });
  await until('it is read', () => read.length > 0, 30_000);

  // So would a queue that ends before its position. It is filled at a port that the consumer does not know.
  const otherPort = await freeBasePort('127.0.0.1', 1);
  await group.stopAndRecover('--keep-offsets');
  const { endpoint } = await group.start(otherPort);
  await using other = new LedgerClient({ endpoints: endpoint, logger: false });
  for (const body of ['first', 'second']) await other.producer().send({ topic: 'orders', body });
  await group.stop();
  await group.start();
  await until('the queue is read to its end', () => read.includes('second@1'), 30_000);
  expect(read).toEqual(['lost@0', 'first@0', 'second@1']);
}, 90_000);

test('after raft recover, classic clients, commands and exports have shifted offsets, and accept the earlier ones', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('orders', { queues: 1 });
  const send = async (body: string) => (await client.producer().send({ topic: 'orders', body })).offset as number;
  const run = (line: string) => cli([...line.split(' '), '--endpoint', group.endpoint]);
  const classic = async (...request: Parameters<TestClient['ask']>) => {
    await using connection = new TestClient(group.port + 3);
    return await connection.ask(...request);
  };
  const queue = { consumerGroup: 'classic', topic: 'orders', queueId: 0 };
  const pull = (queueOffset: number) =>
    classic('pullMessage', { ...queue, queueOffset, maxMsgNums: 8, sysFlag: 4, subscription: '*' });
  for (const body of ['one', 'two']) await send(body);
  const [two] = decodeMessages((await pull(1)).body);
  await group.stopAndBackUp();
  await group.start();
  await send('lost');
  await group.stopAndRecover();
  await group.start();

  const idle = await pull(3);
  const shift = (await send('three')) - 2;
  expect(shift).toBeGreaterThan(0);
  expect(idle).toMatchObject({
    code: ResponseCode.PULL_RETRY_IMMEDIATELY,
    fields: { nextBeginOffset: `${shift + 2}` },
  });
  const [three] = decodeMessages((await pull(3)).body);
  expect([two?.body, three?.body]).toEqual(['two', 'three']);
  expect((await classic('queryConsumerOffset', queue)).fields['offset']).toBe(`${shift}`);
  await classic('updateConsumerOffset', { ...queue, commitOffset: 1 });
  for (const message of [two, three]) {
    const answer = await classic('consumerSendMsgBack', {
      group: 'classic',
      offset: message?.commitLogOffset ?? 0n,
      delayLevel: -1,
    });
    expect(answer.code, answer.remark).toBe(ResponseCode.SUCCESS);
  }

  expect((await run('message get --topic orders --queue 0 --offset 1')).stdout).toContain(`${shift + 1}`);
  expect((await run('message get --topic orders --queue 0 --offset 2')).stderr).toContain(
    'without the message at this offset',
  );
  expect((await run(`message get --topic orders --queue 0 --offset ${shift + 9}`)).stderr).toContain(
    `gets offset ${shift + 3}`,
  );
  await client.admin().resetOffsets('audit', 'orders', 'last');
  expect((await client.admin().resetOffsets('audit', 'orders', { offset: 1 })).queues).toMatchObject([
    { offset: shift + 1, repeats: 2 },
  ]);

  const letters = (await run('message export %DLQ%classic')).stdout;
  expect(
    letters
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line)),
  ).toMatchObject([
    { body: 'two', offset: shift, origin: { offset: shift + 1 } },
    { body: 'three', offset: shift + 1, origin: { offset: shift + 2 } },
  ]);
  await group.stop('SIGTERM');
  expect((await cli(['message', 'export', '%DLQ%classic', '--from', group.dataDir])).stdout).toBe(letters);
}, 90_000);

test('after raft recover, a reader that stopped within a batch repeats nothing', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('orders', { queues: 1 });
  const producer = client.producer();
  const bodies = numbered(10);
  await Promise.all(bodies.map((body) => producer.send({ topic: 'orders', body: body.padEnd(5_000) })));
  await group.stopAndBackUp();
  await group.stopAndRecover();
  await group.start();
  const { offset: end } = await producer.send({ topic: 'orders', body: 'new' });

  const messages = await drain(client, { topic: 'orders', brokerName: 'a', queueId: 0 }, 2);
  expect(end).toBeGreaterThan(bodies.length);
  expect(messages.map((message) => message.text().trimEnd())).toEqual([...bodies.slice(2), 'new']);
}, 90_000);

test('after raft recover, earlier places of dead letters stay valid, and an iteration goes on', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('orders', { queues: 1 });
  const dead = client.admin().deadLetters('billing');
  const addLetters = async (bodies: readonly string[]): Promise<void> => {
    const producer = client.producer();
    const sent = await Promise.all(bodies.map((body) => producer.send({ topic: 'orders', body })));
    const handler = () => Promise.reject(new Error('declined'));
    const options = {
      group: 'billing',
      topic: 'orders',
      ordered: true,
      maxReconsumeTimes: 0,
      onError: () => undefined,
    };
    await using consumer = client.consumer({ ...options, consumeFromWhere: 'first', handler });
    await consumer.start();
    await until(
      'they are dead',
      async () => (await dead.newest({ limit: 1 })).letters[0]?.msgId === sent.at(-1)?.msgId,
      60_000,
    );
  };
  const bodiesOf = (letters: readonly DeadLetter[]) => letters.map(({ message }) => message.text());
  const at = (offset: number) => ({ brokerName: 'a', offset });
  // One more than a pull has.
  const bodies = numbered(101);
  await addLetters(bodies);

  const iterated: DeadLetter[] = [];
  for await (const letter of dead) {
    if (iterated.push(letter) > 1) continue;
    await group.stopAndBackUp();
    await group.stopAndRecover();
    await group.start();
    await addLetters(['new']);
  }

  expect.soft(bodiesOf(iterated)).toEqual(bodies);
  expect.soft(bodiesOf((await dead.list({ from: at(100) })).letters)).toEqual(['m100', 'new']);
  expect.soft(bodiesOf((await dead.newest({ before: [at(2)] })).letters)).toEqual(['m1', 'm0']);
  expect(bodiesOf([await dead.get(at(1))])).toEqual(['m1']);
  await expect(dead.get(at(101))).rejects.toMatchObject({ code: 'MESSAGE_NOT_FOUND' });
}, 90_000);

test('after raft recover, an interrupted export names the cause, and does not end with a part of the messages', async () => {
  const group = await startGroup();
  await using client = new LedgerClient({ endpoints: group.endpoint, logger: false });
  await client.admin().createTopic('orders', { queues: 1 });
  await client.producer().send({ topic: 'orders', body: 'one' });
  const output = `${group.dataDir}.jsonl`;
  const run = () => cli(['message', 'export', 'orders', '--output', output, '--endpoint', group.endpoint]);
  // The first run fails after it has saved its plan.
  symlinkSync(join(group.dataDir, 'missing', 'file'), output);
  expect(await run()).toMatchObject({ exit: 1 });
  rmSync(output);
  await group.stopAndBackUp();
  await group.stopAndRecover();
  await group.start();
  await client.producer().send({ topic: 'orders', body: 'two' });

  expect(await run()).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('recovered, restored or promoted since the export began'),
  });
}, 90_000);
