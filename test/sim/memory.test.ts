import { describe, expect, test } from 'vitest';
import { newPage, PAGE_BYTES, withPooledPages } from './page-pool.ts';
import { wireCopy } from './wire-copy.ts';

const FULL = new Uint8Array(PAGE_BYTES).fill(7);

describe('pages of simulated files', () => {
  test('a run gets the pages of the run before it, without their contents', async () => {
    const first = await withPooledPages(async () => newPage(FULL, 0));
    const second = await withPooledPages(async () => newPage(Uint8Array.of(1), 5));
    expect(second).toBe(first);
    expect(second.reduce((sum, byte) => sum + byte)).toBe(1);
    expect(second[5]).toBe(1);
  });

  test('pages outside of runs, and those of a run that has not ended, are not used again', async () => {
    const pages = [newPage(FULL, 0)];
    await withPooledPages(async () => {
      pages.push(newPage(FULL, 0));
      await withPooledPages(async () => undefined);
      pages.push(newPage(FULL, 0));
    });
    pages.push(newPage(FULL, 0));
    expect(new Set(pages).size).toBe(4);
  });
});

test('copies for the network keep their bytes while more are made', () => {
  const originals = Array.from({ length: 200 }, (_, n) => new Uint8Array((n * n) % 9001).fill(n));
  const copies = originals.map((bytes) => wireCopy(bytes));
  for (const [n, copy] of copies.entries()) {
    expect(copy.buffer).not.toBe(originals[n]?.buffer);
    expect(Buffer.compare(copy, originals[n] as Uint8Array)).toBe(0);
  }
});
