import { expect, test } from 'vitest';
import { LiveWorkers } from './live-workers.ts';

test.each([
  ['log time has gained the rest of the reservation', 5_000, 0, 1_000, true],
  ['log time was behind, and has caught up', 5_000, -2_000, 0, true],
  ['log time has gained less than the rest', 5_000, 0, 999, false],
  ['log time was already ahead at the first delivery', 5_000, 9_000, 9_000, false],
  ['log time has fallen behind during a whole reservation', 6_000, 0, -1_000, true],
])('a job is taken from a worker that is cut off: %s', (_, cutOffMs, skewBeforeMs, skewMs, isExcused) => {
  const workers = new LiveWorkers(6_000);
  workers.started('a', 0);
  workers.began({ worker: 'a', job: 'j', token: 1, skewMs: skewBeforeMs }, 0);
  expect(workers.began({ worker: 'b', job: 'j', token: 2, skewMs }, cutOffMs) === null).toBe(isExcused);
});
