import { expect, test } from 'vitest';
import { queueKey } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../../src/broker/limits.ts';
import { decodeCommand } from '../../../../../../src/broker/state/commands.ts';
import type { PopRequest } from '../../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../../tools/support/topic-requests.ts';

const WANTED = { group: 'g', topic: 'T', queueId: -1, maxBytes: 1_024, maxMessages: 1, tagHashes: [], ordered: false };
const POP: PopRequest = { ...WANTED, from: 'last', waitMs: 0, invisibleMs: 30_000, maxAttempts: 16 };
/** Three entries of start offsets. */
const QUEUES = 4_100;
/** One queue of each entry, and the highest. */
const FILLED = [0, 3_000, QUEUES - 2, QUEUES - 1];
const EMPTY = expect.objectContaining({ count: 0 });

function leaderWith(queues = QUEUES) {
  const leader = BrokerHarness.ready({ T: queues, other: 1 });
  const { replica, machine, clock } = leader;
  clock.runDeferred();
  const session = leader.session();
  return {
    leader,
    session,
    fill(queueIds: number[]): void {
      for (const queueId of queueIds) leader.sent(session, 'T', queueId, makeBatch({ count: 5 }));
    },
    pop(own: Partial<PopRequest> = {}): () => unknown {
      const id = leader.request(session, Op.pop, { ...POP, ...own });
      clock.runDeferred();
      return () => session.answers.get(id);
    },
    finish(): void {
      do {
        replica.settle();
        clock.runDeferred();
      } while (!replica.allApplied());
    },
    offsets: (queueIds: number[], group = 'g') =>
      queueIds.map((id) => machine.groups.named(group)?.offsets.get(queueKey(1, id))),
  };
}

test('a large start has small entries, and the pop waits for all', () => {
  const { leader, fill, pop, finish, offsets } = leaderWith();
  const { replica } = leader;
  fill(FILLED);
  const answer = pop();
  const sizes: unknown[] = [];
  while (!replica.allApplied()) {
    expect(answer()).toBeUndefined();
    for (let index = replica.appliedIndex() + 1; index <= replica.closeGroup(); index++) {
      const command = decodeCommand(replica.entry(index).body);
      if (command.type === 'offsetStart') sizes.push(command.offsets.length);
    }
    replica.commit();
  }
  finish();
  expect(sizes).toEqual([2_000, 2_000, 100]);
  expect(answer()).toEqual(EMPTY);
  expect(offsets(FILLED)).toEqual([5, 5, 5, 5]);
});

test('the group gets a message that is stored between two entries of its start', () => {
  const { leader, session, fill, pop, finish } = leaderWith();
  fill(FILLED);
  const answer = pop();
  leader.send(session, 'T', 3_000, makeBatch());
  finish();
  expect(answer()).toMatchObject({ queueId: 3_000, baseOffset: 5, count: 1 });
});

/** The leader changes after the first entry, and the second one is lost. @returns the answer to the repeated pop */
function popAcrossFailover({ leader: { replica }, pop, finish }: ReturnType<typeof leaderWith>): unknown {
  const first = pop();
  replica.commit();
  replica.follow(2);
  expect(first()).toBe('OUTCOME_UNKNOWN');
  replica.truncateFrom(replica.appliedIndex() + 1);
  replica.leadReady(3);
  const second = pop();
  finish();
  return second();
}

test('the next leader finishes a start without giving the group any history', () => {
  const parts = leaderWith();
  parts.fill(FILLED);
  expect(popAcrossFailover(parts)).toEqual(EMPTY);
  expect(parts.offsets(FILLED)).toEqual([5, 5, 5, 5]);
});

test('the next leader still gives the group all messages of queues that were added after it began', () => {
  const parts = leaderWith(1);
  parts.pop();
  parts.finish();
  parts.leader.ask(parts.session, Op.topicPut, changedTopic(parts.leader, 'T', { queues: QUEUES }));
  parts.fill([1, 3_000, QUEUES - 1]);
  expect(popAcrossFailover(parts)).toMatchObject({ baseOffset: 0, count: 1 });
  expect(parts.offsets([1, 3_000, QUEUES - 1])).toEqual([0, 0, 0]);
});

