import { describe, expect, test } from 'vitest';
import { GroupIndex } from '../../../src/raft/group-index.ts';
import { Memberships } from '../../../src/raft/memberships.ts';
import { Raft } from '../../../src/raft/raft.ts';
import type { Membership } from '../../../src/raft/types.ts';

describe('memberships', () => {
  test('an id that another replica had is not campaigned for: who takes it over may lead from the membership on that names it', () => {
    const former: Membership = { voters: [1, 2, 3], learners: [], outgoing: null };
    const without: Membership = { voters: [1, 3], learners: [], outgoing: [1, 2, 3] };
    const itself: Membership = { voters: [1, 2, 3], learners: [], outgoing: [1, 3] };
    const isSelf = (membership: Membership): boolean => membership === itself;
    const memberships = new Memberships({ index: 0, membership: former });
    expect(memberships.mayLead(2)).toBe(true);
    expect(memberships.mayLead(2, isSelf)).toBe(false);
    memberships.append(5, without);
    expect(memberships.mayLead(2, isSelf)).toBe(false);
    memberships.append(9, itself);
    expect(memberships.mayLead(2, isSelf)).toBe(true);
    memberships.truncateFrom(9);
    expect(memberships.mayLead(2, isSelf)).toBe(false);
  });

  /**
   * A former leader has appended a change that no other replica has, and returns after the others have truncated their
   * logs. The snapshot that it gets names no membership, because the group has never changed its own. Its uncommitted
   * change must not stay in force.
   */
  test('a state from the leader that names no membership takes an uncommitted change away with the log', () => {
    const formed: Membership = { voters: [1, 2, 3], learners: [], outgoing: null };
    const change: Membership = { voters: [1, 3], learners: [], outgoing: [1, 2, 3] };
    const log = new GroupIndex({ startIndex: 0, startTerm: 0, startPosition: 4096 });
    for (const firstIndex of [1, 2])
      log.append({ firstIndex, lastIndex: firstIndex, term: 1, position: 4096 * firstIndex, sizeBytes: 4096 });
    const config = {
      id: 3,
      membership: formed,
      laterMemberships: [{ index: 2, membership: change }],
      electionTimeoutMs: 1000,
      heartbeatIntervalMs: 100,
      maxInflightMessages: 4,
      maxInflightBytes: 1 << 20,
      maxAppendBytes: 1 << 20,
      maxUncommittedBytes: 1 << 20,
      random: () => 0.5,
    };
    const raft = new Raft(config, { term: 1, votedFor: 3 }, log, 1);
    raft.tick(0);
    expect(raft.membership).toBe(change);
    raft.step({ type: 'snapshotRequest', from: 1, to: 3, term: 2, index: 9, lastTerm: 2 });
    expect(raft.takeEffects().install).toEqual({ from: 1, index: 9, lastTerm: 2 });
    raft.installed(9, 2, 1 << 20);
    expect(raft.membership).toBe(formed);
  });
});
