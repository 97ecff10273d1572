import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { times } from '../../../bench/turns/states.ts';
import type { QueueState } from '../../../src/broker/admin/topics/state/topics.ts';
import type { Session } from '../../../src/broker/requests/session.ts';
import { LargeResponses, MAX_UNFINISHED_FRAMES } from '../../../src/gateway/large-frames.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';
import { newTopic } from '../../tools/support/topic-requests.ts';
import { JOIN, QUEUES, shapeOf, world } from './large-world.ts';

type Client = ReturnType<Awaited<ReturnType<typeof world>>['client']>;

const MANY = MAX_UNFINISHED_FRAMES + 2;
const LAG = { group: 'g', topic: '' };

/** Stands for a large response that is under way. @returns a function that ends it */
function occupy(session: Session): () => Promise<void> {
  const asked = vi.spyOn(LargeResponses.prototype, 'hasCapacity', 'get');
  expect(session.hasCapacity).toBe(true);
  const responses = asked.mock.contexts[0] as LargeResponses;
  asked.mockRestore();
  const response = {};
  responses.began(response);
  return () => {
    responses.ended(response);
    return nextTurn();
  };
}

/** A world with a member of the group `g`, in which another session has a large response under way. */
async function crowded() {
  const made = await world();
  const member = made.client();
  member.ask(Op.groupJoin, JOIN);
  made.finish();
  member.read();
  const free = occupy(made.client().session);
  /** Ends that response, and lets everything finish. */
  const relieve = async (): Promise<void> => {
    await free();
    for (let turn = 0; turn < 200; turn++) made.clock.endTurn();
  };
  return { ...made, member, relieve };
}

/**
 * A world in which each lag of the large group `g` reads one queue's index. Calling an item of `reads` ends that read.
 */
async function withSlowLag() {
  const made = await world();
  const { leader, clock } = made;
  leader.sent(leader.session(), 'T', 0, makeBatch({ count: 1 }));
  leader.join(leader.session(), 'g', 'm');
  const reads: (() => void)[] = [];
  const queue = leader.machine.topics.named('T')?.queues[0] as QueueState;
  vi.spyOn(queue, 'readUnits').mockImplementation(() => new Promise((resolve) => reads.push(() => resolve(0))));
  const runTurns = async (): Promise<void> => {
    for (let turn = 0; turn < 200; turn++) {
      leader.replica.settle();
      leader.clock.runDeferred();
      await nextTurn();
      clock.endTurn();
    }
  };
  return { ...made, reads, runTurns };
}

test('no answer to many joins of one connection is finished at once, and all arrive', async () => {
  const { client, finish } = await world();
  const { ask, read } = client();
  for (let i = 0; i < MANY; i++) ask(Op.groupJoin, { ...JOIN, group: `g${i}` });
  expect(read()).toEqual([]);
  finish();
  expect(read().map((body) => shapeOf(body)[1])).toEqual(times(MANY, () => QUEUES));
});

test('the large lags of a connection are built and encoded one at a time', async () => {
  const { leader, client, clock, gateway } = await world();
  leader.sent(leader.session(), 'T', 0, makeBatch({ count: 1 }));
  leader.join(leader.session(), 'g', 'm');
  leader.clock.runDeferred();
  const deferred: (() => void)[] = [];
  leader.clock.defer = (resume) => void deferred.push(resume);
  const { ask, read } = client();
  // Each lag begins with the age of this queue's message.
  const begun = vi.spyOn(leader.machine.topics.named('T')?.queues[0] as QueueState, 'readUnits');
  for (let i = 0; i < MANY; i++) ask(Op.groupLag, { group: 'g', topic: '' });
  let [answers, mostUnderWay] = [0, 0];
  while (gateway.counts().pendingRequests > 0) {
    for (const resume of deferred.splice(0)) resume();
    await nextTurn();
    clock.endTurn();
    answers += read().length;
    mostUnderWay = Math.max(mostUnderWay, begun.mock.calls.length - answers);
  }
  expect([answers, mostUnderWay]).toEqual([MANY, 1]);
});

test('a large lag that waits for the disk delays no assignment, and no list of another connection', async () => {
  const { leader, client, runTurns, reads } = await withSlowLag();
  const [operator, member] = [client(), client()];
  operator.ask(Op.groupLag, LAG);
  await runTurns();
  expect(reads).toHaveLength(1);
  member.ask(Op.groupJoin, { ...JOIN, group: 'other' });
  member.ask(Op.groupList, {});
  await runTurns();
  expect([operator.read(), member.read()]).toMatchObject([[], [{ group: 'other' }, { groups: { length: 2 } }]]);
  reads[0]?.();
  await runTurns();
  expect(operator.read()).toMatchObject([{ queues: { length: leader.machine.topics.queueCount } }]);
});

test('connections rotate with large lags, and that of a closed connection is not built', async () => {
  const { client, runTurns, reads } = await withSlowLag();
  const [a, gone, b] = [client(), client(), client()];
  for (const { ask } of [a, a, gone, b]) ask(Op.groupLag, LAG);
  gone.connection.destroy();
  await runTurns();
  const answered: number[][] = [];
  for (const finishRead of reads) {
    finishRead();
    await runTurns();
    answered.push([a.read().length, b.read().length]);
  }
  expect(answered.map(String)).toEqual(['1,0', '0,1', '1,0']);
});

