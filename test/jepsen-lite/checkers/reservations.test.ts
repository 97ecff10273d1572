import { expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { feed } from './operation.ts';
import { INVISIBLE_MS, ReservationsChecker } from './reservations.ts';

type Step = readonly [atMs: number, f: string, value: object];

const AGAIN_MS = 13_000 + INVISIBLE_MS;
const FIRST = { worker: 'a', job: 'j', token: 5 };
const again = (token: number): Step => [AGAIN_MS, 'run-begin', { worker: 'b', job: 'j', token }];

/** Worker a begins a job after 10 s, and is cut off for a time from 11 s on. */
function anomalies(cutOffMs: number, later: readonly Step[]): number {
  const times = Array.from({ length: AGAIN_MS / 200 }, (_, i) => i * 200).filter(
    (ms) => ms < 11_000 || ms >= 11_000 + cutOffMs,
  );
  const probes = times.map((ms): Step => [ms, 'worker-probe', { worker: 'a' }]);
  const steps: Step[] = [[0, 'worker-start', { worker: 'a' }], ...probes, [10_000, 'run-begin', FIRST], ...later];
  const lines: HistoryLine[] = [];
  for (const [atMs, f, value] of steps.sort(([a], [b]) => a - b))
    for (const type of ['invoke', 'ok'] as const)
      lines.push({ index: lines.length, time: atMs * 1e6, process: 0, type, f, value });
  const checker = new ReservationsChecker();
  feed(lines, [checker], () => {});
  return checker.end().length;
}

test.each<[string, number, Step[], number]>([
  ['a job that is taken from a worker in contact', 0, [again(6)], 1],
  ['a job that is taken after a short outage', 10_000, [again(6)], 1],
  ['a job that is taken after a long outage', INVISIBLE_MS, [again(6)], 0],
  ['a job whose worker has died', Number.POSITIVE_INFINITY, [again(6)], 0],
  ['a retry', 0, [[12_000, 'run-fail', FIRST], again(6)], 0],
  ['an earlier delivery that arrives late', 0, [again(4)], 0],
])('%s', (_, cutOffMs, later, expected) => expect(anomalies(cutOffMs, later)).toBe(expected));
