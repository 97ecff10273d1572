/** The planning before a trim pauses, also where it reads nothing. */

import { expect, test } from 'vitest';
import { fillTransactions, NOW_MS, queuesOf, stateWith, times } from '../../../../../bench/turns/states.ts';
import { queueKey } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../src/broker/context.ts';
import type { WaitingReferences, WaitingUnit } from '../../../../../src/broker/sending/delay/waiting-references.ts';
import type { HalfMessage } from '../../../../../src/broker/sending/transactions/state/half-messages.ts';
import type { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { RetentionPlanner } from '../../../../../src/broker/storage/retention/extended/retention-planner.ts';
import { RelocationScan } from '../../../../../src/broker/storage/retention/relocation/relocation-scan.ts';
import { countingScheduler } from '../../../../tools/support/counting-scheduler.ts';

const SEGMENT = 2 ** 30;
const NO_REFERENCES = { of: () => [] } as unknown as WaitingReferences;
const ROOM = { maxUnits: Number.POSITIVE_INFINITY, unreadBytes: 0 };

function contextOf(state: BrokerStateMachine) {
  const clock = { pauses: 0 };
  // A turn defers two calls.
  const defer = (resume: () => void): void => {
    clock.pauses += 0.5;
    setImmediate(resume);
  };
  const scheduler = countingScheduler({ defer }, 500);
  return { clock, context: { state, scheduler, replica: { logTimeMs: () => NOW_MS } } as unknown as BrokerContext };
}

test('the plan for many retained batches pauses, and takes the newest that fit into the quota', async () => {
  const state = stateWith(1, 1);
  state.retentions.unpack([['t0', 10 ** 9, 1_000]]);
  const rows = times(20_000, (i) => [i, 1, i, i, 100, 0, NOW_MS - 10_000 * (20_000 - i)]);
  state.retained.unpack([[queueKey(1, 0), new Uint8Array(Float64Array.from(rows.flat()).buffer)]]);
  const { clock, context } = contextOf(state);
  const { bytes, queues } = await new RetentionPlanner(context, NO_REFERENCES).plan(SEGMENT, SEGMENT, ROOM);
  expect([bytes, queues[0]?.again.map(({ baseOffset }) => baseOffset)]).toEqual([1_000, times(10, (i) => 19_990 + i)]);
  expect(clock.pauses).toBeGreaterThan(5);
});

test('the plans for many empty queues pause', async () => {
  const state = stateWith(1, 6_000);
  state.retentions.unpack([['t0', 1_000, 1_000]]);
  state.pinned.unpack([0, SEGMENT]);
  const retain = contextOf(state);
  await new RetentionPlanner(retain.context, NO_REFERENCES).plan(SEGMENT, SEGMENT, ROOM);
  expect(retain.clock.pauses).toBeGreaterThan(7);
  const relocate = contextOf(state);
  await new RelocationScan(relocate.context, NO_REFERENCES, SEGMENT, SEGMENT).names(() => undefined);
  expect(relocate.clock.pauses).toBeGreaterThan(queuesOf(state).length / 1_000);
});

test('the search for half messages pauses, and skips those that were copied or stored after the trim', async () => {
  const state = stateWith(1, 1);
  fillTransactions(state);
  const before = 4_096 * 50_000;
  (state.transactions.halfMessages.get(4_096) as HalfMessage).position = before;
  const { clock, context } = contextOf(state);
  expect((await new RelocationScan(context, NO_REFERENCES, before, before).cost()).waitingBytes).toBe(100 * 49_999);
  expect(clock.pauses).toBeGreaterThan(3);
});

test('the references of many delayed messages are read over several turns, each for its own unit', async () => {
  const state = stateWith(1, 1);
  const queue = state.timers.levels.queue(18);
  for (let i = 0; i < 5_000; i++) queue.openIndex().append(queue.nextOffset++, 100 * i, NOW_MS + i, 100, 1, 0);
  const { clock, context } = contextOf(state);
  const turns = new Set<number>();
  const of = (units: readonly WaitingUnit[]): readonly WaitingUnit[] => {
    turns.add(clock.pauses);
    return units;
  };
  const { relocated } = await new RelocationScan(
    context,
    { of } as unknown as WaitingReferences,
    SEGMENT,
    SEGMENT,
  ).level(18);
  const firstDueMs = NOW_MS + state.timers.levels.waitMs(18);
  const found = relocated?.units.map(({ position, dueMs, reference }) => [
    position,
    reference.position,
    dueMs - firstDueMs,
  ]);
  expect([found, turns.size]).toEqual([times(5_000, (i) => [100 * i, 100 * i, i]), 3]);
});
