import { expect, test } from 'vitest';
import { checkVolume, ReserveWatch } from '../../../../src/server/storage/reserve-watch.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

test('each fall below the reserve is logged once, with the size of the reserve', async () => {
  const clock = new ManualClock();
  const events: unknown[] = [];
  let isBelow = true;
  const watch = new ReserveWatch(
    '/data',
    () => 1_000,
    clock,
    () => isBelow,
    (_name, fields) => events.push(fields),
  );
  await clock.run(60_000);
  expect(events).toEqual([expect.objectContaining({ directory: '/data', reserveBytes: 2_000 })]);
  isBelow = false;
  await clock.run(60_000);
  expect(events).toHaveLength(1);
  isBelow = true;
  await clock.run(60_000);
  expect(events).toHaveLength(2);
  watch.close();
  expect(clock.armedCount).toBe(0);
});

test('a volume of less than five segments is reported', async () => {
  const reported: unknown[] = [];
  for (const totalBytes of [4_999, 5_000]) {
    const disk = { space: async () => ({ totalBytes, freeBytes: totalBytes }) };
    await checkVolume({ dataDir: '/data', segmentBytes: 1_000 }, disk, (_name, fields) => reported.push(fields));
  }
  expect(reported).toMatchObject([{ totalBytes: 4_999, neededBytes: 5_000 }]);
});
