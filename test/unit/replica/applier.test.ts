import { describe, expect, test, vi } from 'vitest';
import type { EntryView, Log } from '../../../src/log/types.ts';
import { Applier } from '../../../src/replica/applier.ts';
import type { StateMachine } from '../../../src/replica/types.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';

function rig(
  options: {
    durableIndex?: number;
    hotFrom?: number;
    hotTo?: number;
    prepare?: StateMachine['prepare'];
    segmentStarts?: () => void;
    segmentWaits?: () => Promise<void> | null;
    checksPerTurn?: number;
  } = {},
) {
  const clock = new ManualClock();
  const state = {
    durableIndex: options.durableIndex ?? 100,
    hotFrom: options.hotFrom ?? 1,
    hotTo: options.hotTo ?? Number.POSITIVE_INFINITY,
  };
  const coldReads: [number, number][] = [];
  let damage: Promise<void> | null = null;
  /**
   * Makes the next read from files find damage. It waits until the returned function is called with the result of the
   * repair.
   */
  const repair = (): ((outcome: 'mended' | 'rejected') => void) => {
    let end = (_outcome: 'mended' | 'rejected'): void => undefined;
    damage = new Promise((resolve, reject) => {
      end = (outcome) => (outcome === 'mended' ? resolve() : reject(new Error('no good copy')));
    });
    return end;
  };
  const visitRange = (from: number, to: number, visit: (entry: EntryView) => void): void => {
    // Like the log, it lends the same memory for each entry.
    const view = { body: new Uint8Array(36) } as EntryView;
    for (let index = from; index <= to; index++) {
      view.body.fill(index);
      visit(Object.assign(view, { index, position: 4096 + index * 100, logTimeMs: index }));
    }
  };
  const log = {
    get durableIndex() {
      return state.durableIndex;
    },
    visitHot: (from: number, to: number, visit: (entry: EntryView) => void) => {
      if (from < state.hotFrom) return from - 1;
      const last = Math.min(to, state.hotTo);
      visitRange(from, last, visit);
      return last;
    },
    visitCold: async (from: number, to: number, visit: (entry: EntryView) => void) => {
      coldReads.push([from, to]);
      const waits = damage;
      damage = null;
      await waits;
      await new Promise<void>((resolve) => void clock.setTimer(5, resolve));
      visitRange(from, to, visit);
      return to;
    },
  } as unknown as Log;
  const applied: number[] = [];
  const announced: number[] = [];
  const failures: unknown[] = [];
  let onApplied = (_index: number): void => undefined;
  const applier = new Applier(
    {
      clock,
      scheduler: countingScheduler(clock, options.checksPerTurn),
      log,
      stateMachine: {
        prepare: options.prepare,
        apply: ({ index, body }: EntryView) => applied.push(body[0] === index % 256 ? index : -1),
        applied: (index: number) => {
          announced.push(index);
          onApplied(index);
        },
      } as unknown as StateMachine,
      segmentBytes: options.segmentStarts === undefined ? 1024 * 1024 : 4096 + 250,
      segmentStarts: options.segmentStarts ?? (() => undefined),
      segmentWaits: options.segmentWaits ?? (() => null),
      advanced: () => undefined,
      failed: (error) => failures.push(error),
    },
    0,
    4096,
  );
  const listen = (callback: (index: number) => void): void => {
    onApplied = callback;
  };
  return { clock, state, applier, applied, announced, failures, coldReads, listen, repair };
}

const upTo = (last: number, first = 1): number[] => Array.from({ length: last - first + 1 }, (_, at) => first + at);

