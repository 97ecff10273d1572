import { expect, test } from 'vitest';
import { appendDurable, DIRECTORY, entriesOf, FIRST_SEGMENT, newDisk, openLog } from '../support.ts';

const MIB = 1024 * 1024;

/** A log whose first segment is sealed. `steps` gets what then happens to that file, and when. */
async function sealed() {
  const segmentBytes = 4 * MIB;
  const world = newDisk();
  const opened = await openLog(world, { segmentBytes });
  for (let n = 0; opened.log.endPosition <= segmentBytes + 8192; n++) await appendDurable(opened, n, 100);
  const steps: { operation: string; atMs: number }[] = [];
  world.disk.fault = ({ operation, path }) => {
    const isOfFile = path === FIRST_SEGMENT && (operation === 'remove' || operation === 'truncate');
    if (isOfFile || (steps.length > 0 && path === DIRECTORY && operation === 'syncDirectory'))
      steps.push({ operation, atMs: world.clock.monotonicMs() });
    return null;
  };
  return { world, log: opened.log, steps };
}

test('the raw file of a compressed segment is freed in steps with pauses, after its name is gone for good', async () => {
  const { world, log, steps } = await sealed();
  const entries = await entriesOf(log);
  log.compressBefore(log.lastIndex);
  await new Promise<void>((resolve) => void world.clock.setTimer(5_000, resolve));
  expect(steps.map(({ operation }) => operation)).toEqual(['remove', 'syncDirectory', 'truncate', 'truncate', 'truncate']);
  expect(steps.slice(2).every(({ atMs }, i) => atMs - (steps[i + 1]?.atMs ?? atMs) >= 10)).toBe(true);
  expect(await entriesOf(log)).toEqual(entries);
});

test('a stop does not wait for the remaining steps', async () => {
  const { world, log, steps } = await sealed();
  log.compressBefore(log.lastIndex);
  while (steps.length < 3) await new Promise<void>((resolve) => void world.clock.setTimer(5, resolve));
  await log.compressor.stop();
  expect(steps.length).toBeLessThan(5);
});

test('a repair that waits for the compressor gets the space of the raw file without pauses', async () => {
  const { world, log, steps } = await sealed();
  log.compressBefore(log.lastIndex);
  await log.compressor.settled();
  expect(steps).toHaveLength(5);
  expect(world.clock.monotonicMs() - (steps[0]?.atMs ?? 0)).toBeLessThan(150);
});