test.each([1, 2])('a group that is deleted after %i entries of its start gets no history', (entries) => {
  const { leader, session, fill, pop, finish, offsets } = leaderWith();
  fill(FILLED);
  const answer = pop();
  if (entries === 2) leader.replica.commit();
  const deletion = leader.request(session, Op.groupDelete, { group: 'g', deadLetters: true });
  finish();
  expect(session.answers.get(deletion)).toBeTypeOf('object');
  expect(answer()).toEqual(EMPTY);
  expect(offsets(FILLED)).toEqual([5, 5, 5, 5]);
});

test('a group that is deleted after its start begins again', () => {
  const { leader, session, fill, pop, finish, offsets } = leaderWith(2);
  pop();
  finish();
  leader.ask(session, Op.groupDelete, { group: 'g', deadLetters: true });
  leader.ask(session, Op.groupResetOffset, { group: 'g', topic: 'other', queueId: 0, offset: 0 });
  fill([1]);
  pop();
  finish();
  expect(offsets([0, 1])).toEqual([0, 5]);
});

test('a start keeps the offset of a reset that entered the log just before it', () => {
  const { leader, session, fill, pop, finish } = leaderWith(1);
  fill([0]);
  leader.request(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 2 });
  const answer = pop();
  finish();
  expect(answer()).toMatchObject({ baseOffset: 2, count: 1 });
});

test("a stream's start keeps the offset of such a reset, too", async () => {
  const { leader, session, fill, finish, offsets } = leaderWith(1);
  fill([0]);
  const member = { group: 'g', member: 'a@1', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  const id = leader.request(session, Op.groupJoin, { ...member, begin: { from: 'last', timeMs: 0 } });
  leader.replica.settle();
  leader.request(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 2 });
  for (let turn = 0; turn < 10; turn++) {
    await new Promise(setImmediate);
    finish();
  }
  expect(session.answers.get(id)).toMatchObject({ queues: [{ committedOffset: 2 }] });
  expect(offsets([0])).toEqual([2]);
});

test('a start gives no history to a group whose deletion entered the log just before it', () => {
  const { leader, session, fill, pop, finish, offsets } = leaderWith(1);
  fill([0]);
  leader.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 2 });
  leader.request(session, Op.groupDelete, { group: 'g', deadLetters: true });
  const answer = pop();
  finish();
  expect(answer()).toEqual(EMPTY);
  expect(offsets([0])).toEqual([5]);
});

test('a start ends when its topic is deleted, although another topic gets the name', () => {
  const { leader, session, pop, finish } = leaderWith();
  const answer = pop();
  leader.request(session, Op.topicPut, deletedTopic(leader, 'T'));
  leader.request(session, Op.topicPut, newTopic(leader, 'T'));
  finish();
  expect(answer()).toBe('TOPIC_NOT_FOUND');
  expect(leader.machine.groups.offsetCount).toBe(0);
});

test('a start that met the maximum number of offsets gives the group no history later', () => {
  const { leader, fill, pop, finish } = leaderWith(4);
  const limits = StateLimits as { maxOffsets: number };
  const { maxOffsets } = limits;
  fill([0, 1, 2, 3]);
  limits.maxOffsets = 2;
  try {
    const refused = pop();
    finish();
    expect(refused()).toBe('TOO_MANY');
  } finally {
    limits.maxOffsets = maxOffsets;
  }
  const answer = pop();
  finish();
  expect(answer()).toEqual(EMPTY);
  expect(leader.machine.groups.offsetCount).toBe(4);
});

test('a pop from the first message gives its group an offset in empty queues, so that their backlog is kept', () => {
  const { fill, pop, finish, offsets } = leaderWith(2);
  fill([0]);
  const answer = pop({ from: 'first', young: true });
  finish();
  expect(answer()).toMatchObject({ baseOffset: 0, count: 1 });
  expect(offsets([0, 1])).toEqual([0, 0]);
});
