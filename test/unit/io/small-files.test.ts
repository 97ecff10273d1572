import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SmallFileReader } from '../../../src/io/node/small-files.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

/** A reader for which each read takes `time.eachMs`, and a directory with 5 bytes in two files. */
function setUp(eachMs = 0, readsPerTurn?: number) {
  const { directory } = tempDisk();
  writeFileSync(join(directory, 'b'), 'two');
  writeFileSync(join(directory, 'a'), 'on');
  const time = { nowMs: 0, eachMs };
  const monotonicMs = (): number => {
    time.nowMs += time.eachMs;
    return time.nowMs;
  };
  const reader = new SmallFileReader({ monotonicMs }, countingScheduler({ defer: setImmediate }, readsPerTurn));
  const readOften = async (times: number): Promise<number> =>
    (await Promise.all(Array.from({ length: times }, () => reader.read(directory, 5)))).filter(
      (files) => files !== null,
    ).length;
  return { directory, reader, time, readOften };
}

test('returns the files by name, or nothing if they are too large or one cannot be read', async () => {
  const { directory, reader } = setUp();
  expect([...((await reader.read(directory, 5)) ?? [])].map(String)).toEqual(['a,on', 'b,two']);
  expect(await reader.read(directory, 4)).toBeNull();
  expect(await reader.read(join(directory, 'missing'), 5)).toBeNull();
  mkdirSync(join(directory, 'c'));
  expect(await reader.read(directory, 1_000_000)).toBeNull();
});

test('gives the event loop a turn when the budget is used up, however many callers wait', async () => {
  const { time, readOften } = setUp(0.25, 16);
  const reading = readOften(100);
  await new Promise((resolve) => setImmediate(resolve));
  // A read looks at the clock twice.
  expect(time.nowMs / 0.5).toBeLessThan(20);
  expect(await reading).toBe(100);
});

test('leaves most directories to the thread pool while the disk is slow, and notices when it is quick again', async () => {
  const { time, readOften } = setUp(1);
  expect(await readOften(516)).toBe(4);
  time.eachMs = 0;
  expect(await readOften(100)).toBe(100);
});
