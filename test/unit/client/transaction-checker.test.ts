import { expect, test } from 'vitest';
import { TransactionChecker } from '../../../src/client/transactions/transaction-checker.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { countSurvivors } from '../../tools/support/garbage.ts';

test('a check that has ended leaves nothing in memory', async () => {
  const waits: WeakRef<object>[] = [];
  const core = {
    askLeader: () => Promise.reject(new LedgerError('TRANSACTION_NOT_FOUND')),
    within(work: Promise<unknown>) {
      waits.push(new WeakRef(work));
      return work;
    },
  };
  const options = { group: 'g', check() {}, concurrency: 1, timeoutMs: 1_000, endTimeoutMs: 1_000, onError() {} };
  const checker = new TransactionChecker(core as never, options);

  for (let transaction = 0; transaction < 100; transaction++)
    checker.pushed('a', { transaction, messageId: '0'.repeat(32), check: 1 } as never);
  expect(await countSurvivors(waits)).toBeLessThan(10);
  expect(waits).toHaveLength(100);
  await checker.close();
});
