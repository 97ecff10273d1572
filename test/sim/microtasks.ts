import { setFlagsFromString } from 'node:v8';

/**
 * Runs all pending microtasks (promise reactions), so that all effects of one simulated event occur before the next
 * one. V8's own checkpoint takes 0.15 µs. A turn of Node's event loop takes 1 µs, most of an event's budget. The
 * checkpoint does nothing inside a microtask, so the scheduler starts its loop with setImmediate.
 */
export const drainMicrotasks: () => void = makeCheckpoint();

function makeCheckpoint(): () => void {
  setFlagsFromString('--allow-natives-syntax');
  try {
    return new Function('%PerformMicrotaskCheckpoint()') as () => void;
  } finally {
    setFlagsFromString('--no-allow-natives-syntax');
  }
}
