import { expect, test } from 'vitest';
import type { Clock } from '../../../src/io/clock.ts';
import { Raft } from '../../../src/raft/raft.ts';
import type { Effects } from '../../../src/raft/types.ts';
import { InSyncWaiters } from '../../../src/replica/in-sync.ts';
import { DiskWatch } from '../../../src/replica/leadership/disk-watch.ts';
import { LeadershipWatch } from '../../../src/replica/leadership/leadership.ts';
import { Ticker } from '../../../src/replica/ticker.ts';
import type { StartBroker } from '../../sim/broker-hook.ts';
import { startBroker } from '../../sim/broker-process.ts';
import { type AnyMethod, patch } from '../../sim/canaries/canary.ts';
import type { FaultKind } from '../../sim/fault-plan.ts';
import { SimClock } from '../../sim/process.ts';
import { trySeed } from '../../sim/run-seeds.ts';
import { seedsFrom, seedsOr } from '../../tools/seeds/chosen.ts';

/** A quarter of the default heartbeat interval: how long work without a deadline may wait. */
const TICK_MS = 25;
const FAULTS: readonly (readonly FaultKind[])[] = [
  ['frozenDisk', 'pause', 'isolate'],
  ['members', 'transfer'],
  ['emptied', 'kill'],
];
const RUNS = seedsOr(seedsFrom(1, FAULTS.length)).map(
  (seed) => [seed, FAULTS.at((seed - 1) % FAULTS.length) as FaultKind[]] as const,
);

/** Replaces a method by one that also passes each result to `see`. */
function watch<T extends object, R>(target: T, name: keyof T & string, see: (result: R) => void): () => void {
  return patch(
    target,
    name,
    (original: AnyMethod) =>
      function (this: T, ...args: unknown[]) {
        const result = original.apply(this, args) as R;
        see(result);
        return result;
      },
  );
}

/** Notes all work of a tick that shows outside of it. */
function watchWork(note: (work: string) => void): (() => void)[] {
  return [
    watch(Raft.prototype, 'takeEffects', ({ messages, roleChange }: Effects) => {
      if (roleChange !== null) note(`becomes ${roleChange.role}`);
      for (const { type } of messages) note(`sends ${type}`);
    }),
    watch(Raft.prototype, 'propose', () => note('proposes')),
    watch(DiskWatch.prototype, 'changed', (waitingMs) => waitingMs !== null && note('notices its disk')),
    watch(LeadershipWatch.prototype, 'check', () => note('checks who should lead')),
    watch(InSyncWaiters.prototype, 'progressed', () => note('checks waiting sends')),
  ];
}

test.each(RUNS)('a replica that is woken before its timer finds no work, seed %i with %s', async (seed, faults) => {
  const early: string[] = [];
  let wakeUps = 0;
  let isEarly = false;
  // A replica starts within an event of its own process, whose clock was therefore the last to be read.
  let clock: Clock;
  const known = new WeakSet<Ticker>();
  const wakeLater = (ticker: Ticker, own: Clock): void => {
    own.setTimer(TICK_MS, () => {
      isEarly = ticker.nextMs > own.monotonicMs() + TICK_MS;
      if (isEarly) {
        wakeUps++;
        ticker.tick();
      }
      isEarly = false;
      wakeLater(ticker, own);
    });
  };
  const undos = [
    ...watchWork((work) => isEarly && early.push(work)),
    patch(
      SimClock.prototype,
      'monotonicMs',
      (original) =>
        function (this: SimClock) {
          clock = this;
          return original.call(this);
        },
    ),
    patch(
      Ticker.prototype,
      'tick',
      (original) =>
        function (this: Ticker) {
          original.call(this);
          if (!known.has(this)) wakeLater(this, clock);
          known.add(this);
        },
    ),
  ];
  const { failure } = await trySeed(seed, startBroker, undefined, faults).finally(() => {
    for (const undo of undos) undo();
  });
  expect(failure).toBeNull();
  expect(early).toEqual([]);
  expect(wakeUps).toBeGreaterThan(100);
});

/** The simulated clock stands still within an event. This one advances at each reading, as a real one does. */
const startWithRestlessClock: StartBroker = (io, ...more) => {
  const { clock } = io;
  let lastMs = 0;
  const restless: Clock = {
    wallMs: () => clock.wallMs(),
    monotonicMs: () => {
      lastMs = Math.max(lastMs + 0.003, clock.monotonicMs());
      return lastMs;
    },
    setTimer: (delayMs, callback) => clock.setTimer(delayMs, callback),
    clearTimer: (timer) => clock.clearTimer(timer),
    defer: (callback) => clock.defer(callback),
  };
  return startBroker({ ...io, clock: restless }, ...more);
};

test.each(RUNS)(
  'all checks hold when the clock advances between two readings, seed %i with %s',
  async (seed, faults) => {
    expect((await trySeed(seed, startWithRestlessClock, undefined, faults)).failure).toBeNull();
  },
);
