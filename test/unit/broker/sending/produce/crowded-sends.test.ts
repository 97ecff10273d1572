import { expect, test } from 'vitest';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { ReplicationMode } from '../../../../../src/protocol/operations/send.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

const CROWD = 2_000;

test.each([
  ['their commit', false],
  ['all replicas', true],
])('a leader that steps down answers the sends that wait for %s once each, over several turns', (_, isCommitted) => {
  const broker = BrokerHarness.ready();
  const session = broker.session();
  broker.replica.inSync = false;
  const ids = Array.from({ length: CROWD }, () => broker.send(session, 'T', 0, makeBatch(), ReplicationMode.all));
  if (isCommitted) broker.replica.commit();
  expect(session.answerCount).toBe(0);
  broker.replica.follow(2);
  expect(session.answerCount).toBeLessThan(CROWD / 2);
  broker.clock.advance(0);
  expect([...session.answers.keys()]).toEqual(ids);
  expect(new Set(ids.map((id) => (session.answers.get(id) as number[])[0]))).toEqual(
    new Set([ERRORS.OUTCOME_UNKNOWN.number]),
  );
});

test('sends that still wait for their answer do not get the results of the entries that replace theirs', () => {
  const broker = BrokerHarness.ready();
  const [old, young] = [broker.session(), broker.session()];
  const firstIndex = broker.replica.positions.length + 1;
  for (let i = 0; i < CROWD; i++) broker.send(old, 'T', 0, makeBatch());
  // The answers stay unfinished until the test lets them continue.
  const paused: (() => void)[] = [];
  const { defer } = broker.clock;
  broker.clock.defer = (resume) => void paused.push(resume);
  broker.replica.follow(2);
  broker.clock.defer = defer;
  broker.replica.truncateFrom(firstIndex);
  broker.replica.leadReady(3);
  const ids = Array.from({ length: CROWD }, () => broker.send(young, 'T', 0, makeBatch()));
  broker.replica.commit();
  expect(old.answerCount).toBeLessThan(CROWD);
  for (const resume of paused) resume();
  broker.clock.advance(0);
  expect(ids.map((id) => (young.answers.get(id) as number[]).slice(0, 2))).toEqual(ids.map((_, offset) => [0, offset]));
  expect([...old.answers.values()]).toEqual(new Array(CROWD).fill([ERRORS.OUTCOME_UNKNOWN.number, -1, 0]));
});

test('a busy turn of sends that all replicas have stored is acknowledged at once', () => {
  const broker = BrokerHarness.ready();
  const session = broker.session();
  for (let i = 0; i < CROWD; i++) broker.send(session, 'T', 0, makeBatch(), ReplicationMode.all);
  broker.clock.defer = () => undefined;
  broker.replica.commit();
  expect(session.answerCount).toBe(CROWD);
});
