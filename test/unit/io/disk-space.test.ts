import { expect, test } from 'vitest';
import { spaceOf } from '../../../src/io/node/disk-space.ts';

const STATS = { blocks: 100, bfree: 30, bavail: 20, bsize: 2 ** 20, frsize: 4_096 };

test('space is counted in fragments, not in the size of a transfer', () => {
  expect(spaceOf(STATS)).toEqual({
    freeBytes: 20 * 4_096,
    totalBytes: 90 * 4_096,
  });
});
