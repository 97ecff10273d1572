import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test } from 'vitest';
import { SqliteOutcomes } from '../../../../src/index.ts';
import { linesIn, SecureBroker } from '../../reader/secure-broker.ts';

test('rollback --group ends the open transactions of one producer group', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  await broker.cli('topic', 'create', 'orders');
  const begin = (group: string, count: number): Promise<unknown> => {
    const producer = broker.client.transactionProducer({ group, checkLocalTransaction: () => 'unknown' });
    return Promise.all(Array.from({ length: count }, () => producer.begin({ topic: 'orders', body: '' })));
  };
  await Promise.all([begin('retired', 100), begin('live', 1)]);
  const rollback = (...args: string[]) => broker.cli('transaction', 'rollback', ...args);
  for (const args of [[], ['--group', ''], ['id', '--group', 'retired']])
    expect(await rollback(...args)).toMatchObject({ exit: 2 });
  expect((await rollback('--group', 'retired')).stdout.match(/orders/g)).toHaveLength(100);
  expect(await broker.client.admin().pendingTransactions()).toMatchObject([{ producerGroup: 'live' }]);
  expect(await rollback('--group', 'retired')).toMatchObject({
    exit: 0,
    stderr: expect.stringContaining('no open transaction'),
  });
});

test('a held message is listed, salvaged and replayed, stops a growth, and follows the decision by hand', async () => {
  const broker = await SecureBroker.start((directory) => {
    mkdirSync(join(directory, 'archive'));
    return { archiveUrl: join(directory, 'archive'), archiveKeyFile: 'none' };
  });
  onTestFinished(() => broker.stop());
  for (const topic of ['orders', 'copy']) await broker.cli('topic', 'create', topic);
  const bodiesIn = async (topic: string) => (await broker.exported(topic)).map(({ body }) => body);

  const database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database);
  const producer = broker.client.databaseProducer({ group: 'shop', store });
  const message = (body: string) => ({ topic: 'orders', orderingKey: 'ann', body });
  const resumed = Promise.withResolvers<void>();
  const slow = producer.sendInOwnTransaction(async (prepare) => {
    database.exec(await prepare(message('paid'), { checkImmunityTimeInSeconds: 600 }));
    await Promise.all([producer.sendInTransaction(message('shipped'), () => undefined), resumed.promise]);
  });
  const list = async () => (await broker.cli('transaction', 'list')).stdout;
  await expect.poll(list).toContain('undecided, holds up 1');
  const id = `${(await broker.client.admin().pendingTransactions())[0]?.transactionId}`;
  expect(await list()).toContain(`committed, behind ${id}`);

  await broker.cli('archive', 'sync');
  const salvaged = await broker.cli('log', 'salvage', broker.path('archive'), '--topic', 'orders');
  expect(linesIn(salvaged.stdout)).toMatchObject([{ body: 'shipped', offset: null }]);
  expect(salvaged.stderr).toContain('1 half message is left out');
  const from = ['--from', broker.path('archive'), '--progress-file', broker.path('progress')];
  await broker.cli('archive', 'replay', 'orders', ...from, '--into', 'copy', '--waiting');
  expect(await bodiesIn('copy')).toEqual(['shipped']);

  const grown = await broker.cli('topic', 'update', 'orders', '--queues', '16');
  expect(grown).toMatchObject({ exit: 1, stderr: expect.stringContaining(id) });

  await broker.cli('transaction', 'commit', id);
  await expect.poll(() => bodiesIn('orders')).toEqual(['paid', 'shipped']);
  resumed.resolve();
  await slow;
});
