import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { MAX_ALL_UNFINISHED_FRAMES, MAX_UNFINISHED_FRAMES } from '../../../src/gateway/large-frames.ts';
import { ERRORS } from '../../../src/protocol/errors.ts';
import { Op, PushKind } from '../../../src/protocol/operations.ts';
import { newTopic } from '../../tools/support/topic-requests.ts';
import { JOIN, QUEUES, shapeOf, world } from './large-world.ts';

test('a large assignment takes many turns; later frames of its session follow it, and other sessions do not wait', async () => {
  const { client, finish, epoch } = await world();
  const [member, other] = [client(), client()];
  member.ask(Op.groupJoin, JOIN);
  for (const { ask } of [member, other]) ask(Op.ping, {});
  const pong = { logTimeMs: expect.any(Number) };
  expect([member.read(), other.read()]).toEqual([[], [pong]]);
  expect(finish()).toBeGreaterThan(4);
  const [assignment, ...rest] = member.read();
  expect([shapeOf(assignment), rest]).toEqual([[epoch(), QUEUES, 0], [pong]]);
});

test('an assignment has the queues of its epoch, and of the changes during its steps the member gets only the last', async () => {
  const { leader, client, finish, epoch } = await world();
  const member = client();
  member.ask(Op.groupJoin, JOIN);
  const first = epoch();
  for (const name of ['n', 'o']) {
    leader.join(leader.session(), 'g', name);
    leader.clock.runDeferred();
  }
  finish();
  const revoked = [...(leader.machine.groups.named('g')?.owned.values() ?? [])].filter(({ target }) => target !== 'm');
  expect(revoked.length).toBeGreaterThan(QUEUES / 2);
  expect(member.read().map(shapeOf)).toEqual([
    [first, QUEUES, 0],
    [epoch(), QUEUES, revoked.length],
  ]);
});

test('a member that comes back on a congested connection gets its assignment once, when that has drained', async () => {
  const { leader, client, finish, epoch } = await world();
  leader.join(leader.session(), 'g', 'm');
  const member = client();
  member.ask(Op.groupDescribe, { group: 'g' });
  for (let i = 0; i < 2; i++) member.ask(Op.groupHeartbeat, { group: 'g', member: 'm', epoch: 0 });
  finish();
  const [, first, second, ...pushes] = member.read();
  expect([first, second, pushes.map(shapeOf)]).toEqual([
    { assignment: null },
    { assignment: null },
    [[epoch(), QUEUES, 0]],
  ]);
});

test('a pull waits for an unfinished frame, and is answered after it', async () => {
  const { client, finish } = await world();
  const member = client();
  member.ask(Op.groupJoin, JOIN);
  const wishes = { maxBytes: 1, maxMessages: 1, waitMs: 0, tagHashes: [] };
  member.ask(Op.pull, { topic: 'T', queueId: 0, offset: 0, group: '', member: '', epoch: 0, ...wishes });
  finish();
  expect(member.read()[1]).toMatchObject({ batches: [] });
});

test('frames of several sessions are finished one after the other, so that few are in memory at a time', async () => {
  const { leader, client, clock } = await world();
  const clients = [client(), client(), client()];
  for (const { ask } of clients) ask(Op.topicList, { topics: [] });
  const turns = clients.map(({ connection }) => {
    let count = 0;
    for (; connection.sent.length === 0; count++) {
      clock.endTurn();
      leader.clock.runDeferred();
    }
    return count;
  });
  expect(Math.min(...turns)).toBeGreaterThan(2);
});

test('a heartbeat during the push of an assignment does not cause a second push', async () => {
  const { leader, client, finish, epoch } = await world();
  const member = client();
  member.ask(Op.groupJoin, JOIN);
  finish();
  member.read();
  const known = epoch() as number;
  leader.join(leader.session(), 'g', 'n');
  leader.clock.runDeferred();
  member.ask(Op.groupHeartbeat, { group: 'g', member: 'm', epoch: known });
  finish();
  expect(member.read()).toMatchObject([{ epoch: epoch() }, { assignment: null }]);
});

test('a session that has drained gets its assignment at once, also while others are notified in steps', async () => {
  const { leader, client, clock, epoch } = await world();
  const member = client();
  member.ask(Op.groupJoin, JOIN);
  const pushes = vi.spyOn(member.session, 'pushInSteps');
  leader.join(leader.session(), 'g', 'n');
  leader.join(leader.session(), 'other', 'a');
  leader.clock.runDeferred();
  // The telling of the other group stops after the first member.
  leader.clock.defer = () => undefined;
  leader.join(leader.session(), 'other', 'b');
  while (member.connection.sent.length === 0) clock.endTurn();
  expect(pushes).toHaveBeenCalledOnce();
  while (member.session.congested) clock.endTurn();
  expect(member.read().at(-1)).toMatchObject({ epoch: epoch() });
});

test('an assignment that the member has missed is sent again, although its session is congested at each heartbeat', async () => {
  const { client, finish, epoch } = await world();
  const member = client();
  member.ask(Op.groupJoin, JOIN);
  finish();
  member.ask(Op.topicList, { topics: [] });
  member.ask(Op.groupHeartbeat, { group: 'g', member: 'm', epoch: 0 });
  finish();
  expect(member.read().at(-1)).toMatchObject({ epoch: epoch() });
});

