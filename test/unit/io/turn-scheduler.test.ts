import { expect, test } from 'vitest';
import type { Task } from '../../../src/base/task.ts';
import { TURN_MS, TurnScheduler } from '../../../src/io/turn-scheduler.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';

const ROWS_PER_TURN = 64;
const request = { priority: 'request' } as const;

function world() {
  let deferred: (() => void)[] = [];
  const scheduler = countingScheduler({ defer: (callback) => deferred.push(callback) }, ROWS_PER_TURN);
  const done: string[] = [];
  /** Ends a turn as Node does. @returns the rows done since the end of the last one */
  const turn = async (): Promise<string> => {
    const due = deferred;
    deferred = [];
    for (const callback of due) {
      callback();
      for (let i = 0; i < 5 * ROWS_PER_TURN; i++) await null;
    }
    return done.splice(0).join('');
  };
  const turns = async (): Promise<string[]> => {
    const all: string[] = [];
    while (deferred.length > 0) all.push(await turn());
    return all;
  };
  function* rows(name: string, count: number): Task<number> {
    for (let row = 0; row < count; row++) {
      done.push(name);
      if (scheduler.shouldYield(1)) yield;
    }
    return count;
  }
  const task = (name: string, count: number) => rows(name, count) as Task<never>;
  return { scheduler, done, turn, turns, task };
}
const countOf = (name: string, text: string): number => text.split(name).length - 1;

test('a short task runs during the call', () => {
  const { scheduler, done, task } = world();
  scheduler.spawn(task('a', 3), request);
  expect(done.join('')).toBe('aaa');
});

test('many short tasks share one budget', async () => {
  const { scheduler, turns, task } = world();
  for (let i = 0; i < 500; i++) scheduler.spawn(task('a', 2), request);
  const all = await turns();
  expect(all.join('')).toHaveLength(1000);
  expect(Math.max(...all.map((text) => text.length))).toBeLessThanOrEqual(ROWS_PER_TURN);
});

test('tasks of one key run in order, and keys rotate', async () => {
  const { scheduler, turns, task } = world();
  scheduler.spawn(task('a', 300), { ...request, key: 1 });
  scheduler.spawn(task('b', 1), { ...request, key: 1 });
  scheduler.spawn(task('c', 100), { ...request, key: 2 });
  const text = (await turns()).join('');
  expect(text).toMatch(/ca+b$/);
  expect(text).toHaveLength(401);
});

test('a task that its key spawns during a step waits for the end of the running one', async () => {
  const { scheduler, done, turns, task } = world();
  function* outer(): Task {
    scheduler.spawn(task('b', 1), { ...request, key: 1 });
    yield;
    done.push('a');
  }
  scheduler.spawn(outer(), { ...request, key: 1 });
  expect((await turns()).join('')).toBe('ab');
});

test('every priority advances in a turn whose budget requests have used up, apply the most', async () => {
  const { scheduler, turn, task } = world();
  scheduler.shouldYield(ROWS_PER_TURN);
  scheduler.spawn(task('b', 1000), { priority: 'background' });
  scheduler.spawn(task('r', 1000), request);
  scheduler.spawn(task('a', 1000), { priority: 'apply' });
  for (let i = 0; i < 3; i++) {
    const text = await turn();
    expect(text).toMatch(/^a+r+b+$/);
    expect([countOf('a', text), countOf('r', text), countOf('b', text)]).toEqual([24, 8, 8]);
    scheduler.shouldYield(ROWS_PER_TURN);
  }
});

test.each([
  [0, 3],
  [16, 16],
  [48, 16],
])('after %i rows of requests, background work gets %i in the same turn', async (used, rows) => {
  const { scheduler, turn, task } = world();
  scheduler.spawn(task('b', 1000), { priority: 'background' });
  await turn();
  scheduler.shouldYield(used);
  expect(await turn()).toHaveLength(rows);
});

