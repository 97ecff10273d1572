import { expect, test } from 'vitest';
import { led } from './led-scenario.ts';

test('the wait for the disk begins with the proposal, not with the tick before it', () => {
  const scenario = led();
  const leader = scenario.at(1);
  const startMs = scenario.nowMs;
  leader.tick(startMs);
  leader.raft.setTime(startMs + 90);
  leader.propose();
  for (let ticks = 0; ticks < 100 && leader.raft.role === 'leader'; ticks++) {
    leader.tick(leader.raft.dueMs);
    // The followers answer, so that only the disk can end the term.
    if (leader.raft.role === 'leader') scenario.deliver();
  }
  expect(leader.nowMs - startMs).toBe(1090);
});

test('setTime() does nothing that is due, and the next tick does it', () => {
  const scenario = led();
  const leader = scenario.at(1);
  leader.propose();
  leader.raft.setTime(scenario.nowMs + 5000);
  expect(leader.raft.role).toBe('leader');
  leader.tick(scenario.nowMs + 5000);
  expect(leader.raft.role).toBe('follower');
});
