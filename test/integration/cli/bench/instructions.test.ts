import { execFile } from 'node:child_process';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { readCallgrind } from '../../../../bench/instructions/callgrind.ts';
import { billOf } from '../../../../bench/instructions/stacks.ts';

const PERF_MAP = `
1000 80 JS:+add /bundles/clients.cjs:2:5
2000 80 JS:+write file:///bundles/simulator.mjs:9:3
`;
/** add() calls memcpy() and the simulator's write(), which calls memcpy() too. */
const CALLGRIND = `
fn=(1) 0x0000000000001000
0 40
cfn=(2) memcpy
cfn=(3) (2)'(1)
calls=2 0
0 10
fn=(3)
7 4
+1 6
fn=(4) 0x0000000000002010
fn=(5) (2)'(4)'(1)
7 30
`;

test('a party pays for the native code that it calls, but not for the simulator', () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-'));
  const output = join(directory.path, 'callgrind.out');
  const perfMap = join(directory.path, 'perf.map');
  writeFileSync(output, CALLGRIND);
  writeFileSync(perfMap, PERF_MAP);

  const { byPayer, byFunction } = billOf(readCallgrind(output, perfMap, 2), (_party, line) => `queue.ts:${line}`);
  expect(byPayer).toEqual({ clients: 25, simulator: 15 });
  expect([...byFunction]).toEqual([['clients    add  queue.ts:2', 25]]);
});

test('the meter runs the load, and counts for each party', { timeout: 180_000 }, async () => {
  const meter = join(import.meta.dirname, '../../../../bench/instructions.ts');
  const { stdout } = await promisify(execFile)(process.execPath, [meter, '--quick', '--warm-up=50', '--jobs=100']);

  expect(stdout).toMatch(/^\| allocated bytes( \| [1-9][\d,]+){5} \|$/m);
  // A client writes about once for each job, and only replicas have disks.
  expect(stdout).toMatch(/^\| socket writes \| [\d.]+ \| (0\.9|1\.\d)\d \|/m);
  expect(stdout).toMatch(/^\| disk calls \| [\d.]+ \| 0\.00 \| 0\.00 \| (?!0\.00)/m);
  expect(stdout).toMatch(/^ +[\d,]+ {2}leader .*\.ts:\d+$/m);
});
