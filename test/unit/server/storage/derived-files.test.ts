import { describe, expect, test } from 'vitest';
import { LevelOf } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { JOURNAL_PAYLOAD_BYTES } from '../../../../src/broker/jobs/events/state/journal.ts';
import type { Segments } from '../../../../src/broker/storage/retention/state/segments.ts';
import { IndexFiles } from '../../../../src/log/indexes/index-files.ts';
import { DerivedStores } from '../../../../src/server/storage/derived-files.ts';
import { JournalStart } from '../../../../src/server/storage/journal-start.ts';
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

describe('the journal', () => {
  const SEGMENT_BYTES = 65_536;
  const END = 2 * SEGMENT_BYTES;

  /** Stores whose journal has three files, and reaches to END. */
  async function filled() {
    const { disk, directory } = tempDisk();
    const open = async (): Promise<DerivedStores> => {
      const stores = await DerivedStores.open(disk, directory, (what) => expect.unreachable(what), {
        slots: 4,
        capacity: 2,
      });
      const state = { featureLevel: LevelOf.jobHistory, segments: {} as Segments };
      stores.journalStart = new JournalStart({ state, segmentBytes: SEGMENT_BYTES, maxReplayBytes: 0 });
      return stores;
    };

    const stores = await open();
    for (let i = 1; i <= 6; i++) stores.putEvent(i, 10_000 * i, i, new Uint8Array(JOURNAL_PAYLOAD_BYTES));
    await stores.flush(END);
    await stores.close();

    const coversAfterStart = async (): Promise<boolean> => {
      const again = await open();
      await again.dropOutdatedJournal();
      await again.truncateFrom(END);
      return again.close().then(() => again.covers(0, END));
    };
    return { disk, directory, coversAfterStart };
  }

  test('stays through a start', async () => {
    expect(await (await filled()).coversAfterStart()).toBe(true);
  });

  test('is rebuilt if it has lost its first file', async () => {
    const { disk, directory, coversAfterStart } = await filled();
    await disk.remove(`${directory}/journal/${'0'.repeat(20)}`);
    expect(await coversAfterStart()).toBe(false);
  });

  test('is rebuilt if a release without it has run, even before that has taken a snapshot', async () => {
    const { disk, directory, coversAfterStart } = await filled();
    const keys = await IndexFiles.open({ disk, directory: `${directory}/keyindex`, onDamage: () => {} });
    await keys.flush(END + 1);
    await keys.close();
    expect(await coversAfterStart()).toBe(false);
  });
});
