import { expect, test } from 'vitest';
import { fileSystemOf } from '../../../../src/cli/bench/machine.ts';
import { type Sample, takeSample, usageBetween } from '../../../../src/cli/bench/usage.ts';

const REPLICAS = [process.pid + 1, process.pid + 2];

/** A sample of a machine with two cores whose counters have grown evenly for this many seconds. */
function sampleAfter(seconds: number): Sample {
  const stat = (ticks: number): string =>
    `1 (a) b) S 1 1 1 0 -1 0 0 0 0 0 ${(ticks - 1) * seconds} ${seconds} 7 7 20 0`;
  const files: Record<string, string> = {
    stat: `cpu  ${[80, 0, 40, 20, 40, 0, 5, 15, 5, 0].map((ticks) => ticks * seconds).join(' ')}\ncpu0 1 1 1 1 1 1 1 1 0 0\n`,
    [`${process.pid}/stat`]: stat(20),
    [`${process.pid}/task/${process.pid}/stat`]: stat(15),
  };
  for (const [at, pid] of REPLICAS.entries()) {
    files[`${pid}/stat`] = stat(50);
    files[`${pid}/task/${pid}/stat`] = stat(30 + 10 * at);
    files[`${pid}/io`] = `wchar: 5\ncancelled_write_bytes: 9\nwrite_bytes: ${1000 * (at + 1) * seconds}\n`;
  }
  return { ...takeSample(REPLICAS, (path) => files[path] ?? null), atMs: seconds * 1000 };
}

test('usage is the growth of the counters in /proc', () => {
  expect(usageBetween(sampleAfter(3), sampleAfter(5))).toEqual({
    cpu: 0.7,
    cpu_others: 0.1,
    cpu_stolen: 0.075,
    io_wait: 0.2,
    busiest_loop: { of: 'replica', cpu: 0.4 },
    written_bytes: 3000,
  });
});

test('without /proc only the use of the cores is known', () => {
  const before = takeSample(REPLICAS, () => null);
  const after = { ...before, atMs: before.atMs + 1000, busyMs: before.busyMs + 500, totalMs: before.totalMs + 2000 };
  expect(usageBetween(before, after)).toEqual({
    cpu: 0.25,
    cpu_others: null,
    cpu_stolen: null,
    io_wait: null,
    busiest_loop: null,
    written_bytes: null,
  });
  expect(usageBetween(before, before).cpu).toBeNull();
});

test('the file system of a directory is that of the innermost, latest mount', () => {
  const mounts = ['a /tmp xfs rw', 'b / ext4 rw', 'c /tmp tmpfs rw', 'd /my\\040disk btrfs rw', ''].join('\n');
  const found = ['/tmp', '/tmp/a', '/tmpa', '/my disk/a'].map((path) => fileSystemOf(path, mounts));
  expect(found).toEqual(['tmpfs', 'tmpfs', 'ext4', 'btrfs']);
  expect(fileSystemOf('/tmp', '')).toBeNull();
});
