import { expect, test } from 'vitest';
import { ProducerSessions } from '../../../../../src/broker/sending/transactions/producer-sessions.ts';
import { countingScheduler } from '../../../../tools/support/counting-scheduler.ts';
import { FakeClock } from '../../../../tools/support/fake-clock.ts';
import { FakeSession } from '../../../../tools/support/fake-session.ts';

const TIMEOUT_MS = 30_000;
const MAX = 20;

function start() {
  const clock = new FakeClock();
  return { clock, sessions: new ProducerSessions(clock, countingScheduler(clock, 2_000), TIMEOUT_MS, MAX) };
}
const from = (host: string): FakeSession => Object.assign(new FakeSession(), { address: `${host}:5` });
const fill = (sessions: ProducerSessions, session: FakeSession): boolean[] =>
  Array.from({ length: MAX }, (_, group) => sessions.heard(`g${group}`, session));

test('one machine, or one user on several, leaves capacity for the producers of others', () => {
  const { sessions } = start();
  expect(fill(sessions, from('10.0.0.1')).filter((heard) => heard)).toHaveLength(MAX - 2);
  expect(sessions.heard('more', from('10.0.0.1'))).toBe(false);
  expect(sessions.heard('other', from('10.0.0.2'))).toBe(true);

  const { sessions: users } = start();
  const login = (host: string, user: string) =>
    Object.assign(from(host), { identity: { user, storedKey: null, tls: undefined } });
  fill(users, login('10.0.0.1', 'u'));
  expect(users.heard('more', login('10.0.0.2', 'u'))).toBe(false);
  expect(users.heard('other', login('10.0.0.1', 'v'))).toBe(true);
});

test('silent members give up their places, and members with heartbeats stay', () => {
  const { clock, sessions } = start();
  const [one, two] = [from('10.0.0.1'), from('10.0.0.2')];
  fill(sessions, one);
  clock.advance(TIMEOUT_MS);
  expect(sessions.heard('g0', one)).toBe(true);
  clock.advance(1);
  expect(sessions.heard('new', two)).toBe(true);
  expect(sessions.size).toBe(2);
  expect([sessions.pick('g0'), sessions.pick('g1'), sessions.pick('new')]).toEqual([one, null, two]);
});

test('a muted session is not asked', () => {
  const { sessions } = start();
  const [muted, other] = [from('10.0.0.1'), from('10.0.0.2')];
  for (const session of [muted, other]) sessions.heard('g', session);
  muted.mute();
  expect([sessions.pick('g'), sessions.pick('g')]).toEqual([other, other]);
});
