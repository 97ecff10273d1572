/**
 * A trim has the same effect with and without its preparation, and both follow the rules for dropping retained
 * messages.
 */

import * as fc from 'fast-check';
import { afterEach, expect, test, vi } from 'vitest';
import { apply, entryOf, NOW_MS, prepare, queuesOf, stateWith, times } from '../../../../../bench/turns/states.ts';
import { type QueueState, queueKey } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { plainPackr } from '../../../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { RetainedQueue } from '../../../../../src/broker/storage/retention/extended/state/retained-queue.ts';
import type { RetainedUnit } from '../../../../../src/broker/storage/retention/extended/state/retained-unit.ts';
import { RunReader } from '../../../../../src/broker/storage/retention/extended/state/runs.ts';

const SEGMENT = 2 ** 30;
const { maxRetainedUnits } = StateLimits;
afterEach(() => void Object.assign(StateLimits, { maxRetainedUnits }));

/** Few different values, so that units share copies and times. */
const unit = fc.record({
  position: fc.constantFrom(5, ...times(12, (i) => 3 * SEGMENT + (i % 3))),
  sizeBytes: fc.integer({ min: 1, max: 9 }),
  ageMs: fc.integer({ min: 0, max: 5 }),
});
const retention = fc.option(
  fc.record({ retentionMs: fc.integer({ min: 1, max: 8 }), maxBytes: fc.integer({ min: 1, max: 60 }) }),
);
const queue = fc.record({ units: fc.array(unit, { maxLength: 8 }), gap: fc.constantFrom(0, 0, 0, 1) });
const scenario = fc.record({
  retentions: fc.tuple(retention, retention),
  queues: fc.array(queue, { minLength: 6, maxLength: 6 }),
  maxUnits: fc.integer({ min: 1, max: 20 }),
  /** 3 is the segment that begins with the entry of the trim. */
  expired: fc.integer({ min: 1, max: 3 }),
});
type Scenario = typeof scenario extends fc.Arbitrary<infer T> ? T : never;

function build({ retentions, queues }: Scenario): BrokerStateMachine {
  const state = stateWith(2, 3);
  state.retentions.unpack(
    retentions.flatMap((one, i) => (one === null ? [] : [[`t${i}`, one.retentionMs, one.maxBytes]])),
  );
  const pairs = queuesOf(state).map((one, i) => [one, queues[i] as Scenario['queues'][number]] as const);
  for (const [one, { units }] of pairs.toReversed()) {
    const rows = units.flatMap(({ position, sizeBytes, ageMs }, i) => [
      i,
      1,
      position,
      position,
      sizeBytes,
      0,
      NOW_MS - ageMs,
    ]);
    if (rows.length > 0)
      state.retained.unpack([[queueKey(one.topic.id, one.queueId), new Uint8Array(Float64Array.from(rows).buffer)]]);
  }
  for (const segment of [1, 2, 3]) {
    for (const [one, { units, gap }] of pairs) one.nextOffset = units.length + gap * (segment - 1);
    if (segment < 3) state.onSegmentStart(segment * SEGMENT);
  }
  return state;
}

const ownBytes = (units: readonly RetainedUnit[], at: number): number =>
  units[at]?.position === units[at - 1]?.position ? 0 : (units[at] as RetainedUnit).sizeBytes;
const bytesOf = (units: readonly RetainedUnit[]): number => units.reduce((sum, _, at) => sum + ownBytes(units, at), 0);

/** The rule for quotas, by sorting all units. */
function newest(
  queues: (readonly RetainedUnit[])[],
  budget: number,
  cost: typeof ownBytes,
): (readonly RetainedUnit[])[] {
  const all = queues.flatMap((units, id) =>
    units.map(({ logTimeMs }, at) => ({ id, at, logTimeMs, cost: cost(units, at) })),
  );
  all.sort((x, y) => y.logTimeMs - x.logTimeMs || x.id - y.id || y.at - x.at);
  const staying = all.filter((_, at) => all.slice(0, at + 1).reduce((sum, one) => sum + one.cost, 0) <= budget);
  return queues.map((units, id) => units.slice(units.length - staying.filter((one) => one.id === id).length));
}

function expectedUnits(given: Scenario): (readonly RetainedUnit[])[] {
  const before = queuesOf(build(given));
  const byTopic = given.retentions.map((one, topic) => {
    const left = times(3, (queueId) => {
      const units = before[3 * topic + queueId]?.retained?.units ?? [];
      const young = units.findIndex(({ logTimeMs }) => logTimeMs >= NOW_MS - (one?.retentionMs ?? NOW_MS));
      if (young < 0 || (given.queues[3 * topic + queueId]?.gap === 1 && given.expired > 1)) return [];
      return units.slice(Math.max(young, units.findLastIndex(({ position }) => position < SEGMENT) + 1));
    });
    return newest(left, one?.maxBytes ?? Number.POSITIVE_INFINITY, ownBytes);
  });

  // A topic without a retention is unread, and gets the units that the others leave.
  const only = (isUnread: boolean): (readonly RetainedUnit[])[] =>
    byTopic.flatMap((left, topic) => ((given.retentions[topic] === null) === isUnread ? left : left.map(() => [])));
  const set = newest(only(false), given.maxUnits, () => 1);
  const unread = newest(only(true), given.maxUnits - set.flat().length, () => 1);
  return set.map((units, at) => [...units, ...(unread[at] ?? [])]);
}

