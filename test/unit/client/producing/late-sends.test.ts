import { expect, test } from 'vitest';
import { FlowWindow } from '../../../../src/client/connections/flow-window.ts';
import { LateSends } from '../../../../src/client/producing/late-sends.ts';
import { producerSettings } from '../../../../src/client/producing/producer-settings.ts';

function lateSends({ callerTimeoutMs = undefined as number | undefined, lingerMs = 0 } = {}) {
  const window = new FlowWindow({ least: 1, first: 1, most: 1, queueingMs: 200 });
  const late = new LateSends(producerSettings({ lingerMs }), window);
  const refuses = (waitedMs: number, nowMs: number, isThrottled = false): boolean =>
    late.judge({ deadlineAt: nowMs - waitedMs + 30_000, callerTimeoutMs }, nowMs, isThrottled) !== null;
  /** Refuses a send in each second from time 0 on. */
  const overload = (untilMs: number, isThrottled = false): void => {
    for (let nowMs = 0; nowMs <= untilMs; nowMs += 1_000) expect(refuses(29_000, nowMs, isThrottled)).toBe(true);
  };
  return { late, refuses, overload };
}

test('a send may wait as long as its answer can come in time', () => {
  const { refuses } = lateSends();
  expect([refuses(28_000, 0), refuses(29_000, 0)]).toEqual([false, true]);
});

test.for([
  [10_000, 18_500],
  [60_000, 3_000],
] as const)('after %i ms of refusals, a send may wait for %i ms', ([nowMs, allowedMs]) => {
  const { refuses, overload } = lateSends();
  overload(nowMs);
  expect([refuses(allowedMs, nowMs), refuses(allowedMs + 1, nowMs)]).toEqual([false, true]);
});

test('the next peak gets the whole time again', () => {
  const { refuses, overload } = lateSends();
  overload(60_000);
  expect(refuses(28_000, 66_000)).toBe(false);
});

test('a producer that exceeds its quota for long keeps its whole time', () => {
  const { refuses, overload } = lateSends();
  overload(60_000, true);
  expect(refuses(28_000, 60_000, true)).toBe(false);
});

test('the late sends of an outage do not shorten the wait of those behind them', () => {
  const { late, refuses, overload } = lateSends();
  late.missedLeader(0);
  overload(20_000);
  expect(refuses(19_000, 20_000)).toBe(false);
});

test('the time for which a batch lingers never makes it late', () => {
  const { refuses, overload } = lateSends({ lingerMs: 4_000 });
  overload(60_000);
  expect(refuses(4_100, 60_000)).toBe(false);
});

test('a gateway refuses what its caller has given up, unless the send has waited for a leader or a quota', () => {
  const { late, refuses } = lateSends({ callerTimeoutMs: 3_000 });
  late.missedLeader(5_000);
  expect([refuses(4_000, 5_000), refuses(4_000, 15_000, true)]).toEqual([false, false]);
  expect([refuses(2_000, 20_000), refuses(3_000, 20_000)]).toEqual([false, true]);
});
