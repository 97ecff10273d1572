import { describe, expect, test } from 'vitest';
import { GroupIndex } from '../../../src/raft/group-index.ts';
import { Raft } from '../../../src/raft/raft.ts';
import { Maintenance, type MaintenanceParts } from '../../../src/replica/maintenance.ts';
import type { ReplicaPorts } from '../../../src/replica/replica-ports.ts';
import type { ReplicaRole } from '../../../src/replica/types.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';
import { configOf } from '../../tools/support/raft/harness.ts';

/**
 * A follower whose election is a minute away, and whose disk counts as stuck after 600 ms. All times count from its
 * start.
 */
function rig(more: Partial<ReplicaPorts> = {}) {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  const groups = new GroupIndex({ startIndex: 0, startTerm: 0, startPosition: 0 });
  const raft = new Raft(configOf(1, { electionTimeoutMs: 60_000 }), { term: 0, votedFor: 0 }, groups, 0);
  const log = { durableIndex: 0, lastIndex: 0 };
  const state = {
    role: { role: 'follower', term: 1, leader: 2 } as ReplicaRole,
    isWaiting: false,
    changes: { isBusy: false, tick: () => {} },
    installer: { isBusy: false, tick: () => {} },
    endTerm: (): void => {},
  };
  const ticks: number[] = [];
  const events: string[] = [];
  const onEvent = (name: string): number => events.push(`${name} at ${clock.monotonicMs() - startMs}`);
  const ports = {
    id: 1,
    clock,
    raft,
    log,
    links: { identityOf: () => null },
    tickMs: 25,
    electionTimeoutMs: 600,
    onEvent,
    ...more,
  };
  const parts = {
    driver: { run: () => {} },
    handOvers: { dueMs: Number.POSITIVE_INFINITY, due: () => null },
    changes: state.changes,
    installer: state.installer,
    role: () => state.role,
    isWaiting: () => state.isWaiting,
    retry: () => ticks.push(clock.monotonicMs() - startMs),
    endTerm: () => state.endTerm(),
    watchMembership: () => {},
  };
  const maintenance = new Maintenance(ports as unknown as ReplicaPorts, parts as unknown as MaintenanceParts);
  maintenance.ticker.tick();
  const write = (): void => {
    log.lastIndex++;
    maintenance.diskGiven(clock.monotonicMs());
  };
  return { clock, raft, log, state, ticks, events, maintenance, write };
}
type State = ReturnType<typeof rig>['state'];

describe("a replica's maintenance", () => {
  test('sleeps while nothing is due', async () => {
    const { clock, ticks } = rig();
    await clock.run(10_000);
    expect(ticks).toEqual([0]);
  });

  test.each([
    ['a send or a no-op waits', (state: State) => Object.assign(state, { isWaiting: true })],
    ['the membership changes', (state: State) => Object.assign(state.changes, { isBusy: true })],
    ['a snapshot is installed', (state: State) => Object.assign(state.installer, { isBusy: true })],
  ])('ticks periodically while %s', async (_, begin) => {
    const { clock, state, ticks, maintenance } = rig();
    begin(state);
    maintenance.ticker.update();
    await clock.run(80);
    expect(ticks).toEqual([0, 25, 50, 75]);
  });

  test.each([
    ['once', {}, [0, 25]],
    ['periodically if it may recover alone', { majorityLoss: { graceMs: 1_000, lost: () => {} } }, [0, 25, 50, 75]],
  ])('after the loss of its leader ticks %s', async (_, more, expected) => {
    const { clock, state, ticks, maintenance } = rig(more);
    state.role = { ...state.role, leader: 0 };
    maintenance.ticker.update();
    await clock.run(80);
    expect(ticks).toEqual(expected);
  });

  test('notices a stuck disk in time, and soon that it syncs again', async () => {
    const { clock, log, ticks, events, maintenance, write } = rig();
    await clock.run(100);
    write();
    await clock.run(610);
    expect(events).toEqual(['disk stuck at 701']);
    log.durableIndex = log.lastIndex;
    maintenance.diskStored(clock.monotonicMs());
    await clock.run(1_000);
    expect(ticks.at(-1)).toBe(726);
  });

  test('reports the stuck disk of the only voter, which stays the leader', async () => {
    const groups = new GroupIndex({ startIndex: 0, startTerm: 0, startPosition: 0 });
    const membership = { voters: [1], learners: [], outgoing: null };
    const raft = new Raft(configOf(1, { electionTimeoutMs: 60_000, membership }), { term: 0, votedFor: 0 }, groups, 0);
    const { clock, events, write } = rig({ raft });
    write();
    await clock.run(610);
    expect([events.length, raft.role]).toEqual([1, 'leader']);
  });

  test("does not set Raft's time back when closing the last write group takes time", async () => {
    const { clock, raft, state, ticks, write } = rig();
    state.endTerm = () => {
      clock.block(2);
      raft.setTime(clock.monotonicMs());
    };
    write();
    await clock.run(610);
    expect(ticks.at(-1)).toBe(603);
  });
});
