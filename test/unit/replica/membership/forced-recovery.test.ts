import { expect, test } from 'vitest';
import { readRecoverNote, writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import { newDisk } from '../../../tools/support/log/support.ts';

test.each([
  ['a short reason', 'two machines burnt down'],
  ['a pasted report', 'the disk is gone\n'.repeat(1_000)],
  ['a reason of wide characters', '机房断电'.repeat(500)],
])('a recovery note with %s is read back whole', async (_, reason) => {
  const { disk } = newDisk();
  await disk.mkdir('/data');
  await writeRecoverNote(disk, '/data', { reason, keepsOffsets: true });

  expect(await readRecoverNote(disk, '/data')).toEqual({ reason, keepsOffsets: true });
});
