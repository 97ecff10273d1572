import type { GroupAnswer } from '../client/admin/every-group.ts';
import type { HistoryResponse } from '../protocol/operations/history.ts';
import type { Sends } from './api.ts';

/** Clients wait or ask elsewhere after these, and the send succeeds. The alert LedgerMQSendErrors leaves them out, too. */
const HARMLESS: ReadonlySet<string> = new Set(['NOT_LEADER', 'NOT_READY', 'QUOTA_EXCEEDED']);

/** What producers have met at the leader of each broker group. Groups of a release that does not report it are left out. */
export function sendsOf(answers: readonly GroupAnswer<HistoryResponse>[]): ReadonlyMap<string, Sends> {
  return new Map(
    answers.flatMap(({ brokerName, body: { sends } }): [string, Sends][] => {
      if (sends === undefined) return [];
      const failed = sends.refused.filter(({ code }) => !HARMLESS.has(code)).reduce((sum, { count }) => sum + count, 0);
      const refused = sends.refused.toSorted((a, b) => b.count - a.count);
      return [[brokerName, { count: sends.count, p99Ms: sends.p99Ms < 0 ? null : sends.p99Ms, failed, refused }]];
    }),
  );
}
