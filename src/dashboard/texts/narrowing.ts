/** The filters that all lists of jobs have, and so the dead letters, too. */
import type { JobNarrowing } from '../api/actions.ts';

const NAMES = ['key', 'tag', 'orderingKey', 'error', 'errorKind', 'worker'] as const;

/**
 * Reads the filters from an address or a request, without the spaces that come with pasted text. A blank field is no
 * filter. The page uses this too, so its buttons say “all that match” only if the server narrows the list.
 */
export function narrowingOf(field: (name: keyof JobNarrowing) => string | null | undefined): JobNarrowing {
  const fields = NAMES.map((name) => [name, field(name)?.trim() ?? '']);
  return Object.fromEntries(fields.filter(([, text]) => text !== ''));
}
