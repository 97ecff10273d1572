import { expect, test } from 'vitest';
import { newDisk } from './log/support.ts';

test('a power failure does not bring older unsynced bytes back over a durable write', async () => {
  const { disk } = newDisk();
  const buffered = await disk.open('/data/file', { access: 'readwrite', create: true });
  const durable = await disk.open('/data/file', { access: 'readwrite', durable: true });
  await disk.syncDirectory('/data');
  await buffered.write(new Uint8Array(3 * 4096).fill(1), 0);
  await durable.write(new Uint8Array(4096).fill(2), 4096);
  disk.crash(() => true);
  expect([4095, 4096, 8191, 8192].map((at) => disk.peek('/data/file')[at])).toEqual([1, 2, 2, 1]);
});
