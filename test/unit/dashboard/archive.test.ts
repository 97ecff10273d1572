import { expect, test } from 'vitest';
import type { ReplicaView } from '../../../src/client/admin/replicas.ts';
import type { BrokerGroupSummary } from '../../../src/dashboard/api/overview.ts';
import { archiveProblems, withArchiveLag } from '../../../src/dashboard/readings/archive.ts';
import type { RaftStatus } from '../../../src/protocol/operations/replicas.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { RESPONSES } from '../../tools/support/protocol/samples.ts';

function leader(brokerName: string, more: Partial<RaftStatus>): ReplicaView {
  return {
    brokerName,
    replicaId: 1,
    endpoint: '',
    status: { ...RESPONSES[Op.raftStatus], brokerName, role: 'leader', term: 5, ...more },
  };
}
const archive = (lagMs: number, error = ''): Partial<RaftStatus> => ({
  archive: { history: 'h', lagMs, lagBytes: 0, gaps: 0, error, checkAgeMs: 1 },
});

test('the overview has the age of each archive, from the newest leader', () => {
  const groups = [{ brokerName: 'a' }, { brokerName: 'b' }] as BrokerGroupSummary[];
  const views = [leader('a', archive(7_000)), leader('a', { ...archive(900_000), term: 4 }), leader('b', {})];
  expect(withArchiveLag(groups, views)).toEqual([{ brokerName: 'a', archiveLagMs: 7_000 }, { brokerName: 'b' }]);
  expect(archiveProblems(views)).toEqual([]);
});

test('an archive is a problem until its first check', () => {
  const unchecked = { archive: { history: 'h', lagMs: 0, lagBytes: 0, gaps: 0, error: '' } };
  const views = [leader('a', unchecked), leader('c', archive(0))];
  expect(archiveProblems(views)).toMatchObject([{ object: 'a', kind: 'archiveUnchecked' }]);
});

test('a held group and an archive that fails or is behind are problems', () => {
  const views = [
    leader('a', { held: { restoredToMs: 1, missing: [] } }),
    leader('b', archive(400_000, 'cannot write s3://x')),
    leader('c', archive(400_000)),
  ];
  expect(archiveProblems(views)).toMatchObject([
    { object: 'a', kind: 'held' },
    { object: 'b', kind: 'archiveFails', remedy: 'Cannot write s3://x.' },
    { object: 'c', kind: 'archiveBehind' },
  ]);
});
