import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { crc32 } from '../../../src/base/crc.ts';
import { shortCrc32 } from '../../../src/base/short-crc.ts';
import { tagHash } from '../../../src/protocol/tag-hash.ts';

test("Java's String.hashCode, unsigned", () => {
  // Values of java.lang.String.hashCode(), widely documented.
  expect(tagHash('')).toBe(0);
  expect(tagHash('a')).toBe(97);
  expect(tagHash('hello')).toBe(99_162_322);
  expect(tagHash('Aa')).toBe(tagHash('BB'));
  expect(tagHash('polygenelubricants') | 0).toBe(-2_147_483_648);
  // Two UTF-16 units: 31 · 0xd83d + 0xde00.
  expect(tagHash('😀')).toBe(31 * 0xd83d + 0xde00);
});

test('the short CRC-32 equals the native one', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), fc.nat(100), (bytes, cut) => {
      const from = Math.min(cut, bytes.length);
      expect(shortCrc32(bytes, from, bytes.length)).toBe(crc32(bytes.subarray(from)));
    }),
  );
});

test('the short CRC-32 equals the native one for every length and start around its steps of eight bytes, and with a seed', () => {
  const bytes = Uint8Array.from({ length: 70 }, (_, i) => 151 * i + 200);
  for (let from = 0; from < 9; from++)
    for (let to = from; to <= bytes.length; to++)
      expect(shortCrc32(bytes, from, to, 0x9e37_79b9)).toBe(crc32(bytes.subarray(from, to), 0x9e37_79b9));
});