test('without capacity, lists and large answers wait, and small answers of the same connection pass them', async () => {
  const { leader, client, relieve } = await crowded();
  leader.ask(leader.session(), Op.topicPut, newTopic(leader, 'U', { queues: 8 }));
  const { ask, read, session } = client();
  ask(Op.groupJoin, { ...JOIN, group: 'large' });
  ask(Op.route, { topics: times(1_000, (i) => `t${i}`) });
  for (let i = 0; i < 2; i++) ask(Op.groupList, {});
  ask(Op.groupJoin, { ...JOIN, group: 'small', topics: ['U'] });
  ask(Op.route, { topics: ['U'] });
  expect([read(), session.congested]).toMatchObject([[{ group: 'small' }, { topics: [{ topic: 'U' }] }], false]);
  await relieve();
  expect(read()).toMatchObject([
    { group: 'large' },
    { topics: [] },
    { groups: { length: 3 } },
    { groups: { length: 3 } },
  ]);
});

test('without capacity, a heartbeat is answered, and the member later gets its newest assignment once', async () => {
  const { leader, member, relieve, epoch } = await crowded();
  const known = epoch() as number;
  for (const name of ['n', 'o']) {
    leader.join(leader.session(), 'g', name);
    member.ask(Op.groupHeartbeat, { group: 'g', member: 'm', epoch: known });
  }
  expect([member.read(), member.session.congested]).toEqual([[{ assignment: null }, { assignment: null }], false]);
  await relieve();
  expect(member.read().map((body) => shapeOf(body)[0])).toEqual([epoch()]);
});

test('a member that has left while its assignment waited gets none, but another member of its connection does', async () => {
  const { leader, member, relieve } = await crowded();
  leader.join(leader.session(), 'g', 'n');
  leader.join(leader.session(), 'other', 'm');
  leader.clock.runDeferred();
  member.ask(Op.groupHeartbeat, { group: 'other', member: 'm', epoch: 0 });
  member.ask(Op.groupLeave, { group: 'g', member: 'm' });
  member.read();
  await relieve();
  expect(member.read()).toMatchObject([{ group: 'other' }]);
});

test('a join that has waited does not take its member away from a newer connection', async () => {
  const { leader, client, finish } = await world();
  const [old, newer] = [client(), client()];
  const free = occupy(old.session);
  for (const { ask } of [old, newer]) ask(Op.groupJoin, JOIN);
  await free();
  finish();
  leader.join(leader.session(), 'g', 'n');
  leader.clock.runDeferred();
  finish();
  expect([old.read().length, newer.read().length]).toEqual([1, 2]);
});

test('of two joins that are applied together, the later one keeps the member although it is answered first', async () => {
  const { leader, client, finish } = await world();
  const [old, newer] = [client(), client()];
  const free = occupy(old.session);
  vi.spyOn(leader.replica, 'settle').mockImplementationOnce(() => undefined);
  for (const { ask } of [old, newer]) ask(Op.groupJoin, JOIN);
  for (let turn = 0; turn < 10; turn++) leader.clock.runDeferred();
  await free();
  finish();
  leader.join(leader.session(), 'g', 'n');
  leader.clock.runDeferred();
  finish();
  expect([old.read().length, newer.read().length]).toEqual([1, 2]);
});

test('a join that has waited is refused after a loss of leadership', async () => {
  const { leader, client, relieve } = await crowded();
  const { ask, read } = client();
  ask(Op.groupJoin, { ...JOIN, group: 'large' });
  leader.machine.onRoleChange({ role: 'follower', term: 99, leader: 2 });
  await relieve();
  expect(read()).toMatchObject([{ kind: 'error' }]);
});

test('waiting answers begin when the current one has ended, the sessions rotate, and no later answer overtakes them', async () => {
  const { client, clock } = await world();
  const [a, b, late, gone, muted] = times(5, () => client()) as [Client, Client, Client, Client, Client];
  const free = occupy(client().session);
  const begun: string[] = [];
  for (const [name, { session }] of Object.entries({ a1: a, a2: a, gone, b, muted }))
    session.whenCapacity(() => begun.push(name));
  gone.connection.destroy();
  muted.session.mute();
  clock.endTurn();
  expect(begun).toEqual([]);
  await free();
  late.session.whenCapacity(() => begun.push('late'));
  clock.endTurn();
  expect(begun).toEqual(['a1', 'b', 'late', 'a2']);
});

test('a stream of frames that do not wait does not starve a waiting answer', async () => {
  const { client, clock, pushLong } = await world();
  const [{ session }, other] = [client(), client()];
  const begin = vi.fn();
  pushLong(session, 3);
  other.session.whenCapacity(begin);
  for (let turn = 0; turn < 10; turn++) {
    pushLong(session, 3);
    clock.endTurn();
  }
  expect([begin.mock.calls.length, session.congested]).toEqual([1, true]);
});

test('closed connections give their capacity back, and a defect in a waiting answer closes only its connection', async () => {
  const { client, clock, pushLong } = await world();
  const full = times(3, () => client());
  for (const { session } of full) pushLong(session);
  const [faulty, other] = [client(), client()];
  faulty.session.whenCapacity(() => {
    throw new Error('defect');
  });
  expect(other.session.hasCapacity).toBe(false);
  for (const { connection } of full) connection.destroy();
  clock.endTurn();
  expect([faulty.connection.closed, other.session.hasCapacity]).toEqual([true, true]);
});

test('waiting route requests hold a bounded number of names, and the bound is free again after their answers', async () => {
  const { client, finish } = await world();
  const { ask, read, session } = client();
  const topics = times(60_000, (i) => `t${i}`);
  for (let round = 0; round < 2; round++) {
    const free = occupy(session);
    for (let i = 0; i < 6; i++) ask(Op.route, { topics });
    expect(read()).toHaveLength(3);
    await free();
    finish();
    expect(read()).toHaveLength(3);
  }
});
