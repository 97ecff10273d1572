import { linkSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { assert, expect, onTestFinished, test } from 'vitest';
import { NodeDisk } from '../../../../src/io/node/disk.ts';
import { freeSpace, STEP_BYTES, unlink } from '../../../../src/log/segments/large-files.ts';

const SIZE_BYTES = 3 * STEP_BYTES;

test.each([
  ['is shortened in steps', false, 2],
  ['stays whole under a hard link', true, 0],
])('a large file that is deleted %s', async (_, isLinked, expectedSteps) => {
  const dir = mkdtempSync(`${tmpdir()}/ledgermq-large-`);
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/segment`, Buffer.alloc(SIZE_BYTES, 1));
  if (isLinked) linkSync(`${dir}/segment`, `${dir}/copy`);
  let steps = 0;
  const file = await unlink(new NodeDisk(), `${dir}/segment`, SIZE_BYTES);
  assert(file !== null);
  await freeSpace(file, async () => {
    steps++;
    return true;
  });
  expect(steps).toBe(expectedSteps);
  expect(readdirSync(dir).map((name) => statSync(`${dir}/${name}`).size)).toEqual(isLinked ? [SIZE_BYTES] : []);
});
