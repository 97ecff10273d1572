import { expect, test } from 'vitest';
import { shortLivedBytes } from '../../../src/base/slab.ts';

test('short-lived memory is zeroed, aligned and never handed out twice', () => {
  const all = Array.from({ length: 700 }, (_, sizeBytes) => {
    const bytes = shortLivedBytes(sizeBytes);
    expect(bytes).toEqual(new Uint8Array(sizeBytes));
    expect(bytes.byteOffset % 8).toBe(0);
    return bytes.fill(1 + (sizeBytes % 255));
  });
  for (const [sizeBytes, bytes] of all.entries())
    expect(bytes).toEqual(new Uint8Array(sizeBytes).fill(1 + (sizeBytes % 255)));
});

test("a slab is as large as one of Node's buffer pool", () => {
  expect(shortLivedBytes(100).buffer.byteLength).toBe(Buffer.poolSize);
});

test('small sizes share their memory, and a large one keeps no other memory alive', () => {
  expect(new Set(Array.from({ length: 50 }, () => shortLivedBytes(100).buffer)).size).toBeLessThanOrEqual(2);
  expect(shortLivedBytes(3000).buffer.byteLength).toBe(3000);
});
