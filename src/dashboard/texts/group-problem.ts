import { TROUBLES_WITHOUT_LAG } from '../../protocol/operations/job-health.ts';
import type { GroupRow } from '../api/groups.ts';
import type { Problem } from '../api/overview.ts';
import { troubleCause, troubleTitle } from './health-texts.ts';

/**
 * Names the time that stands beside a group's problem. That time is never the age of the present trouble alone: it
 * includes earlier troubles of other kinds, or it is the age of the oldest message.
 */
export const ageLabel = ({ isMessageAge }: Pick<Problem, 'forMs' | 'isMessageAge'>): string =>
  isMessageAge ? 'oldest message' : 'in trouble for';

/** A group that is behind, as a row in the list of problems. */
export function groupProblem(
  { group, trouble, members, oldestMs, lag }: GroupRow,
  cause: string | null,
): Problem & { readonly forMs: number } {
  const about = { object: group, severity: 'warning' } as const;
  if (trouble && (!trouble.isStream || TROUBLES_WITHOUT_LAG.has(trouble.kind))) {
    const kind = trouble.kind === 'noWorker' ? 'noMembers' : 'consumerLag';
    const link = { page: trouble.isStream ? 'group' : 'queue', name: group } as const;
    return {
      ...about,
      kind,
      title: troubleTitle(trouble),
      link,
      forMs: trouble.forMs,
      remedy: cause ?? troubleCause(trouble),
    };
  }
  const stream = { ...about, link: { page: 'group', name: group }, forMs: oldestMs ?? 0, isMessageAge: true } as const;
  if (members === 0)
    return { ...stream, kind: 'noMembers', title: 'No consumer', remedy: cause ?? 'Start a consumer of this group.' };
  const remedy = cause ?? 'The page of the group shows which queues and members are behind.';
  return { ...stream, kind: 'consumerLag', title: lag === 0 ? 'Messages fail' : 'Consumer lag', remedy };
}
