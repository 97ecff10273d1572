import { expect, test } from 'vitest';
import { LineSender } from '../../../../src/client/results/job-log.ts';
import { type NotePorts, NoteSender } from '../../../../src/client/results/note-sender.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

function senderWith(answer: () => Promise<readonly number[]>) {
  const clock = new ManualClock();
  const seen = { notes: 0, warnings: [] as string[] };
  const ports: NotePorts = {
    ask: (_kind, notes) => {
      seen.notes += notes.length;
      return answer();
    },
    expiredError: () => new LedgerError('RECEIPT_EXPIRED'),
  };
  const lines = new LineSender(clock, new NoteSender(clock, 'g', 'log', ports), (cause) => seen.warnings.push(cause));
  let jobs = 0;
  const add = (json = '[]'): void =>
    lines.add({ queueId: 0, checkpoint: 1, offset: 0, id: String(jobs++).padStart(32, '0'), json });
  return { clock, seen, add };
}

test.each([
  ['DISK_FULL', 'full'],
  ['BAD_REQUEST', 'upgrade'],
] as const)('after %s, lines pause, with one warning', async (code, word) => {
  const { clock, seen, add } = senderWith(() => Promise.reject(new LedgerError(code)));
  for (let second = 0; second < 50; second++) {
    add();
    await clock.run(1_000);
  }
  expect(seen).toEqual({ notes: 2, warnings: [expect.stringContaining(word)] });
});

test('the lines that wait for a leader are bounded, and further ones pass afterwards', async () => {
  const answer = Promise.withResolvers<readonly number[]>();
  const { clock, seen, add } = senderWith(() => answer.promise);
  for (let n = 0; n < 1_000; n++) add('x'.repeat(16 * 1024 - 256));
  answer.resolve([]);
  await clock.run(1_000);
  expect(seen).toEqual({ notes: 256, warnings: [expect.stringContaining('not yet stored')] });

  add();
  await clock.run(1_000);
  expect(seen.notes).toBe(257);
});
