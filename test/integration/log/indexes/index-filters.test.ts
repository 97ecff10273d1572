import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { DiskError } from '../../../../src/io/disk.ts';
import { BloomFilter } from '../../../../src/log/indexes/bloom-filter.ts';
import { IndexFiles, keyIndexHash } from '../../../../src/log/indexes/index-files.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { hookedDisk, tempDisk } from '../../../tools/support/temp-disk.ts';

const FOREVER = Number.MAX_SAFE_INTEGER;
const ALWAYS = { fromTimeMs: 0, toTimeMs: FOREVER };
/** A filter of this many items is built in three reads. */
const ITEMS = 10_000;
const ABSENT = -1;
const hashOf = (key: number): number => keyIndexHash(1, key);

/** @param maxBytes of the filters; 0: there are none */
async function setup({ capacity = ITEMS, maxBytes = FOREVER, maxSteps = FOREVER } = {}) {
  const { disk, directory } = tempDisk();
  const seen = { reads: [] as string[], handles: 0, damage: [] as Error[], onRead: (_isOfBuild: boolean): void => {} };
  const index = await IndexFiles.open({
    disk: hookedDisk(disk, (operation, path, [into]) => {
      if (operation === 'open') seen.handles++;
      if (operation === 'file.close') seen.handles--;
      if (operation !== 'file.read') return;
      seen.reads.push(path);
      seen.onRead((into as Uint8Array).length > 16_384);
    }),
    directory,
    sizes: { slots: capacity / 4, capacity },
    maxSteps,
    onDamage: (cause) => seen.damage.push(cause),
    ...(maxBytes > 0 && {
      filters: { scheduler: countingScheduler({ defer: (work) => void setImmediate(work) }, 1), maxBytes },
    }),
  });
  onTestFinished(() => index.close());

  let end = 0;
  /** The key of each item is its position. */
  const fill = async (items: number): Promise<void> => {
    for (const last = end + items; end < last; end++) index.put(hashOf(end), end, 0);
    await index.flush(end);
  };
  const find = (key: number, max = 10) => index.find(hashOf(key), 0, FOREVER, max);
  const readsOf = async (work: () => Promise<unknown>): Promise<string[]> => {
    seen.reads = [];
    await work();
    return seen.reads;
  };
  const build = () => find(ABSENT).then(() => index.filtersBuilt());
  const paths = () =>
    readdirSync(directory)
      .sort()
      .map((name) => join(directory, name));
  return { index, seen, fill, find, readsOf, build, paths };
}

async function inPages(index: IndexFiles, key: number, before: number, max: number): Promise<number[]> {
  const found: number[] = [];
  for (let beforePosition: number | null = before; beforePosition !== null;) {
    const hits = await index.search(hashOf(key), { ...ALWAYS, beforePosition, max });
    found.push(...hits.positions);
    beforePosition = hits.restBefore;
  }
  return found;
}

test('searches find the same with filters and without, whatever happens to the files', async () => {
  const key = fc.oneof(fc.constant(0), fc.nat(30));
  const step = fc.record({
    entries: fc.array(fc.array(key, { minLength: 1, maxLength: 3 }), { maxLength: 40, size: 'max' }),
    action: fc.constantFrom('none', 'flush', 'build', 'truncate', 'trim'),
    back: fc.nat(30),
    max: fc.constantFrom(1, 3, FOREVER),
  });
  const options = fc.record({
    capacity: fc.constantFrom(8, 100),
    maxBytes: fc.constantFrom(40, 200, FOREVER),
    maxSteps: fc.constantFrom(4, FOREVER),
  });

  const property = fc.property(options, fc.array(step, { maxLength: 6 }), async (chosen, steps) => {
    for (const { index, seen } of [await setup(chosen), await setup({ ...chosen, maxBytes: 0 })]) {
      /** The keys of each entry. Entries have 10 bytes. */
      const log: number[][] = [];
      let start = 0;
      for (const { entries, action, back, max } of steps) {
        for (const keys of entries) {
          for (const each of keys) index.put(hashOf(each), 10 * log.length, 0);
          log.push(keys);
        }

        const at = Math.max(start, 10 * (log.length - back));
        if (action !== 'none') await index.flush(10 * log.length);
        if (action === 'build') await index.filtersBuilt();
        if (action === 'truncate') await index.truncateFrom(at).then(() => log.splice(at / 10));
        if (action === 'trim') start = await index.trimBefore(at).then(() => at);

        for (let each = 0; each <= 30; each++) {
          const before = (each + back) % 2 === 0 ? FOREVER : at + 1;
          const expected = log.flatMap((keys, i) =>
            keys.includes(each) && 10 * i >= start && 10 * i < before ? [10 * i] : [],
          );
          const found = await inPages(index, each, before, max);
          expect(found.filter((position) => position >= start)).toEqual(expected.reverse());
        }
      }
      await index.close();
      expect(seen.damage).toEqual([]);
    }
  });
  await fc.assert(property, { numRuns: 40 });
}, 120_000);

