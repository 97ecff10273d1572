/**
 * Node's timers, even while a test of the application fakes them. A client or a test broker would otherwise wait for
 * ever.
 *
 * Test runners replace the globals and the exports of `node:timers`, so this module keeps what it finds when it is
 * loaded. If the fakes are installed by then, it uses parts of Node that they leave alone.
 */
import timers from 'node:timers';
import { scheduler } from 'node:timers/promises';
import type { Clock, Timer } from '../clock.ts';

interface Timers extends Pick<Clock, 'setTimer' | 'clearTimer' | 'defer'> {
  /** A timer that does not keep the process alive. */
  setWeakTimer(delayMs: number, callback: () => void): Timer;
}

/** The fakes of Jest, Vitest and Sinon have a `clock` or a `mock`. Those of node:test are bound methods. */
function isFake(timer: { readonly name: string }): boolean {
  return 'clock' in timer || 'mock' in timer || timer.name.startsWith('bound ');
}

function plainTimers({ setTimeout, clearTimeout, setImmediate }: typeof timers): Timers {
  return {
    setTimer: (delayMs, callback) => setTimeout(callback, delayMs),
    setWeakTimer: (delayMs, callback) => setTimeout(callback, delayMs).unref(),
    clearTimer: (timer) => clearTimeout(timer as NodeJS.Timeout),
    defer: (callback) => void setImmediate(callback),
  };
}

/** node:test replaces `scheduler.wait`, but not the method of its class. */
function schedulerTimers(methods: typeof scheduler): Timers {
  function wait(delayMs: number, callback: () => void, ref: boolean): Timer {
    const timer = new AbortController();
    const options = { signal: timer.signal, ref };
    methods.wait.call(scheduler, delayMs, options).then(
      () => timer.signal.aborted || callback(),
      () => undefined,
    );
    return timer;
  }

  return {
    setTimer: (delayMs, callback) => wait(delayMs, callback, true),
    setWeakTimer: (delayMs, callback) => wait(delayMs, callback, false),
    clearTimer: (timer) => (timer as AbortController).abort(),
    defer: (callback) => void methods.yield.call(scheduler).then(callback),
  };
}

export const realTimers: Timers = [timers.setTimeout, timers.clearTimeout, timers.setImmediate].some(isFake)
  ? schedulerTimers(Object.getPrototypeOf(scheduler))
  : plainTimers(timers);

/** Jest fakes this, too. */
export const nextTick: (callback: () => void) => void = isFake(process.nextTick)
  ? (callback) => void Promise.resolve().then(callback)
  : process.nextTick;
