/** Work for thousands of sessions pauses, and no session is served wrongly before its step. */

import { expect, test } from 'vitest';
import { times } from '../../../../bench/turns/states.ts';
import { recordOf, type TopicState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { ProducerSessions } from '../../../../src/broker/sending/transactions/producer-sessions.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { SecuredBroker } from '../../../tools/support/broker/secured.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { FakeSession } from '../../../tools/support/fake-session.ts';
import { newTopic } from '../../../tools/support/topic-requests.ts';

const POP = {
  topic: 'T',
  group: 'g',
  queueId: -1,
  maxMessages: 1,
  maxBytes: 1_024,
  invisibleMs: 60_000,
  waitMs: 10_000,
} as const;

/** The user `app` has 1,000 sessions that know the route of T. */
function start() {
  const secured = new SecuredBroker();
  const { harness } = secured;
  const admin = harness.session('admin');
  harness.ask(admin, Op.topicPut, newTopic(harness, 'T'));
  secured.put('app', ['Sub Topic:T', 'Sub Group:g']);
  const sessions = times(1_000, () => harness.session('app'));
  for (const session of sessions) harness.request(session, Op.route, { topics: ['T'] });
  harness.clock.runDeferred();
  const last = sessions.at(-1) as FakeSession;
  const record = recordOf(harness.machine.topics.named('T') as TopicState);
  return {
    secured,
    harness,
    admin,
    sessions,
    last,
    /** Sends a message and wakes its waiters, in turns too small for a pass over all sessions. */
    send: () => {
      harness.turn.steps = 40;
      harness.sent(admin, 'T', 0, makeBatch());
      for (let turn = 0; turn < 2; turn++) harness.clock.endTurn();
    },
    pop: (session = last) =>
      harness.request(session, Op.pop, { ...POP, maxAttempts: 16, from: 'first', ordered: false, tagHashes: [] }),
    publish: (name: string, perm: number) => harness.routing.publishTopic({ ...record, name, perm }, 1),
  };
}

test('parked pulls that lose their permission are refused over several turns, also within one session', () => {
  const { secured, harness, sessions } = start();
  const first = sessions[0] as FakeSession;
  const ids = times(1_000, () => harness.pull(first, { waitMs: 10_000 }));
  secured.put('app', []);
  expect(first.answerCount).toBeLessThan(500);
  harness.clock.runDeferred();
  expect(new Set(ids.map((id) => first.answers.get(id)))).toEqual(new Set(['NO_PERMISSION']));
  expect(harness.broker.gauges.waiters).toBe(0);
});

test('a withdrawn permission stops the requests and deliveries of a session whose step has not come', () => {
  const { secured, harness, last, send, pop } = start();
  const ids = [harness.pull(last, { waitMs: 10_000 }), pop()];
  secured.put('app', []);
  expect(ids.map((id) => last.answers.get(id))).toEqual([undefined, undefined]);
  send();
  ids.push(harness.pull(last, {}));
  expect(ids.map((id) => last.answers.get(id))).toEqual(times(3, () => 'NO_PERMISSION'));
  harness.clock.runDeferred();
  expect(last.raws.size).toBe(0);
});

test('sessions that close with outdated rights do not shield a later session from a second change', () => {
  const { secured, harness, sessions } = start();
  secured.put('app', ['Sub Topic:T']);
  const staying = harness.session('app');
  expect(staying.answers.get(harness.pull(staying, { waitMs: 10_000 }))).toBeUndefined();
  for (const session of sessions) harness.broker.closed(session);
  secured.put('app', []);
  expect(staying.answers.get(harness.pull(staying, {}))).toBe('NO_PERMISSION');
});

test('a pop that is being served when its permission is withdrawn gets no messages', () => {
  const { secured, harness, last, send, pop } = start();
  send();
  const id = pop();
  secured.put('app', []);
  harness.replica.settle();
  expect(last.answers.get(id)).toMatchObject({ count: 0 });
});

test('the sessions of a disabled user are muted at once and end in turns, even if the user is enabled again', () => {
  const { secured, harness, sessions, last } = start();
  secured.put('app', [], { enabled: false });
  expect([sessions.every(({ isMuted }) => isMuted), last.ended]).toEqual([true, []]);
  secured.put('app', []);
  harness.clock.runDeferred();
  expect(new Set(sessions.map(({ ended }) => ended.join()))).toEqual(
    new Set(['AUTHENTICATION_FAILED: user "app" was disabled']),
  );
});

test('the parked pop of a muted session leaves the message to another session', () => {
  const { secured, harness, admin, sessions, last, send, pop } = start();
  const [muted, other] = [pop(), pop(admin)];
  // The user keeps its permissions, so only the login is invalid.
  for (const session of sessions) session.identity = { user: 'app', storedKey: 'a former password', tls: undefined };
  secured.put('app', ['Sub Topic:T', 'Sub Group:g']);
  send();
  harness.replica.settle();
  expect([last.isMuted, last.ended]).toEqual([true, []]);
  expect(last.answers.get(muted)).toMatchObject({ count: 0 });
  harness.clock.runDeferred();
  harness.replica.settle();
  expect(admin.answers.get(other)).toMatchObject({ count: 1, attempts: 0 });
});

test('the changes of many users in one turn share its budget', () => {
  const secured = new SecuredBroker();
  const names = times(500, (i) => `user-${i}`);
  for (const name of names) secured.put(name, []);
  const sessions = names.map((name) => secured.harness.session(name));
  secured.harness.turn.steps = 100;
  for (const name of names) secured.put(name, [], { enabled: false });
  expect(sessions.every(({ isMuted }) => isMuted)).toBe(true);
  expect(sessions.filter(({ ended }) => ended.length > 0).length).toBeLessThan(100);
  secured.harness.clock.runDeferred();
  expect(sessions.every(({ ended }) => ended.length === 1)).toBe(true);
});

test('a route change reaches all sessions over several turns, and none gets an outdated route', () => {
  const { harness, sessions, last, publish } = start();
  publish('T', 4);
  expect(last.pushes).toEqual([]);
  publish('T', 2);
  harness.clock.runDeferred();
  const newest = { brokers: [], topics: harness.routing.route(['T']).topics };
  for (const { pushes } of sessions) expect(pushes.at(-1)).toEqual(newest);
  for (const push of last.pushes) expect(push).toEqual(newest);
});

test('the changes of many topics in one turn share its budget', () => {
  const { harness, sessions, publish } = start();
  const first = sessions[0] as FakeSession;
  for (let i = 0; i < 100; i++) publish(`other-${i}`, 6);
  publish('T', 4);
  expect(first.pushes).toEqual([]);
  harness.clock.runDeferred();
  expect(first.pushes).toHaveLength(1);
});

test('a closed broker pushes no routes and ends no sessions', () => {
  const { secured, harness, last } = start();
  harness.routing.setLeader(9, 1);
  secured.put('app', [], { enabled: false });
  harness.broker.close();
  harness.clock.runDeferred();
  expect([last.pushes, last.ended]).toEqual([[], []]);
});

test('silent producer sessions are removed over several turns, and do not keep a live one out meanwhile', () => {
  const clock = new FakeClock();
  const producers = new ProducerSessions(clock, countingScheduler(clock, 2_000), 1_000, 30_000);
  for (const host of ['10.0.0.1', '127.0.0.1']) {
    const session = Object.assign(new FakeSession(), { address: `${host}:1` });
    for (let i = 0; i < (host === '10.0.0.1' ? 5_000 : 22_000); i++) producers.heard(`g${i}`, session);
  }
  const others = Object.assign(new FakeSession(), { address: '10.0.0.2:1' });
  for (let i = 0; i < 3_000; i++) producers.heard(`g${i}`, others);
  expect(producers.size).toBe(30_000);
  clock.advance(1_001);
  expect(producers.heard('g0', new FakeSession())).toBe(true);
  expect(producers.size).toBe(27_000);
  clock.runDeferred();
  expect(producers.size).toBe(1);
});
