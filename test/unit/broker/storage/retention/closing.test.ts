import { expect, test, vi } from 'vitest';
import { EntryType } from '../../../../../src/replica/types.ts';
import { DAY, FilledLog } from '../../../../tools/support/broker/filled-log.ts';

test('a broker that closes while it relocates messages before a trim proposes nothing more', async () => {
  const log = new FilledLog();
  const { replica, broker } = log.broker;
  for (let idLow = 1; idLow <= 3; idLow++) log.send({ delayMs: 20 * DAY }, { idLow });
  const { propose } = replica;
  const { promise: closed, resolve } = Promise.withResolvers<void>();
  const afterClose = vi.fn(propose.bind(replica));
  replica.propose = (...entry) => {
    if (entry[0] === EntryType.relocated) {
      replica.propose = propose;
      queueMicrotask(() => {
        broker.close();
        replica.propose = afterClose;
        resolve();
      });
    }
    return propose.apply(replica, entry);
  };
  // Sends are refused after the close.
  await log.fill(8).catch(() => undefined);
  await closed;
  for (let turn = 0; turn < 10; turn++) await log.settle();
  expect(afterClose).not.toHaveBeenCalled();
});
