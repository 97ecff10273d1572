import { expect, test } from 'vitest';
import { spaceOf } from '../../../src/io/node/disk-space.ts';

const COUNTS = { blocks: 100, bfree: 30, bavail: 20 };

test('space is counted in fragments, not in the size of a transfer', () => {
  expect(spaceOf({ ...COUNTS, bsize: 2 ** 20, frsize: 4_096 })).toEqual({
    freeBytes: 20 * 4_096,
    totalBytes: 90 * 4_096,
  });
});

test('without a fragment size, blocks have the size of a transfer', () => {
  expect(spaceOf({ ...COUNTS, bsize: 512 })).toEqual({ freeBytes: 20 * 512, totalBytes: 90 * 512 });
});
