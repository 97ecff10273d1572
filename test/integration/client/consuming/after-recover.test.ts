import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freeBasePort } from '../../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../../src/cli/local/local-replica.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { cli } from '../../../unit/cli/run.ts';
import { until } from '../../e2e/test-cluster.ts';

/** A running broker group of one replica. Its backup is a copy of the data directory. */
async function startGroup() {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-recover-'));
  const [dataDir, backup] = [join(dir, 'data'), join(dir, 'backup')];
  const replicas: LocalReplica[] = [];
  const stop = () => Promise.all(replicas.splice(0).map((replica) => replica.end('SIGKILL', 0)));
  onTestFinished(async () => {
    await stop();
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  });
  const usualPort = await freeBasePort('127.0.0.1', 1);
  const start = async (port = usualPort) => {
    const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB'];
    const replica = new LocalReplica({ brokerName: 'a', replicaId: 1, host: '127.0.0.1', port, dataDir, args, env: {} });
    replicas.push(replica);
    replica.spawn(() => undefined);
    await until('the replica is ready', () => replica.isReady(), 30_000);
    return replica;
  };
  const stopAndBackUp = async () => {
    await stop();
    cpSync(dataDir, backup, { recursive: true });
  };
  const stopAndRecover = async () => {
    await stop();
    rmSync(dataDir, { recursive: true });
    cpSync(backup, dataDir, { recursive: true });
    expect(await cli(['raft', 'recover', '--data-dir', dataDir, '--reason', 'restored from backup'])).toMatchObject({ exit: 0 });
  };
  const { endpoint } = await start();
  return { endpoint, start, stop, stopAndBackUp, stopAndRecover };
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
  const replica = await group.start();
  // Each reset gives the owner a new token.
  for (let i = 0; i < 30; i++) await client.admin().resetOffset('balances', { topic: 'payments', brokerName: 'a', queueId: 0 }, 0);
  // In a group that was never recovered, no token is above the last index.
  const lost = Number((await replica.status())?.['lastIndex']);

  await group.stopAndRecover();
  await group.start();
  expect(await tokenOf('after')).toBeGreaterThan(lost);
  await until('its commit is accepted', async () => (await client.admin().lag('balances')) === 0);
}, 90_000);

test('after raft recover, a consumer that kept running gets the message at an offset that it had read before', async () => {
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
  await group.stopAndRecover();
  const { endpoint } = await group.start(otherPort);
  await using other = new LedgerClient({ endpoints: endpoint, logger: false });
  for (const body of ['first', 'second']) await other.producer().send({ topic: 'orders', body });
  await group.stop();
  await group.start();
  await until('the queue is read to its end', () => read.includes('second@1'), 30_000);
  expect(read).toEqual(['lost@0', 'first@0', 'second@1']);
}, 90_000);
