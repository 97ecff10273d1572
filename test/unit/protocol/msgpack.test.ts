import { expect, test } from 'vitest';
import { copyPacked, pack, packInPlace, unpack } from '../../../src/protocol/msgpack.ts';

/** Around the sizes at which copying and decoding change their method. */
const LENGTHS = [0, 20, 125, 126, 127, 1_019, 1_020, 1_021, 20_000];

function between(bytes: Uint8Array, filler: number): Uint8Array {
  const all = new Uint8Array(bytes.length + 12).fill(filler);
  all.set(bytes, 4);
  return all;
}

test.for(LENGTHS)(
  'a text of %i characters is decoded from among other bytes, and outlasts the next value',
  (length) => {
    const value = ['a'.repeat(length)];
    const packed = pack(value);
    const decoded = unpack(between(packed, 0xc1), 4, 4 + packed.length);
    unpack(pack(['b'.repeat(length)]));
    expect(decoded).toEqual(value);
  },
);

test('a value does not reach into the bytes behind its range', () => {
  for (const value of [[1, 2], ['text'], [70_000], { a: 1 }]) {
    const packed = pack(value);
    expect(() => unpack(between(packed, 1), 4, 3 + packed.length)).toThrow('truncated');
    expect(() => unpack(between(packed, 1), 4, 5 + packed.length)).toThrow('bytes behind the value');
  }
});

test.for(LENGTHS)('a text of %i characters that is packed in place leaves earlier results intact', (length) => {
  const value = ['a'.repeat(length)];
  const earlier = pack(value);
  packInPlace(['b'.repeat(length)]);

  const copied = new Uint8Array(earlier.length + 12);
  copyPacked(packInPlace(value), copied, 4);
  expect(copied).toEqual(between(earlier, 0));
});
