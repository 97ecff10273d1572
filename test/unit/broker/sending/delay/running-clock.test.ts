import { expect, test } from 'vitest';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';

// A real clock moves within a turn of the event loop, a simulated one does not.
test.each([
  ['at any time', { delayMs: 1_000 }],
  ['by level', { level: 1 }],
])(
  'a message that becomes due between two readings of the clock is delivered without a further entry: %s',
  async (_how, delay) => {
    for (let reading = 1; reading <= 3; reading++) {
      const timers = new TimerHarness();
      const { replica, clock } = timers.broker;
      timers.send(delay);
      await timers.settle();
      // The leader wakes up a moment early, and log time reaches the due time after that many readings.
      replica.passTime(999);
      const read = replica.logTimeMs.bind(replica);
      let readings = 0;
      replica.logTimeMs = () => {
        const logTimeMs = read();
        if (++readings === reading) replica.passTime(1);
        return logTimeMs;
      };
      clock.advance(1_000);
      await timers.settle();
      await timers.pass(10, 1);
      expect(timers.delivered(), `reading ${reading}`).toBe(1);
    }
  },
);
