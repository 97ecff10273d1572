import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TransactionChecker } from '../../../../src/client/transactions/transaction-checker.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { mostRacesOfOnePromise } from '../../../tools/support/races.ts';

test('a check that has ended leaves nothing in memory', async () => {
  const core = {
    askLeader: () => Promise.reject(new LedgerError('TRANSACTION_NOT_FOUND')),
    within: (work: Promise<unknown>) => work,
  };
  const options = { group: 'g', check() {}, concurrency: 1, timeoutMs: 1_000, endTimeoutMs: 1_000, onError() {} };
  const checker = new TransactionChecker(core as never, options);

  const races = await mostRacesOfOnePromise(async () => {
    for (let transaction = 0; transaction < 20; transaction++)
      checker.pushed('a', { transaction, messageId: '0'.repeat(32), check: 1 } as never);
    await setImmediate();
  });
  expect(races).toBeLessThan(5);
  await checker.close();
});
