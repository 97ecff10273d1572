import { expect, test } from 'vitest';
import { cluster, led } from './led-scenario.ts';
import type { Scenario } from './scenario.ts';

const ELECTION_TIMEOUT_MS = 1000;

function newGroup(size: number): Scenario {
  const scenario = cluster(size, { electionTimeoutMs: ELECTION_TIMEOUT_MS });
  for (const { raft } of scenario.replicas.values()) raft.hastenFirstElection();
  return scenario;
}

/** @returns the leader that each replica knows afterwards */
function pass(scenario: Scenario, ms: number): number[] {
  for (let passed = 0; passed < ms; passed += 10) {
    scenario.wait(10);
    scenario.settle();
  }
  return [...scenario.replicas.values()].map(({ raft }) => raft.leader);
}

test.each([2, 3, 5])('a new group of %i has a leader at once, after one election', (size) => {
  const scenario = newGroup(size);
  expect(pass(scenario, 30)).toEqual(Array(size).fill(1));
  pass(scenario, 3 * ELECTION_TIMEOUT_MS);
  expect(scenario.at(size).raft.term).toBe(1);
});

test('if the first replica is late, the second one leads, and keeps its term when the first one starts', () => {
  const scenario = newGroup(3);
  scenario.crash(1);
  expect(pass(scenario, 200).slice(1)).toEqual([2, 2]);
  scenario.start(1);
  scenario.at(1).raft.hastenFirstElection();
  expect(pass(scenario, ELECTION_TIMEOUT_MS)).toEqual([2, 2, 2]);
  expect(scenario.at(2).raft.term).toBe(1);
});

test('requests that are lost before the links are open are soon repeated', () => {
  const scenario = newGroup(2);
  scenario.cut(1);
  expect(pass(scenario, 200)).toEqual([0, 0]);
  scenario.heal();
  expect(pass(scenario, 100)).toEqual([1, 1]);
});

test('a replica that restarts waits a whole timeout for its leader', () => {
  const scenario = led();
  scenario.crash(2);
  scenario.start(2);
  scenario.at(2).raft.hastenFirstElection();
  expect(scenario.at(2).raft.dueMs - scenario.nowMs).toBeGreaterThanOrEqual(ELECTION_TIMEOUT_MS);
});
