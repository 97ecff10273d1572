import { describe, expect, test } from 'vitest';
import { lastIndexOf } from '../../tools/support/raft/harness.ts';
import { inFlight, led } from './led-scenario.ts';
import { Scenario } from './scenario.ts';

describe('vote floor: what a replica acknowledged and lost', () => {
  test('no vote for a log that ends before it, and no campaign with one', () => {
    const scenario = led();
    scenario.crash(1);
    scenario.at(2).raft.setVoteFloor(5);
    scenario.due(2);
    expect(scenario.flying).toEqual([]);
    scenario.elect(3);
    expect(scenario.at(3).raft.role).not.toBe('leader');
    scenario.at(2).raft.setVoteFloor(null);
    scenario.wait(1500, 3);
    scenario.settle();
    expect(scenario.at(3).raft.role).toBe('leader');
  });

  /** Otherwise the leader would probe the follower at the same index for as long as it leads. */
  test('a follower that has lost what it acknowledged gets it again from the leader that counted on it', () => {
    const scenario = led();
    for (let i = 0; i < 3; i++) scenario.at(1).propose();
    scenario.settle();
    const { lastIndex } = scenario.at(2).log;
    scenario.crash(2);
    scenario.at(2).damage(2);
    scenario.start(2);
    scenario.at(2).raft.setVoteFloor(lastIndex);
    expect(scenario.at(2).log.lastIndex).toBe(2);
    const committed = scenario.at(1).raft.commitIndex;
    scenario.command('reset 1 2');
    scenario.settle();
    expect(scenario.at(2).log.lastIndex).toBe(lastIndex);
    expect(scenario.at(1).raft.progress()[0]).toMatchObject({ id: 2, state: 'replicate', matchIndex: lastIndex });
    expect(scenario.at(1).raft.commitIndex).toBe(committed);
    // Old acknowledgements don't count: a new entry is committed only by replicas that store it.
    scenario.at(1).propose();
    scenario.settle();
    expect(scenario.at(2).raft.commitIndex).toBe(lastIndex + 1);
  });

  /**
   * All others report correctly that the lost entry is on none of their disks, and the floor is lifted. But the
   * leader's disk is only slow. If it counted the acknowledgement from before the loss, it would commit an entry that
   * is on no other disk.
   */
  test('a leader does not count what a follower acknowledged before its connection was lost', () => {
    const scenario = led();
    const committed = scenario.at(1).raft.commitIndex;
    scenario.at(1).propose();
    const lost = scenario.at(1).log.lastIndex;
    scenario.drop(1, 3);
    scenario.deliver(1, 2);
    scenario.sync(2);
    scenario.deliver(2, 1);
    expect(scenario.at(1).raft.progress()[0]).toMatchObject({ id: 2, matchIndex: lost });
    scenario.crash(2);
    scenario.at(2).damage(lost - 1);
    scenario.start(2);
    scenario.command('reset 1 2');
    expect([1, 2, 3].map((id) => lastIndexOf(scenario.at(id).durable))).toEqual([lost - 1, lost - 1, lost - 1]);
    scenario.sync(1);
    expect(scenario.at(1).raft.commitIndex).toBe(committed);
    scenario.settle();
    expect(scenario.at(1).raft.commitIndex).toBe(lost);
  });

  test('a vote floor is compared as logs are: a longer log of an older term may lack what was lost, a newer term cannot', () => {
    const granted = (lastIndex: number, lastTerm: number, floorTerm: number): boolean => {
      const scenario = new Scenario();
      scenario.cluster(3);
      scenario.at(2).raft.setVoteFloor(5, floorTerm);
      scenario.at(2).step({ type: 'voteRequest', from: 1, to: 2, term: 9, lastIndex, lastTerm, transfer: false });
      scenario.sync();
      const answer = inFlight(scenario, 'voteResponse')[0] as { granted: boolean } | undefined;
      return answer?.granted ?? false;
    };
    expect(granted(9, 2, 3)).toBe(false);
    expect(granted(4, 3, 3)).toBe(false);
    expect(granted(5, 3, 3)).toBe(true);
    expect(granted(1, 4, 3)).toBe(true);
    // The term of the lost entries is unknown, so only the index is compared.
    expect(granted(4, 4, 0)).toBe(false);
    expect(granted(5, 1, 0)).toBe(true);
  });
});
