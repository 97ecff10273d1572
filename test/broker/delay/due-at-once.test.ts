import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TimerHarness } from './timer-harness.ts';

test('thousands of due timers are proposed over several turns', async () => {
  const timers = new TimerHarness();
  const { replica, clock } = timers.broker;
  for (let i = 0; i < 5_000; i++) timers.send({ delayMs: 1_000 });
  await timers.settle();
  replica.passTime(1_000);
  clock.advance(1_000);
  await nextTurn();
  // The others wait until the first entry has advanced the log time of the state.
  replica.settle();
  const entries = replica.positions.length;
  clock.runDeferred();
  await nextTurn();
  expect(replica.positions.length - entries).toBe(1);
  await timers.settle();
  expect(timers.delivered()).toBe(5_000);
});
