import { expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { ReceiptNotes } from '../../../../src/client/results/receipt-notes.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';

test.each([
  ['DISK_FULL', 'resolves'],
  ['FEATURE_LEVEL', 'rejects'],
] as const)('progress that is refused with %s is reported, and the call %s', async (code, end) => {
  const errors: LedgerError[] = [];
  const core = { io: { clock: new FakeClock() } } as unknown as ClientCore;
  const notes = new ReceiptNotes(core, { group: 'g', topic: 'T', brokerName: 'a' }, {} as never, (error) =>
    errors.push(error),
  );
  const stored = notes.progressOf('7A', () => Promise.reject(new LedgerError(code))).set('1');
  expect(
    await stored.then(
      () => 'resolves',
      () => 'rejects',
    ),
  ).toBe(end);
  expect(errors).toMatchObject([{ code, message: expect.stringContaining('job 7A') }]);
});
