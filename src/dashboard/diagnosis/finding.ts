import type { Problem } from '../api/overview.ts';

/** A problem, with as much of its age as the brokers know. */
export interface Finding extends Omit<Problem, 'forMs'> {
  readonly forMs?: number;
  /** In place of `forMs`: a log time at which the problem already existed. */
  readonly seenAtMs?: number;
}

/** The longest age that the brokers have reported, as a field to spread. */
export function longestOf(rows: readonly { readonly forMs?: number | undefined }[]): { readonly forMs?: number } {
  const ages = rows.flatMap(({ forMs }) => forMs ?? []);
  return ages.length === 0 ? {} : { forMs: Math.max(...ages) };
}
