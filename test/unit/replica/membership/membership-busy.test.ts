import { expect, test } from 'vitest';
import {
  MembershipChanges,
  type MembershipChangesPorts,
} from '../../../../src/replica/membership/membership-changes.ts';

test('a leader stops watching an emptied replica when an operator has removed it', () => {
  const membershipOf = (voters: number[]) => {
    const members = voters.map((replicaId) => ({ replicaId, incarnation: 'first' }));
    return { voters, members, learners: [], replacing: [], outgoing: null };
  };
  const raft = { role: 'leader', mayChangeMembership: true, membership: membershipOf([1, 2, 3]), progress: () => [] };
  const identity = (id: number) => ({ incarnation: id === 3 ? 'emptied' : 'first' });
  const changes = new MembershipChanges({
    id: 1,
    raft,
    mayChange: () => true,
    identity,
  } as unknown as MembershipChangesPorts);
  changes.tick(0);
  expect(changes.isBusy).toBe(true);
  raft.membership = membershipOf([1, 2]);
  changes.tick(25);
  expect(changes.isBusy).toBe(false);
});