describe('applier', () => {
  test.each([1, 100])(
    'waits before a new segment, and then goes on; entries are in memory from %i on',
    async (hotFrom) => {
      const saved = Promise.withResolvers<void>();
      let lag: Promise<void> | null = saved.promise;
      const segmentStarts = vi.fn();
      const { clock, applier, applied } = rig({ hotFrom, segmentStarts, segmentWaits: () => lag });
      applier.commit(4);
      await clock.run(100);
      applier.commit(6);
      await clock.run(100);
      expect([applied, segmentStarts.mock.calls.length]).toEqual([[1, 2], 0]);
      lag = null;
      saved.resolve();
      await clock.run(100);
      expect([applied, segmentStarts.mock.calls.length]).toEqual([upTo(6), 1]);
    },
  );

  test('applies each entry once and in order, also when a commit arrives from inside a callback', async () => {
    const { clock, applier, applied, announced, listen } = rig();
    listen((index) => applier.commit(index === 3 ? 5 : index));
    applier.commit(3);
    await clock.run(10);
    expect(applied).toEqual(upTo(5));
    expect(announced).toEqual([3, 5]);
  });

  test('entries that take long each give way to the rest of the event loop, and go on behind it', async () => {
    // The entries after 15 are no longer in memory: only these are read from files.
    const { clock, applier, applied, announced, coldReads } = rig({ hotTo: 15, checksPerTurn: 1 });
    applier.commit(20);
    expect(applied.length).toBeLessThan(4);
    await clock.run(10);
    expect(applied).toEqual(upTo(20));
    expect(announced.length).toBeGreaterThan(5);
    expect(coldReads).toEqual([[16, 20]]);
  });

  test('slow entries from the files give way, too, and are read once', async () => {
    const { clock, applier, applied, announced, coldReads } = rig({ hotFrom: 21, checksPerTurn: 1 });
    applier.commit(22);
    await clock.run(10);
    expect(applied).toEqual(upTo(22));
    expect(announced.length).toBeGreaterThan(8);
    expect(coldReads).toEqual([[1, 22]]);
  });

  test('counts the time of entries from files and from memory, but not the wait for the disk', async () => {
    const { clock, applier, applied } = rig({ hotFrom: 11, durableIndex: 10 });
    const { monotonicMs } = clock;
    clock.monotonicMs = () => monotonicMs.call(clock) + applied.length * 5;
    applier.commit(20);
    await clock.run(50);
    expect(applier.workedMs).toBe(100);
  });

  /** Work of three steps that is due before the entry with this index. */
  function longWork(index: number, step: () => void = () => undefined) {
    const state = { steps: 0, isDue: true };
    const steps = (function* () {
      for (; state.steps < 3; state.steps++) yield step();
    })();
    const prepare = (entry: { index: number }) =>
      state.isDue && entry.index === index && steps.next().done !== true ? steps : null;
    return { state, prepare };
  }

  test.each([1, 1000])(
    'an entry waits for its preparation, which pauses when the budget is used up (in memory from %i on)',
    async (hotFrom) => {
      const events: string[] = [];
      const { prepare } = longWork(3, () => {
        events.push('step');
        clock.defer(() => events.push('turn'));
      });
      const { clock, applier, applied, coldReads } = rig({ hotFrom, prepare, checksPerTurn: 1 });
      applier.commit(5);
      await clock.run(10);
      expect(events).toEqual(['step', 'turn', 'step', 'turn', 'step', 'turn']);
      expect(applied).toEqual(upTo(5));
      expect(coldReads).toHaveLength(hotFrom === 1 ? 0 : 1);
    },
  );

  test('the first entry of a segment waits for the copy that its snapshot makes', async () => {
    const { state, prepare } = longWork(3, () => waiting.push(applied.length));
    state.isDue = false;
    const waiting: number[] = [];
    let starts = 0;
    const segmentStarts = (): void => {
      state.isDue = ++starts > 0;
    };
    const { clock, applier, applied } = rig({ prepare, segmentStarts });
    applier.commit(5);
    await clock.run(10);
    expect([applied, waiting, starts]).toEqual([upTo(5), [2, 2, 2], 1]);
  });

  test('a state from the leader ends a preparation, and drops the entries that waited for it', async () => {
    let steps = 0;
    const { prepare } = longWork(3, () => steps++);
    const { clock, applier, applied, listen, failures } = rig({ hotFrom: 9, prepare });
    listen((index) => index === 2 && applier.pause());
    applier.commit(5);
    await clock.run(10);
    applier.restart(50, 8192);
    applier.commit(51);
    await clock.run(10);
    expect([applied, steps, failures]).toEqual([[1, 2, 51], 1, []]);
  });

  test('what is committed ahead of the own disk is never read from the file', async () => {
    const { clock, state, applier, applied, coldReads } = rig({ durableIndex: 4, hotFrom: 5 });
    applier.commit(8);
    await clock.run(20);
    expect(coldReads).toEqual([[1, 4]]);
    expect(applied).toEqual(upTo(8));
    expect(state.durableIndex).toBe(4);
  });

  test('a state from the leader takes over in the middle of a read: nothing of the old log is applied behind it', async () => {
    const { clock, state, applier, applied, failures } = rig({ hotFrom: 1000 });
    applier.commit(8);
    applier.pause();
    applier.commit(9);
    await clock.run(20);
    const before = applied.length;
    state.hotFrom = 1;
    applier.restart(50, 8192);
    await clock.run(20);
    expect(applied.length).toBe(before);
    applier.commit(52);
    await clock.run(20);
    expect(applied.slice(before)).toEqual([51, 52]);
    expect(failures).toEqual([]);
  });

  test('a state from the leader does not wait for a read that waits for repair, and what that one brings in the end is not applied', async () => {
    const { clock, state, applier, applied, failures, repair } = rig({ hotFrom: 1000 });
    for (const outcome of ['mended', 'rejected'] as const) {
      const repaired = repair();
      applier.commit(applier.appliedIndex + 8);
      await clock.run(20);
      applier.pause();
      const next = applier.appliedIndex + 50;
      applier.restart(next, 8192);
      // The old read ends during the first read of the new log.
      applier.commit(next + 2);
      repaired(outcome);
      await clock.run(20);
      expect(applied.splice(0)).toEqual([next + 1, next + 2]);
      expect(applier.appliedIndex).toBe(next + 2);
    }
    expect(state.durableIndex).toBe(100);
    expect(failures).toEqual([]);
  });

  test('a snapshot whose installation ends after the stop leaves no task that spins', () => {
    const { clock, applier, applied } = rig({ checksPerTurn: 1 });
    const defer = vi.spyOn(clock, 'defer').mockImplementation(() => undefined);
    applier.stop();
    applier.pause();
    applier.restart(50, 8192);
    applier.commit(52);
    expect([applied, defer.mock.calls.length]).toEqual([[], 0]);
  });

  test('a long run gives way to others', async () => {
    const { clock, applier, applied } = rig({ checksPerTurn: 1 });
    applier.commit(3000);
    expect(applied.length).toBeLessThan(3000);
    await clock.run(0);
    expect(applied).toEqual(upTo(3000));
  });
});

