import { expect, test } from 'vitest';
import { entryOf, prepare, stateWith, times } from '../../../../../bench/turns/states.ts';
import { atOnce, NO_LIMIT } from '../../../../../src/base/task.ts';
import { copyWithoutTopic } from '../../../../../src/broker/admin/topics/state/topic-keys.ts';
import { queueKey, type TopicState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { OffsetRuns } from '../../../../../src/broker/jobs/pop/state/offset-runs.ts';

const QUEUES = 8_000;
const DELETE = { type: 'topicDelete', name: 't0' } as const;

/** The groups have sent back messages of t0, of t1, and of both. */
function sentBack() {
  const state = stateWith(2, QUEUES);
  const [t0 = [], t1 = []] = [1, 2].map((topicId) => times(QUEUES, (queueId) => [queueKey(topicId, queueId), 1, 3]));
  const groups = [
    ['first', ...t0],
    ['second', ...t1],
    ['both', ...t0, ...t1],
  ];
  state.retries.unpack([groups, []]);
  return state;
}

test('the deletion of a topic pauses for its sent-back messages, and leaves the state that an unprepared one does', () => {
  const [prepared, plain] = [sentBack(), sentBack()];
  const before = Buffer.from(prepared.snapshot());
  const entry = entryOf(prepared, DELETE);
  expect(prepared.prepare(entry)?.next().done).toBe(false);
  const other = sentBack();
  prepare(other, entry);
  expect(before.equals(other.snapshot())).toBe(true);
  other.apply(entry);
  plain.apply(entry);
  expect(Buffer.from(other.snapshot()).equals(plain.snapshot())).toBe(true);
  expect([1, 2].map((topicId) => other.retries.isSentBack('both', queueKey(topicId, 7), 3))).toEqual([false, true]);
});

test('a deletion does not use what was prepared for another entry', () => {
  const state = sentBack();
  atOnce(state.retries.prepareDrop(state.topics.named('t1') as TopicState, 1, NO_LIMIT));
  state.apply(entryOf(state, DELETE));
  expect([1, 2].map((topicId) => state.retries.isSentBack('both', queueKey(topicId, 7), 3))).toEqual([false, true]);
});

test('the preparation counts offsets, since they are what is limited', () => {
  const state = stateWith(1, QUEUES);
  const offsets = new OffsetRuns();
  offsets.add(0, 3);
  const table = new Map([
    ['g', new Map(times(QUEUES, (queueId) => [queueKey(1 + (queueId % 2), queueId), offsets] as const))],
  ]);
  const left = atOnce(copyWithoutTopic(table, state.topics.named('t0') as TopicState, ({ size }) => size, NO_LIMIT));
  expect([left?.size, left?.queues]).toEqual([(3 * QUEUES) / 2, QUEUES / 2]);
});
