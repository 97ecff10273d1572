import { expect, test } from 'vitest';
import { BLOCK_BYTES } from '../../src/log/layout.ts';
import { entryGroup } from '../tools/support/entry-group.ts';
import { areGroups, isSuperseded } from './rot.ts';

/** A group of one block for each term. The checksum of an empty body is 0. */
const log = (...terms: number[]): Buffer =>
  Buffer.concat(
    terms.map((term, index) => {
      const position = (index + 1) * BLOCK_BYTES;
      return entryGroup({
        index: index + 1,
        term,
        position,
        type: 1,
        body: new Uint8Array(4),
        bodyChecksum: 0,
        previousChecksum: 0,
      }).bytes;
    }),
  );
const flipped = (bytes: Buffer, at: number): Buffer => bytes.fill((bytes[at] as number) ^ 1, at, at + 1);

test('blocks that were never written are no groups to damage', () => {
  expect(areGroups(log(1, 1))).toBe(true);
  expect(areGroups(log(1, 1).fill(0, BLOCK_BYTES))).toBe(false);
});

test('lost entries that a leader has replaced need no repair', () => {
  expect(isSuperseded(log(1, 1, 1), log(1, 2, 2))).toBe(true);
  expect(isSuperseded(log(1, 1, 1), log(1, 2, 2).fill(0, 2 * BLOCK_BYTES))).toBe(true);
});

test('a replacement that is longer than the damaged part is judged by its header', () => {
  expect(isSuperseded(log(1).subarray(0, 512), log(2).subarray(0, 512))).toBe(true);
  expect(isSuperseded(log(1).subarray(0, 512), flipped(log(2), 20).subarray(0, 512))).toBe(false);
});

test.each([
  ['a flipped bit', flipped(log(1, 1, 1), BLOCK_BYTES + 200)],
  ['an end that is still lost', log(1, 1, 1).fill(0, BLOCK_BYTES)],
  ['damage before the replaced entries', flipped(log(1, 2, 2), 200)],
  ['damage in the first replaced group', flipped(log(1, 2, 2), BLOCK_BYTES + 200)],
  ['a group of another term in the wrong place', log(1, 1, 2).copyWithin(BLOCK_BYTES, 2 * BLOCK_BYTES)],
])('%s still needs repair', (_what, now) => {
  expect(isSuperseded(log(1, 1, 1), now)).toBe(false);
});
