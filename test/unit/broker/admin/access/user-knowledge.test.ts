import { expect, test } from 'vitest';
import { UserKnowledge } from '../../../../../src/broker/admin/access/user-knowledge.ts';
import { FakeClock } from '../../../../tools/support/fake-clock.ts';

function start() {
  const clock = new FakeClock();
  const state = { isDone: false, mayLackUsers: true };
  const knowledge = new UserKnowledge(clock, state, () => state.mayLackUsers);
  return { clock, state, read: () => ({ isComplete: knowledge.isComplete, isAwaited: knowledge.isAwaited }) };
}

test('users wait until the log is applied and another group has the same users', () => {
  const { state, read } = start();
  expect(read()).toEqual({ isComplete: false, isAwaited: true });
  state.isDone = true;
  expect(read()).toEqual({ isComplete: false, isAwaited: true });
  state.mayLackUsers = false;
  expect(read()).toEqual({ isComplete: true, isAwaited: false });
});

test('the wait ends after 5 s, and a failed login is final then, if the log is applied', () => {
  const { clock, state, read } = start();
  clock.advance(4_999);
  expect(read().isAwaited).toBe(true);
  clock.advance(1);
  expect(read()).toEqual({ isComplete: false, isAwaited: false });
  state.isDone = true;
  expect(read()).toEqual({ isComplete: true, isAwaited: false });
});