test('a session that always has too many unfinished frames does not hold up the others', async () => {
  const { client, clock, pushLong } = await world();
  const [greedy, other] = [client(), client()];
  for (let i = 0; i < MAX_UNFINISHED_FRAMES; i++) pushLong(greedy.session);
  other.ask(Op.topicList, { topics: [] });
  for (let turn = 0; turn < 200 && other.connection.sent.length === 0; turn++) {
    pushLong(greedy.session);
    clock.endTurn();
  }
  expect(other.read()).toHaveLength(1);
});

test('a defect in a later step closes only that connection', async () => {
  const { client, clock } = await world();
  const [{ connection, session }, other] = [client(), client()];
  session.pushInSteps(PushKind.assignment, function* () {
    yield;
    throw new Error('defect');
  });
  clock.endTurn();
  expect([connection.closed, connection.sent, other.connection.closed]).toEqual([true, [], false]);
});

test('a session has a bounded number of unfinished frames', async () => {
  const { client, pushLong } = await world();
  const { session, connection } = client();
  for (let i = 0; i < MAX_UNFINISHED_FRAMES + 2; i++) pushLong(session);
  expect(connection.sent.length).toBe(2);
});

test('the lists of one session are built one after the other, so that none has to be finished in one turn', async () => {
  const { client, finish } = await world();
  const { ask, read } = client();
  for (let i = 0; i < MAX_UNFINISHED_FRAMES + 2; i++) ask(Op.topicList, { topics: [] });
  expect(read()).toEqual([]);
  finish();
  expect(read()).toHaveLength(MAX_UNFINISHED_FRAMES + 2);
});

test('frames that wait behind an unfinished one count against the bound of the connection', async () => {
  const { client, clock } = await world({ maxConnectionBufferBytes: 100 });
  const { ask, connection, session } = client();
  ask(Op.topicList, { topics: [] });
  for (let i = 0; i < 30; i++) ask(Op.ping, {});
  clock.endTurn();
  expect([connection.closed, connection.sent.length, session.congested]).toEqual([true, 0, false]);
});

test('a session that is ended gets its unfinished frames before the reason', async () => {
  const { client, finish, pushLong } = await world();
  const { ask, read, session, connection } = client();
  ask(Op.topicList, { topics: [] });
  session.end('NO_PERMISSION', 'why');
  session.push(PushKind.goAway, { error: 0, detail: 'too late' });
  pushLong(session);
  expect([read(), connection.closing]).toEqual([[], false]);
  finish();
  expect([read(), connection.closing]).toMatchObject([[{ topics: [{ topic: 'T' }] }, { detail: 'why' }], true]);
});

test('a muted session is not served, and gets only its earlier frames and the reason of its end', async () => {
  const { client, finish } = await world();
  const { ask, read, session, connection } = client();
  ask(Op.topicList, { topics: [] });
  session.mute();
  ask(Op.ping, {});
  session.push(PushKind.goAway, { error: 0, detail: 'too late' });
  finish();
  expect([read(), connection.closing]).toMatchObject([[{ topics: [{ topic: 'T' }] }], false]);
  session.end('AUTHENTICATION_FAILED', 'why');
  session.end('AUTHENTICATION_FAILED', 'again');
  expect([read(), connection.closing]).toMatchObject([[{ detail: 'why' }], true]);
});

test('a stopping gateway closes a connection when its unfinished frames are sent', async () => {
  const { client, gateway, finish } = await world();
  const { ask, read, connection } = client();
  ask(Op.topicList, { topics: [] });
  void gateway.drain(10_000);
  await nextTurn();
  expect(connection.closing).toBe(false);
  finish();
  await nextTurn();
  expect([connection.closing, read().length]).toEqual([true, 2]);
});

test('a request whose answer cannot be built is refused', async () => {
  const { leader, client } = await world();
  const { ask, read } = client();
  leader.ask(leader.session(), Op.topicPut, newTopic(leader, 'U'));
  leader.join(leader.session(), 'g', 'm', ['U']);
  vi.spyOn(leader.machine.topics, 'queue').mockImplementation(() => {
    throw new Error('defect');
  });
  ask(Op.groupDescribe, { group: 'g' });
  expect(read()).toMatchObject([{ kind: 'error' }]);
});

test('a client that is turned away gets its unfinished frames before the reason', async () => {
  const { client, finish } = await world();
  const { ask, read, connection } = client();
  ask(Op.topicList, { topics: [] });
  connection.receive(Uint8Array.of(9));
  finish();
  expect([read(), connection.closing]).toMatchObject([
    [{ topics: [{ topic: 'T' }] }, { error: ERRORS.BAD_REQUEST.number }],
    true,
  ]);
});

test('all sessions together have a bounded number of unfinished frames', async () => {
  const { client, gateway, finish, pushLong } = await world();
  const closed = client();
  pushLong(closed.session, 1);
  closed.connection.destroy();
  const clients = Array.from({ length: MAX_ALL_UNFINISHED_FRAMES + 2 }, client);
  for (let round = 1; round <= 2; round++) {
    for (const { session } of clients) pushLong(session, 1);
    expect([gateway.counts().pendingRequests, clients.filter(({ session }) => !session.congested).length]).toEqual([
      MAX_ALL_UNFINISHED_FRAMES,
      2,
    ]);
    finish();
    expect(clients.every(({ connection }) => connection.sent.length === round)).toBe(true);
  }
});

test('frames that wait behind an unfinished one count against the bound for all clients', async () => {
  const { client, clock } = await world({ maxBufferBytes: 100 });
  const { ask, connection } = client();
  ask(Op.topicList, { topics: [] });
  for (let i = 0; i < 30; i++) ask(Op.ping, {});
  clock.advance(1_000);
  expect(connection.closed).toBe(true);
});
