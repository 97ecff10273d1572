import { expect, test, vi } from 'vitest';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { HttpClients } from '../../../../src/gateway/http-jobs/clients.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const NEVER_ANSWERED = { connect: () => new Promise(() => {}) } as unknown as LedgerClient;

test('a password for which there is no place is delayed and reported like a wrong one', async () => {
  const clock = new ManualClock();
  const [onUnchecked, refused] = [vi.fn(), vi.fn()];
  const clients = new HttpClients({ access: 'enforce', originKey: 'key', maxLogins: 1 }, clock, () => NEVER_ANSWERED, onUnchecked);
  for (const password of ['first', 'second']) {
    const headers = { authorization: `Basic ${btoa(`shop:${password}`)}` };
    const head = { method: 'POST', queue: 'mails', id: undefined, query: '', headers, address: '10.0.0.1:5', isEncrypted: true };
    clients.withQueue(head, 'mails', 'mails', async () => {}).catch(refused);
  }
  await clock.run(999);
  expect(refused).not.toHaveBeenCalled();
  await clock.run(1);
  expect(refused).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ code: 'TOO_MANY' }));
  expect(onUnchecked).toHaveBeenCalledExactlyOnceWith({ user: 'shop', address: '10.0.0.1', reason: expect.stringContaining('1 pairs') });
});
