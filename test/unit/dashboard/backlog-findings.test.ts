import { expect, test } from 'vitest';
import type { QueueLag } from '../../../src/client/admin/backlog.ts';
import {
  backlogFindings,
  erasureAdvice,
  policyFindings,
  trimFindings,
  unreadAdvice,
  unreadFindings,
} from '../../../src/dashboard/diagnosis/backlog-findings.ts';
import type { ClusterDiagnosis } from '../../../src/dashboard/diagnosis/diagnosis.ts';
import { retentionFindings } from '../../../src/dashboard/diagnosis/findings.ts';
import type { BacklogStatus } from '../../../src/protocol/operations/backlogs.ts';

/** Broker groups a, b, … whose logs are near their maximum age. */
function diagnosed(...statuses: Partial<BacklogStatus>[]): Pick<ClusterDiagnosis, 'retention'> {
  const near = { expiring: { ageMs: 1, limit: 'age' }, extended: [] } as const;
  return {
    retention: new Map(
      statuses.map((status, at) => [
        'ab'.charAt(at),
        { ...near, backlog: { policies: [], old: [], drops: [], ...status } },
      ]),
    ),
  };
}

test('a mixture of policies is a problem', () => {
  expect(policyFindings(diagnosed({ general: 'drop' }, {}))).toEqual([]);
  expect(policyFindings(diagnosed({ general: 'keep' }, {}))).toMatchObject([
    { kind: 'backlogPolicyMixed', object: 'b' },
  ]);
});

test('drops are added up over broker groups, and a backlog that pins the disks goes before an older one', () => {
  const drops = [{ group: 'g', topic: 't', messages: 600, logTimeMs: 0, cause: 'size' }] as const;
  const old = { group: 'g', topic: 't', messages: 1, ageMs: 9, pinsDisk: false };
  const pinning = { ...old, ageMs: 1, pinsDisk: true, oldJob: { queueId: 3, offset: 7 } };
  expect(
    backlogFindings(diagnosed({ drops, old: [old] }, { drops, old: [pinning] })).map(({ remedy }) => remedy),
  ).toEqual([
    expect.stringMatching(/^Broker group b .* offset 7 in queue 3 of t/),
    expect.stringContaining('1,200 messages of t'),
  ]);
});

test('the reason why retention frees no space is a finding, unless its backlog has one', () => {
  const old = [{ group: 'g', topic: 't', messages: 1, ageMs: 9, pinsDisk: true }];
  const remedies = (reason: string): string[] => {
    const diagnosis = {
      extended: [],
      backlog: { policies: [], drops: [], old },
      retentionWait: { reason, cause: 'the cause' },
    };
    return trimFindings({ retention: new Map([['a', diagnosis]]) }).map(({ remedy }) => remedy);
  };
  expect([remedies('delayedMessages'), remedies('backlog')]).toEqual([
    [expect.stringMatching(/^Broker group a .*: the cause\./)],
    [],
  ]);
});

test('an overdue erasure is a note with its cause', () => {
  const erasureWait = { reason: 'archive', cause: 'the cause' };
  const retention = new Map([
    ['a', { extended: [] }],
    ['b', { extended: [], erasureWait }],
  ]);
  expect(erasureAdvice({ retention })).toEqual([expect.stringMatching(/^Erasure is overdue .* b, .*: the cause\.$/)]);
});

test('a kept backlog is about to be lost only near a limit that an operator has set', () => {
  const queues = [{ topic: 't', brokerName: 'a', lag: 1, ageMs: 5 } as QueueLag];
  const count = (status: Partial<BacklogStatus>): number =>
    retentionFindings(diagnosed({ general: 'keep', ...status }), 'g', queues).length;
  expect([
    count({}),
    count({ policies: [{ topic: 't', policy: 'drop' }] }),
    count({ expiring: { ageMs: 1, limit: 'size' } }),
  ]).toEqual([0, 1, 1]);
});

test('an unread topic is a note, and a warning when it has lost messages', () => {
  const drops = [{ group: '%UNREAD%', topic: 'invoices', messages: 40, logTimeMs: 5, cause: 'disk' } as const];
  const diagnosis = diagnosed({ drops }, { drops });
  expect([backlogFindings(diagnosis), unreadFindings(diagnosis)]).toMatchObject([
    [],
    [
      {
        object: 'invoices',
        severity: 'warning',
        remedy: expect.stringMatching(/80 messages.*create invoices --workers/),
      },
    ],
  ]);
  expect(unreadAdvice(['mails'])).toEqual([expect.stringContaining('No consumer has read mails,')]);
});