describe("a follower's commits", () => {
  /** 20 commits are applied, and the 21st is collected. */
  function inStreak(options: Parameters<typeof rig>[0] = {}): ReturnType<typeof rig> {
    const made = rig(options);
    for (let index = 1; index <= 21; index++) made.applier.commitSoon(index);
    return made;
  }

  test('are applied at once while they are few, and every 20 ms in a streak', async () => {
    const { clock, applier, applied, announced } = inStreak();
    expect(announced.splice(0)).toEqual(upTo(20));
    for (let index = 22; index <= 40; index++) {
      await clock.run(2);
      applier.commitSoon(index);
    }
    await clock.run(20);
    expect(announced.splice(0)).toEqual([30, 40]);
    await clock.run(30);
    applier.commitSoon(41);
    expect(applied).toEqual(upTo(41));
  });

  test('join a backlog at once, so that it ends at the commit index, where snapshots are taken', async () => {
    const { clock, applier } = inStreak({ hotTo: 20 });
    applier.applyCommitted();
    applier.commitSoon(22);
    await clock.run(10);
    expect([applier.appliedIndex, clock.armedCount]).toEqual([22, 0]);
  });

  test.each(['pause', 'stop'] as const)('are not applied after %s()', async (end) => {
    const { clock, applier } = inStreak();
    applier[end]();
    await clock.run(100);
    expect(applier.appliedIndex).toBe(20);
  });
});
