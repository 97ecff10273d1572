import { describe, expect, test } from 'vitest';
import { newPage, PAGE_BYTES, withPooledPages } from './page-pool.ts';
import { Prng } from './prng.ts';
import { SparseBytes } from './sparse-bytes.ts';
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

test('two images that share pages behave like two separate arrays', () => {
  const prng = new Prng(1);
  const images = SparseBytes.twins();
  const models = [Buffer.alloc(0), Buffer.alloc(0)];
  const modelOf = (side: number): Buffer => models[side] as Buffer;
  const resize = (side: number, sizeBytes: number): void => {
    models[side] = Buffer.concat([modelOf(side)], sizeBytes);
  };
  for (let step = 0; step < 1000; step++) {
    const side = prng.between(0, 1);
    const image = images[side] as SparseBytes;
    const position = prng.between(0, 3 * PAGE_BYTES);
    const bytes = new Uint8Array(prng.between(1, 2 * PAGE_BYTES)).fill(prng.chance(0.2) ? 0 : step);
    const action = prng.pick(['write', 'writeBoth', 'truncate', 'revert'] as const);
    if (action === 'revert') {
      image.revert();
      models[side] = Buffer.from(modelOf(1 - side));
    } else if (action === 'truncate') {
      image.truncate(position);
      resize(side, position);
    } else {
      image[action](bytes, position);
      for (const written of action === 'write' ? [side] : [0, 1]) {
        resize(written, Math.max(modelOf(written).length, position + bytes.length));
        modelOf(written).set(bytes, position);
      }
    }
    for (const [at, each] of images.entries())
      expect(modelOf(at).equals(each.toBytes()), `${action} in step ${step}`).toBe(true);
  }
});

test('copies for the network keep their bytes while more are made', () => {
  const originals = Array.from({ length: 200 }, (_, n) => new Uint8Array((n * n) % 9001).fill(n));
  const copies = originals.map((bytes) => wireCopy(bytes));
  for (const [n, copy] of copies.entries()) {
    expect(copy.buffer).not.toBe(originals[n]?.buffer);
    expect(Buffer.compare(copy, originals[n] as Uint8Array)).toBe(0);
  }
});