test('background work also keeps its share beside work that never asks for budget', () => {
  let nowMs = 0;
  const deferred: (() => void)[] = [];
  const scheduler = new TurnScheduler(
    { defer: (callback) => deferred.push(callback) },
    { nowMs: () => nowMs, afterRows: () => nowMs },
  );
  const turnAfter = (otherMs: number): number => {
    nowMs += otherMs;
    const startMs = nowMs;
    for (const callback of deferred.splice(0)) callback();
    return nowMs - startMs;
  };
  function* endless(): Task {
    for (;;) {
      nowMs += 0.125;
      if (scheduler.shouldYield()) yield;
    }
  }
  scheduler.spawn(endless(), { priority: 'background' });
  turnAfter(0);
  expect([0, 5, 20].map(turnAfter)).toEqual([0.375, 5, TURN_MS]);
});

test('a background task begins with a short step, and leaves the rest of the budget to its caller', () => {
  const { scheduler, done, task } = world();
  scheduler.spawn(task('b', 1000), { priority: 'background' });
  scheduler.spawn(task('r', 1000), request);
  // Each spawn() counts as a row.
  expect([countOf('b', done.join('')), countOf('r', done.join(''))]).toEqual([3, ROWS_PER_TURN - 5]);
});

test.each([
  [['background'], 3],
  [['background', 'request'], ROWS_PER_TURN + 1],
] as const)('async loops of the priorities %j together get %i rows of an idle turn', async (priorities, rows) => {
  const { scheduler, done, turn } = world();
  for (const priority of priorities)
    void (async () => {
      for (await scheduler.pause(priority); ;) {
        done.push('p');
        if (scheduler.shouldYield(1)) await scheduler.pause(priority);
      }
    })();
  expect(await turn()).toHaveLength(rows);
});

test('many paused loops resume in one turn, as far as its budget goes', async () => {
  const { scheduler, done, turn } = world();
  for (let loop = 0; loop < 100; loop++) void scheduler.pause('request').then(() => done.push('p'));
  expect([await turn(), await turn()]).toEqual(['p'.repeat(ROWS_PER_TURN), 'p'.repeat(100 - ROWS_PER_TURN)]);
});

test('no loop resumes behind one that needs a turn of its own', async () => {
  const { scheduler, done, turns } = world();
  for (const name of 'pOOpp')
    void (name === 'O' ? scheduler.ownTurn('request') : scheduler.pause('request')).then(() => done.push(name));
  expect(await turns()).toEqual(['pO', 'O', 'pp']);
});

test('calls for the end of a turn come before waiting tasks, and those of a task come in the same turn', async () => {
  const { scheduler, done, turn } = world();
  scheduler.shouldYield(ROWS_PER_TURN);
  function* acknowledging(): Task {
    done.push('t');
    scheduler.endOfTurn(() => done.push('2'));
    yield;
  }
  scheduler.spawn(acknowledging(), request);
  scheduler.endOfTurn(() => done.push('1'));
  expect(await turn()).toBe('1t2');
});

test('an aborted task is not resumed, runs its finally blocks and frees its key', async () => {
  const { scheduler, done, turn, turns, task } = world();
  const controller = new AbortController();
  function* guarded(): Task {
    try {
      yield* task('a', 1000);
    } finally {
      done.push('f');
    }
  }
  scheduler.spawn(guarded(), { ...request, key: 1, signal: controller.signal });
  scheduler.spawn(task('b', 1), { ...request, key: 1 });
  await turn();
  controller.abort();
  expect((await turns()).join('')).toBe('fb');
});

test('run() gives the result, the error, or the reason of an abort before the first step', async () => {
  const { scheduler, turns, task } = world();
  const controller = new AbortController();
  function* failing(): Task {
    yield;
    throw new Error('failed');
  }
  const outcomes = Promise.allSettled([
    scheduler.run(task('a', 200), request),
    scheduler.run(failing(), request),
    scheduler.run(task('x', 1), { ...request, signal: controller.signal }),
  ]);
  controller.abort('stopped');
  expect((await turns()).join('')).not.toContain('x');
  expect(await outcomes).toMatchObject([{ value: 200 }, { reason: { message: 'failed' } }, { reason: 'stopped' }]);
});

test('an async loop gets a slice of each turn beside a task that never ends', async () => {
  const { scheduler, done, turn, task } = world();
  scheduler.spawn(task('a', Number.POSITIVE_INFINITY), { priority: 'apply' });
  void (async () => {
    for (;;) {
      done.push('p');
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
    }
  })();
  await turn();
  expect([countOf('p', await turn()), countOf('p', await turn())]).toEqual([8, 8]);
});
