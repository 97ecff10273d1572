import { performance } from 'node:perf_hooks';
import type { Clock, Timer } from '../clock.ts';
import { realTimers } from './real-time.ts';

/** Longest delay that Node's timers support. With a longer one they would fire at once. */
const MAX_DELAY_MS = 2 ** 31 - 1;

export class NodeClock implements Clock {
  wallMs(): number {
    // A fake date counts: the application computes deliverAt and expiresAt from it.
    return Date.now();
  }

  monotonicMs(): number {
    return performance.now();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    return realTimers.setTimer(Math.min(delayMs, MAX_DELAY_MS), callback);
  }

  clearTimer(timer: Timer): void {
    realTimers.clearTimer(timer);
  }

  defer(callback: () => void): void {
    realTimers.defer(callback);
  }
}
