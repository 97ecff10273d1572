import { beforeEach, expect, test } from 'vitest';
import { queueKey } from '../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { Gaps } from '../../../../src/broker/storage/retention/gaps/state/gaps.ts';
import { RecentHistory } from '../../../../src/server/monitoring/recent-history.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const STEP_MS = 15_000;
let clock: ManualClock;
let history: RecentHistory;
let stored: number;
let committed: number;
beforeEach(() => {
  clock = new ManualClock();
  history = new RecentHistory({ clock, scheduler: countingScheduler(clock) }, { sendMs: new Map(), jobs: new Map() });
  stored = 100;
  committed = 100;
});

/** The parts of the state that are noted: one topic with one queue, and one group. */
function state(): BrokerStateMachine {
  const queue = { topic: { id: 1 }, queueId: 0, nextOffset: stored, minOffset: 0, gaps: Gaps.NONE };
  const topic = { id: 1, name: 'orders', queues: [queue] };
  const offsets = new Map([[queueKey(1, 0), committed]]);
  const group = {
    name: 'billing',
    offsets,
    owned: new Map(),
    members: new Map([['worker', {}]]),
    plan: { strategy: 'sticky' },
  };
  const pop = { queuesOf: () => undefined, queue: () => undefined };
  return {
    topics: { public: () => [topic], queue: () => queue },
    groups: { all: () => [group], named: () => group },
    pop,
  } as unknown as BrokerStateMachine;
}
const last = (count: number, wanted: object): number[] => history.read(wanted).values.slice(-count);

test('rates and lags are noted by step, and a step that was missed is a gap', async () => {
  await history.note(state());
  await clock.run(STEP_MS);
  stored += 150;
  await history.note(state());
  await clock.run(2 * STEP_MS);
  committed += 150;
  await history.note(state());
  expect(last(5, { group: 'billing' })).toEqual([-1, 0, 150, -1, 0]);
  expect(last(5, { topic: 'orders' })).toEqual([-1, -1, 10, -1, 0]);
  expect(last(5, {})).toEqual([-1, -1, 10, -1, 0]);
  expect(history.read({ group: 'other' }).values).toEqual([]);
});

test('values are forgotten after an hour, and when the clock was set back', async () => {
  stored = 107;
  await history.note(state());
  expect(history.read({ group: 'billing' }).values.filter((value) => value >= 0)).toEqual([7]);
  await clock.run(240 * STEP_MS);
  expect(history.read({ group: 'billing' }).values.every((value) => value === -1)).toBe(true);
  await history.note(state());
  expect(history.read({ group: 'billing' }).values.filter((value) => value >= 0)).toEqual([7]);
});

test('each step is noted once, although timers are early and late', async () => {
  const jitter = [-3, 2, 0, 4, -5, 1];
  const setTimer = clock.setTimer.bind(clock);
  clock.setTimer = (delayMs, callback) => setTimer(delayMs + (jitter.shift() ?? 0), callback);
  history.start({ state: 'running', stateMachine: state() });
  await clock.run(8 * STEP_MS);
  history.close();
  expect(last(8, { group: 'billing' })).toEqual([0, 0, 0, 0, 0, 0, 0, -1]);
  expect(clock.armedCount).toBe(0);
});
