import { expect, test } from 'vitest';
import type { AppendRequest } from '../../../src/raft/types.ts';
import { inFlight } from './led-scenario.ts';
import { Scenario } from './scenario.ts';

/** A rollout checks this before it stops the next replica. */
test('a follower is in step when it holds what its leader knew to be committed, not when it has merely heard of it', () => {
  const scenario = new Scenario();
  scenario.cluster(3, {});
  scenario.elect(1);
  scenario.settle();
  const follower = scenario.at(3).raft;
  expect([1, 2, 3].map((id) => [scenario.at(id).raft.isVoter, scenario.at(id).raft.holdsCommitted])).toEqual(
    Array(3).fill([true, true]),
  );

  const { term, commitIndex } = follower;
  expect(follower.confirmedIndex).toBe(commitIndex);
  // The follower rejects this append because of a gap, but learns the leader's commit index from it.
  const append: AppendRequest = {
    type: 'appendRequest',
    from: 1,
    to: 3,
    term,
    prevIndex: 89,
    prevTerm: term,
    firstIndex: 90,
    lastIndex: 89,
    groups: [],
    commitIndex: 80,
  };
  scenario.at(3).step(append);
  expect(append.prevIndex).toBeGreaterThan(commitIndex);
  expect(follower.holdsCommitted).toBe(false);
  // Heartbeats carry no position in the log.
  scenario.at(3).step({ type: 'heartbeatRequest', from: 1, to: 3, term, commitIndex, readContext: 0 });
  expect(follower.holdsCommitted).toBe(false);
  // After a change of leader, only an append from the new leader counts.
  scenario.at(3).step({ type: 'heartbeatRequest', from: 2, to: 3, term: term + 1, commitIndex, readContext: 0 });
  expect(follower.holdsCommitted).toBe(false);
  const held = { prevIndex: commitIndex, firstIndex: commitIndex + 1, lastIndex: commitIndex, commitIndex };
  scenario.at(3).step({ ...append, ...held, from: 2, term: term + 1 });
  expect(follower.holdsCommitted).toBe(true);
  // The new leader has committed nothing of its own, and may not know all that the former one acknowledged.
  expect(follower.confirmedIndex).toBeNull();
});

/** Replica 1 leads, and all three have the same log. */
function ledThroughTwenty(): { scenario: Scenario; lastIndex: number } {
  const scenario = new Scenario();
  scenario.cluster(3, {});
  scenario.elect(1);
  for (let i = 0; i < 20; i++) {
    scenario.at(1).propose();
    scenario.settle();
  }
  return { scenario, lastIndex: scenario.at(3).log.lastIndex };
}

/**
 * The leader has not heard from the follower in its term when the connection ends. If it restarted at the log's first
 * entry, a follower that lacks only a little would get the whole retained log, gigabytes, before it counted for a
 * commit again.
 */
test('a follower that was cut off when its leader came gets what it lacks afterwards, not the whole log', () => {
  const { scenario, lastIndex } = ledThroughTwenty();
  scenario.cut(3);
  scenario.command('transfer 1 2');
  scenario.settle();
  expect(scenario.at(2).raft.role).toBe('leader');
  // Two replicas have two connections, and each one times out.
  scenario.command('reset 2 3');
  scenario.heal();
  scenario.command('reset 2 3');
  const sent = inFlight(scenario, 'appendRequest').filter(({ to }) => to === 3);
  expect(sent).toMatchObject([{ prevIndex: lastIndex }]);
});

/**
 * A write from the old leader completes when the follower knows the new leader but has not got an append from it. If
 * the follower then acknowledged index 0, the leader would take that for the response to its first probe, and restart
 * at the log's first entry.
 */
test('a follower acknowledges nothing to a new leader before it has heard of its log', () => {
  const { scenario, lastIndex } = ledThroughTwenty();
  scenario.at(1).propose();
  scenario.deliver();
  scenario.at(1).propose();
  scenario.deliver(1, 2);
  scenario.sync(2);
  scenario.crash(1);
  scenario.due(2);
  while (scenario.at(2).raft.role !== 'leader') {
    scenario.deliver(2, 3);
    scenario.at(3).syncHardState();
    scenario.deliver(3, 2);
    scenario.at(2).syncHardState();
  }
  expect(scenario.at(3).pendingWrites).toBe(1);
  scenario.deliver(2, 3, 1);
  expect(scenario.at(3).raft.leader).toBe(2);
  scenario.sync(3);
  scenario.deliver(3, 2);
  scenario.deliver(2, 3);
  scenario.deliver(3, 2);
  expect(inFlight(scenario, 'appendRequest').filter(({ from }) => from === 2)).toMatchObject([
    { prevIndex: lastIndex + 1 },
  ]);
});
