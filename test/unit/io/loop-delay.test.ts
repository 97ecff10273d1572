import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { LoopDelay } from '../../../src/io/node/loop-delay.ts';
import { realTimers } from '../../../src/io/node/real-time.ts';

let nowMs = 0;
let idleTime = 0;
let samples = 0;

beforeEach(() => {
  nowMs = 0;
  idleTime = 0;
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  vi.spyOn(realTimers, 'setWeakTimer').mockImplementation((delayMs, callback) => setTimeout(callback, delayMs));
  vi.spyOn(realTimers, 'clearTimer').mockImplementation((timer) => clearTimeout(timer as NodeJS.Timeout));
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  vi.spyOn(performance.nodeTiming, 'idleTime', 'get').mockImplementation(() => {
    samples++;
    return idleTime;
  });
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

/** Lets time pass in turns of 1 ms. @returns the number of samples */
function run(loop: 'idle' | 'busy', forMs: number): number {
  samples = 0;
  for (let turn = 0; turn < forMs; turn++) {
    nowMs++;
    if (loop === 'idle') idleTime++;
    vi.advanceTimersByTime(1);
  }
  return samples;
}

function stall(forMs: number): void {
  nowMs += forMs;
  vi.advanceTimersToNextTimer();
}

function drained(delay: LoopDelay): { maxMs: number; p90Ms: number } {
  let result = { maxMs: Number.NaN, p90Ms: Number.NaN };
  delay.drain((delaysNs) => {
    result = { maxMs: Math.round(delaysNs.max / 1e6), p90Ms: Math.round(delaysNs.percentile(90) / 1e6) };
  });
  return result;
}

test('a busy loop is sampled every 10 ms, an idle one every 500 ms, and a closed sampler sets no timer', () => {
  const delay = new LoopDelay();
  expect(run('busy', 1_000)).toBe(100);
  run('idle', 10);
  expect(run('idle', 1_000)).toBe(2);
  run('busy', 500);
  expect(run('busy', 1_000)).toBe(100);
  delay.close();
  drained(delay);
  expect(vi.getTimerCount()).toBe(0);
});

test.each([
  ['busy', 890],
  ['idle', 410],
] as const)('a stall of 900 ms in a loop that was %s reads at least %i ms', (loop, leastMs) => {
  const delay = new LoopDelay();
  run(loop, 10);
  stall(900);
  expect(drained(delay).maxMs).toBe(leastMs);
});

test('a short stall is read once', () => {
  const delay = new LoopDelay();
  stall(210);
  expect([drained(delay).maxMs, drained(delay).maxMs]).toEqual([200, 0]);
});

test('a long stall outlasts the scrapes that waited behind it, because they may have timed out', () => {
  const delay = new LoopDelay();
  stall(30_010);
  drained(delay);
  drained(delay);
  run('idle', 15_000);
  expect([drained(delay).maxMs, drained(delay).maxMs].map((ms) => Math.round(ms / 1_000))).toEqual([30, 0]);
});

test('after a stall between two samples, an idle loop is sampled every 100 ms for a minute', () => {
  const delay = new LoopDelay();
  drained(delay);
  run('idle', 1_000);
  run('busy', 400);
  run('idle', 110);
  stall(400);
  expect(drained(delay).maxMs).toBe(300);
  run('idle', 10);
  expect(run('idle', 59_000)).toBe(590);
  run('idle', 2_000);
  expect(run('idle', 1_000)).toBe(2);
});

test('idle time has its full weight in the percentiles', () => {
  const delay = new LoopDelay();
  run('idle', 1_000);
  stall(500);
  for (let count = 0; count < 5; count++) stall(30);
  expect(drained(delay)).toEqual({ maxMs: 20, p90Ms: 0 });
});
