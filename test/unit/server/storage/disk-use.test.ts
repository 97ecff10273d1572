import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { DiskUse } from '../../../../src/server/storage/disk-use.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';

test('a report names no end of the log before that is recovered, or the leader would take the whole log for growth', async () => {
  const disk = { freeBytes: 400, totalBytes: 1_000 };
  const measured = Promise.resolve(disk);
  let log: { endPosition: number; noteFreeSpace(): void } | undefined;
  const use = new DiskUse(
    new FakeClock(),
    { space: () => measured },
    '/data',
    () => log,
    () => false,
  );
  use.refresh();
  await setImmediate();
  expect(use.report()).toStrictEqual({ disk });
  log = { endPosition: 600, noteFreeSpace: () => {} };
  use.refresh();
  await setImmediate();
  expect(use.report()).toStrictEqual({ disk, diskPosition: 600 });
});