const trimOf = (state: BrokerStateMachine, expired = 1) =>
  entryOf(state, { type: 'cutCarried', position: SEGMENT, expired: expired * SEGMENT, asOf: state.appliedIndex });

test('a trim leaves the same retained messages, snapshot and digest with and without preparation', async () => {
  await fc.assert(
    fc.property(scenario, (given) => {
      Object.assign(StateLimits, { maxRetainedUnits: given.maxUnits });
      const expected = expectedUnits(given);
      const [prepared, unprepared] = [true, false].map((isPrepared) => {
        const state = build(given);
        const entry = trimOf(state, given.expired);
        const before = state.snapshot();
        if (isPrepared) prepare(state, entry);
        expect(state.snapshot()).toEqual(before);
        state.onSegmentStart(3 * SEGMENT);
        state.apply(entry);
        expect(queuesOf(state).map(({ retained }) => retained?.units ?? [])).toEqual(expected);
        expect([state.retained.size, state.retained.bytes]).toEqual([
          expected.flat().length,
          expected.reduce((sum, one) => sum + bytesOf(one), 0),
        ]);
        return [state.snapshot(), state.digest(), state.retained.uses()];
      });
      expect(prepared).toEqual(unprepared);
    }),
    { numRuns: 400 },
  );
});

/** One queue with retained batches of 1 byte, of which 10 fit into the quota. */
function aboveQuota(count: number): BrokerStateMachine {
  const units = times(count, () => ({ position: 0, sizeBytes: 1, ageMs: 0 })).map((one, i) => ({
    ...one,
    position: 3 * SEGMENT + i,
  }));
  const queues = times(6, (i) => ({ units: i === 0 ? units : [], gap: 0 as const }));
  return build({ retentions: [{ retentionMs: 1_000, maxBytes: 10 }, null], queues, maxUnits: 0, expired: 1 });
}

test('the preparation of a trim pauses, and apply does not look at retained messages again', () => {
  const state = aboveQuota(30_000);
  const entry = trimOf(state);
  expect(Array.from(state.prepare(entry) ?? []).length).toBeGreaterThan(5);
  const lookUps = vi.spyOn(state.retentions, 'of');
  state.apply(entry);
  expect([lookUps.mock.calls.length, state.retained.size]).toEqual([0, 10]);
});

test('a trim does not use what was prepared for another entry, or before a restore', () => {
  const state = aboveQuota(20);
  prepare(state, { ...trimOf(state), index: state.appliedIndex + 9 });
  apply(state, { type: 'retentionSet', name: 't0', retentionMs: 1_000, maxBytes: 15 });
  state.apply(trimOf(state));
  expect([state.retained.size, queuesOf(state)[0]?.logMinOffset]).toEqual([15, 20]);

  const restored = aboveQuota(20);
  prepare(restored, trimOf(restored));
  restored.restore(restored.snapshot());
  restored.apply(trimOf(restored));
  expect((queuesOf(restored)[0] as QueueState).retained?.messages).toBe(10);
  expect(queuesOf(restored)[0]?.logMinOffset).toBe(20);
});

test.each([0, 7, 8, 40_000])('the note of a segment has the %i queues that grew', (count) => {
  const state = stateWith(2, 1 + Math.ceil(count / 2));
  const grown = queuesOf(state).slice(1, 1 + count);
  for (const one of grown) one.nextOffset = 1 + one.queueId ** 3;
  state.onSegmentStart(5 * SEGMENT);
  const offsets = grown.flatMap(({ topic, queueId, nextOffset }) => [queueKey(topic.id, queueId), nextOffset]);
  expect(
    Buffer.compare(state.segments.starts[0]?.packed ?? Buffer.of(), plainPackr.pack([5 * SEGMENT, NOW_MS, offsets])),
  ).toBe(0);
  expect(grown.every((one) => one.notedOffset === one.nextOffset)).toBe(true);
});

test('the sums of a retained queue follow its units when some are replaced', async () => {
  const put = fc.record({ at: fc.nat(), units: fc.array(unit, { minLength: 1, maxLength: 4 }) });
  await fc.assert(
    fc.property(fc.array(put), (puts) => {
      const retained = new RetainedQueue(new RunReader());
      for (const { at, units } of puts) {
        const from = at % (retained.end + 1);
        retained.put(
          units.map((one, i) => ({
            ...one,
            baseOffset: from + i,
            count: 1,
            referencePosition: 0,
            tagBloom: 0,
            logTimeMs: 0,
          })),
        );
        expect([retained.bytes, retained.messages]).toEqual([bytesOf(retained.units), retained.units.length]);
      }
    }),
  );
});