describe('filters', () => {
  test.each([1_000, 131_072, 1_048_576])('one of %i hashes lets less than 1 in 100 others pass', (count) => {
    const filter = new BloomFilter(BloomFilter.sizeBytesFor(count));
    for (let key = 0; key < count; key++) filter.add(hashOf(key));

    const others = Array.from({ length: 20_000 }, (_, i) => hashOf(count + i));
    expect(others.filter((hash) => filter.mayHave(hash)).length).toBeLessThan(200);
  });

  test('are built after the first search, one at a time; then only the file with the key is read', async () => {
    const { index, seen, fill, find, readsOf, build, paths } = await setup();
    expect(await readsOf(() => fill(4 * ITEMS).then(() => index.filtersBuilt()))).toEqual([]);

    const built: unknown[] = [];
    seen.onRead = (isOfBuild) => void (isOfBuild && built.push(seen.reads.at(-1)));
    await build();
    expect(built).toEqual(
      paths()
        .reverse()
        .flatMap((path) => [path, path, path]),
    );
    expect(await readsOf(() => find(ABSENT))).toEqual([]);
    expect(new Set(await readsOf(() => find(7)))).toEqual(new Set([paths()[0]]));
  });

  test('items that are added during the build and after it are found', async () => {
    const { index, seen, fill, find, build } = await setup();
    await fill(2_000);
    seen.onRead = (isOfBuild) => void (isOfBuild && index.put(hashOf(5_000), 5_000, 0));
    await build();
    index.put(hashOf(5_001), 5_001, 0);

    expect([await find(5_000), await find(5_001)]).toEqual([[5_000], [5_001]]);
  });

  test('beyond the limit the oldest files lose theirs, and are searched on disk', async () => {
    const { fill, find, readsOf, build, paths } = await setup({ maxBytes: 3 * BloomFilter.sizeBytesFor(ITEMS) });
    for (const files of [4, 2]) {
      await fill(files * ITEMS);
      await build();
      expect(new Set(await readsOf(() => find(ABSENT)))).toEqual(new Set(paths().slice(0, -3)));
    }
    expect(await find(ITEMS + 7)).toEqual([ITEMS + 7]);
  });

  test('a build that meets damage reports it once, and hides no item', async () => {
    const { seen, fill, find, build, paths } = await setup();
    await fill(ITEMS + 1);
    const path = paths()[0] as string;
    writeFileSync(path, readFileSync(path).fill(0, 72, 76));

    await build();
    await build();
    expect(seen.damage).toHaveLength(1);
    expect(await find(9_000)).toEqual([9_000]);
    await expect(find(0)).rejects.toThrow('INTERNAL');
  });

  test('after a failed read, the next search starts the build again', async () => {
    const { seen, fill, find, readsOf, build } = await setup();
    await fill(ITEMS + 1);
    seen.onRead = (isOfBuild) => {
      if (isOfBuild) throw new DiskError('EMFILE', 'read', 'index');
    };
    await build();
    seen.onRead = () => {};

    expect(await readsOf(build)).not.toEqual([]);
    expect(await readsOf(() => find(ABSENT))).toEqual([]);
    expect(seen.damage).toEqual([]);
  });

  test.each([
    ['a trim', (index: IndexFiles) => index.trimBefore(FOREVER)],
    ['a truncation', (index: IndexFiles) => index.truncateFrom(0)],
    ['closing', (index: IndexFiles) => index.close()],
  ])('%s ends a build, and is not taken for damage', async (_, end) => {
    const { index, seen, fill, find } = await setup({ capacity: 40 * ITEMS });
    await fill(40 * ITEMS + 1);
    await find(7);
    await end(index);

    seen.reads = [];
    await index.filtersBuilt();
    await index.close();
    expect(seen).toMatchObject({ reads: [], handles: 0, damage: [] });
  });
});

describe('reads of a search', () => {
  test('a chain of neighbours is read in blocks', async () => {
    const { index, find, readsOf } = await setup({ maxBytes: 0 });
    for (let position = 0; position < 1_000; position++) index.put(hashOf(1), position, 0);
    await index.flush(1_000);

    expect(await readsOf(async () => expect(await find(1, FOREVER)).toHaveLength(1_000))).toHaveLength(4);
  });

  test('10,000 keys that were stored together share their reads', async () => {
    const { fill, find, readsOf } = await setup({ maxBytes: 0 });
    await fill(ITEMS);

    expect(await readsOf(() => Promise.all(Array.from({ length: ITEMS }, (_, key) => find(key, 1))))).toHaveLength(40);
  });

  test('a search that continues after the last hit does not scan the file', async () => {
    const { index, fill, readsOf } = await setup({ capacity: 1_000_000, maxBytes: 0 });
    await fill(ITEMS);

    expect(await readsOf(() => inPages(index, 9_000, FOREVER, 1))).toHaveLength(1);
  });

  test('a search does not open a file again that a trim removes', async () => {
    const { index, seen, fill, find, readsOf } = await setup({ maxBytes: 0 });
    await fill(ITEMS + 1);
    seen.onRead = () => void index.trimBefore(FOREVER);

    expect(await readsOf(() => find(7))).toHaveLength(1);
    expect(seen).toMatchObject({ handles: 1, damage: [] });
  });

  test('a search that continues within an entry finds the keys that did not fit into its first file', async () => {
    const { index } = await setup({ capacity: 8 });
    for (let key = 0; key < 10; key++) index.put(hashOf(key), 100, 0);

    expect(await inPages(index, 9, 101, 1)).toEqual([100]);
  });
});
