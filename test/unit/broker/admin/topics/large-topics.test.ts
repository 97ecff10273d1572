import { expect, test, vi } from 'vitest';
import { apply, entryOf, prepare, stateWith } from '../../../../../bench/turns/states.ts';
import { Stopwatch } from '../../../../../bench/turns/stopwatch.ts';
import type { Command } from '../../../../../src/broker/state/commands.ts';
import { create } from '../../../../tools/support/commands.ts';

const update = (queues: number): Command => ({ type: 'topicUpdate', name: 'large', queues, perm: -1, replication: -1 });

test('the queues of a large topic are made in steps, and only its entry adds them', () => {
  const [prepared, plain] = [stateWith(0, 0), stateWith(0, 0)];
  for (const [command, before, after] of [
    [create('large', 30_000), 0, 30_000],
    [update(60_000), 30_000, 60_000],
  ] as const) {
    const watch = new Stopwatch();
    const entry = entryOf(prepared, command);
    prepare(prepared, entry, watch);
    expect([watch.stepsMs.length > 2, prepared.topics.queueCount]).toEqual([true, before]);
    for (const state of [prepared, plain]) state.apply(entry);
    const topic = prepared.topics.named('large');
    const fitting = topic?.queues.filter((queue, at) => queue.topic === topic && queue.queueId === at);
    expect([fitting?.length, prepared.topics.queueCount]).toEqual([after, after]);
  }
  expect(Buffer.from(prepared.snapshot()).equals(plain.snapshot())).toBe(true);
});

test('queues that were made for another entry do not disturb a topic', () => {
  const state = stateWith(0, 0);
  apply(state, create('large', 2));
  prepare(state, entryOf(state, update(5)));
  expect(state.topics.internal('%DLQ%g', 3).queues.map(({ queueId }) => queueId)).toEqual([0, 1, 2]);
});

test('a repeated creation frees the queues that were made for it', () => {
  const state = stateWith(0, 0);
  const once = {
    type: 'once',
    client: 1,
    number: 1,
    open: 0,
    redo: false,
    note: [],
    command: create('large', 10),
  } as Command;
  apply(state, once);
  apply(state, { type: 'topicDelete', name: 'large' });
  const discard = vi.spyOn(state.topics, 'discardQueues');
  apply(state, once);
  expect([state.topics.count, discard.mock.calls.length]).toEqual([0, 1]);
});
