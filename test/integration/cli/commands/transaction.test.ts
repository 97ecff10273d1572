import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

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
