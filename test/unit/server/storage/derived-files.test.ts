import { expect, test } from 'vitest';
import { DerivedStores } from '../../../../src/server/storage/derived-files.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

test('every id of a batch leads to it', async () => {
  const { disk, directory } = tempDisk();
  const stores = await DerivedStores.open(disk, directory, (what, cause) =>
    expect.unreachable(`${what}: ${cause.message}`),
  );
  const high = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  let low = 50;
  for (let i = 0; i < 20; i++) {
    const count = 1 + 13 * i;
    stores.putIds(high, low, count, 1000 * (i + 1), 7);
    for (let id = low; id < low + count; id += 7) expect(await stores.findId(high, id)).toContain(1000 * (i + 1));
    low += count;
  }
  expect(await stores.findId(Uint8Array.of(9, 2, 3, 4, 5, 6, 7, 8), 60)).toEqual([]);
  await stores.close();
});
