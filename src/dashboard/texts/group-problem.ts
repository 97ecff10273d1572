import type { GroupRow } from '../api/groups.ts';
import type { Problem } from '../api/overview.ts';
import { TROUBLE_TEXTS, troubleCause } from './health-texts.ts';

/** A group that is behind, as a row in the list of problems. A job queue is named by its trouble. */
export function groupProblem(
  { group, trouble, members, oldestMs, lag }: GroupRow,
  cause: string | null,
): Problem & { readonly forMs: number } {
  const about = { object: group, severity: 'warning' } as const;
  if (trouble) {
    const kind = trouble.kind === 'noWorker' ? 'noMembers' : 'consumerLag';
    const { title } = TROUBLE_TEXTS[trouble.kind];
    return { ...about, kind, title, link: { page: 'queue', name: group }, forMs: trouble.forMs, remedy: cause ?? troubleCause(trouble) };
  }
  const stream = { ...about, link: { page: 'group', name: group }, forMs: oldestMs ?? 0 } as const;
  if (members === 0) return { ...stream, kind: 'noMembers', title: 'No consumer', remedy: cause ?? 'Start a consumer of this group.' };
  const remedy = cause ?? 'The page of the group shows which queues and members are behind.';
  return { ...stream, kind: 'consumerLag', title: lag === 0 ? 'Messages fail' : 'Consumer lag', remedy };
}
