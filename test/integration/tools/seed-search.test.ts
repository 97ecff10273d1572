import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseSeeds, seedsOr } from '../../tools/seeds/chosen.ts';
import { ROOT } from '../../tools/seeds/scenarios.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

const OWN_PATH = 'test/integration/tools/seed-search.test.ts';

function seeds(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): { status: number | null; text: string } {
  const options = { cwd: ROOT, env: { ...process.env, ...env }, encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, ['test/tools/seeds/main.ts', ...args], options);
  return { status, text: stdout + stderr };
}

function listOf(text: string): string {
  const list = join(tempDisk().directory, 'failed.txt');
  writeFileSync(list, text);
  return list;
}

// The scenario that the next test searches.
test.each(seedsOr([]))('the probe passes unless it is told to fail, seed %i', () =>
  expect(process.env['PROBE_FAILS']).toBeUndefined(),
);

test('a fresh seed that fails is printed with its command, joins the list, and is replayed until it passes', () => {
  const list = listOf('');
  const found = seeds([OWN_PATH, '--runs', '1', '--list', list], { PROBE_FAILS: '1' });
  const [path, seed] = readFileSync(list, 'utf8').trim().split(' ');
  expect([found.status, path]).toEqual([1, OWN_PATH]);
  expect(found.text).toContain(`replay: TEST_SEEDS=${seed} npm test -- ${OWN_PATH}`);
  const replay = ['--replay', '--list', list];
  expect(seeds(replay, { PROBE_FAILS: '1' })).toMatchObject({
    status: 1,
    text: expect.stringContaining(`fail, seed ${seed}`),
  });
  expect(seeds(replay)).toMatchObject({ status: 0, text: expect.stringContaining('1 seeds, 0 failures') });
}, 300_000);

test('ranges of seeds', () => {
  expect(parseSeeds('7,10-12')).toEqual([7, 10, 11, 12]);
  for (const text of ['', '3-1', '1,', 'many']) expect(() => parseSeeds(text)).toThrow('TEST_SEEDS is a list');
});

test('a listed file that has no seeds is refused', () => {
  const { status, text } = seeds(['--replay', '--list', listOf('test/gone.test.ts 5\n')]);
  expect([status, text]).toEqual([2, expect.stringContaining('names test/gone.test.ts')]);
});
