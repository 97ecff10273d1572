import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  apply,
  entryOf,
  NOW_MS,
  prepare,
  queuesOf,
  SEGMENT_BYTES,
  stateWith,
  times,
} from '../../../../../bench/turns/states.ts';
import { atOnce, NO_LIMIT } from '../../../../../src/base/task.ts';
import { FEATURE_LEVELS } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import type { Command } from '../../../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { Segments } from '../../../../../src/broker/storage/retention/state/segments.ts';

const { maxTrimPoints } = StateLimits;
const HOUR_MS = 3_600_000;
const trimTo = (position: number, expired = position): Command => ({
  type: 'trim',
  position,
  expired,
  asOf: 1e9,
  cause: 'age',
  isForced: true,
});

/** Ends a segment in which these queues grew. */
function fill(state: BrokerStateMachine, entryBytes = 1_000, queueIds = [0]): void {
  const queues = queuesOf(state);
  for (const [at, queue] of queues.entries()) if (queueIds.includes(at)) queue.nextOffset++;
  state.segments.grow(entryBytes);
  state.onSegmentStart((state.segments.bases.at(-1) ?? 0) + SEGMENT_BYTES);
}

const spansOf = (state: BrokerStateMachine): number[] =>
  state.trimPlaces().map((end, at, all) => (end - (all[at - 1] ?? 0)) / SEGMENT_BYTES);

test('each place that is left has the offsets of its time, also in a replica that was restored halfway', async () => {
  const segment = fc.record({ entryBytes: fc.nat(1_000), queueIds: fc.subarray([0, 1, 2, 3], { maxLength: 2 }) });
  await fc.assert(
    fc.property(fc.array(segment, { minLength: 100, maxLength: 150 }), (segments) => {
      const [state, restored] = [stateWith(2, 2), stateWith(0, 0)];
      const offsets = segments.map(({ entryBytes, queueIds }, at) => {
        if (at === 80) restored.restore(state.snapshot());
        for (const each of at < 80 ? [state] : [state, restored]) fill(each, entryBytes, queueIds);
        return queuesOf(state).map(({ nextOffset }) => nextOffset);
      });
      expect(state.trimPlaces()).toHaveLength(maxTrimPoints);
      expect(Buffer.compare(restored.snapshot(), state.snapshot())).toBe(0);
      for (const place of state.trimPlaces()) {
        const found = atOnce(state.segments.offsetsAt(place, NO_LIMIT));
        expect(queuesOf(state).map(({ topic, queueId }) => found.get(topic.id)?.[queueId] ?? 0)).toEqual(
          offsets[place / SEGMENT_BYTES - 1],
        );
        expect(restored.segments.baseOf(place - 1)).toBe(place - SEGMENT_BYTES);
      }
    }),
    { numRuns: 10 },
  );
});

test('ten times a long log has the same size of state, but for the list of its segments', () => {
  const state = stateWith(1, 200);
  const sizeAfter = (segments: number): number => {
    while (state.segments.bases.length < segments) fill(state, 1_000, times(200, Number));
    return state.snapshot().length;
  };
  expect(1.5 * sizeAfter(200)).toBeGreaterThan(sizeAfter(2_000));
  expect(Math.max(...spansOf(state))).toBeLessThanOrEqual(2_000 / 30);
});

test('a peak stays finely divided, and quiet times do not become one span', () => {
  const state = stateWith(1, 1);
  for (let at = 0; at < 1_000; at++) fill(state, at >= 100 && at < 120 ? 1e9 : 1e6);
  expect(times(20, (at) => state.segments.isStart((101 + at) * SEGMENT_BYTES))).not.toContain(false);
  expect(Math.max(...spansOf(state))).toBeLessThanOrEqual(1_000 / 16);
});

test('after a peak, quiet days keep their places, so that the first does not wait for the last', () => {
  const segments = new Segments({
    topics: stateWith(1, 1).topics,
    featureLevel: FEATURE_LEVELS.v14,
    setting: () => 72 * HOUR_MS,
  });
  const timesMs = [...times(maxTrimPoints, () => NOW_MS), ...times(16, (at) => NOW_MS + (at + 1) * 9 * HOUR_MS)];
  for (const [at, timeMs] of timesMs.entries()) {
    segments.grow(at < maxTrimPoints ? 1e9 : 1e3);
    segments.note((at + 1) * SEGMENT_BYTES, timeMs);
  }
  expect(segments.starts.slice(-16).map(({ logTimeMs }) => logTimeMs)).toEqual(timesMs.slice(-16));
});

test('an older feature level keeps every place, and after the upgrade they vanish gradually', () => {
  const tables = { topics: stateWith(1, 1).topics, featureLevel: FEATURE_LEVELS.v9 as number, setting: () => 0 };
  const segments = new Segments(tables);
  const counts = times(140, (at) => {
    if (at === 100) tables.featureLevel = FEATURE_LEVELS.v10;
    segments.note((at + 1) * SEGMENT_BYTES, NOW_MS);
    return segments.starts.length;
  });
  expect([counts[99], counts[100], counts.at(-1)]).toEqual([100, 99, maxTrimPoints]);
});

test.each([
  ['its start', 2, 5],
  ['the start of its queues', 1, 2],
])('a trim has no effect if the place of %s is merged after its preparation', (_, position, expired) => {
  const state = stateWith(1, 1);
  for (let at = 0; at < maxTrimPoints; at++) fill(state, at === 1 || at === 2 ? 1 : 1_000);
  const entry = entryOf(state, trimTo(position * SEGMENT_BYTES, expired * SEGMENT_BYTES));
  prepare(state, entry);
  fill(state);
  state.apply(entry);
  expect([state.startPosition(), queuesOf(state)[0]?.minOffset]).toEqual([0, 0]);
  apply(state, trimTo(3 * SEGMENT_BYTES));
  expect([state.startPosition(), queuesOf(state)[0]?.minOffset]).toEqual([3 * SEGMENT_BYTES, 3]);
});
