import { isForgotten, SKIPPED, type State } from '../job-state.ts';
import type { JobRuns } from './job-runs.ts';
import type { Fact } from './journal-reader.ts';

/**
 * Completes a state with what only the journal knows: how a job has ended whose message retention has deleted, or
 * whose end a full table has forgotten, and the attempts of a job that has expired.
 * @param found the state as the tables have it @throws LedgerError REPAIRING
 */
export async function stateByJournal(runs: JobRuns, group: string, found: State, nowMs: number): Promise<State> {
  const lacksAttempts = found.state === 'expired' && found.attempts === undefined;
  if (found.state !== 'notRetained' && !lacksAttempts && !isForgotten(found)) return found;

  const run = (await runs.of(group)).at(-1);
  if (run === undefined) return found;
  if (lacksAttempts) return expiredAfter(run.facts);

  const end = run.facts.at(-1)?.type;
  // A job whose removal may be forgotten stays hidden, and so cannot count as finished.
  if (isForgotten(found)) return end === 'finished' && !run.isRemoved ? { state: end } : found;
  if (end === 'finished' || end === 'removed') return { state: end };
  if (end === 'skipped') return run.expiresAtMs <= nowMs ? expiredAfter(run.facts) : SKIPPED;
  return found;
}

/** A worker gets an expired job in order to skip it, and that delivery is no attempt. */
function expiredAfter(all: readonly Fact[]): State {
  const facts = all.slice(all.findLastIndex(({ type }) => type === 'reset') + 1);
  const attemptsUpTo = ({ type, attempt }: Fact): number =>
    type === 'failed' || type === 'lost' ? attempt : attempt - 1;
  const attempts = Math.max(0, ...facts.map(attemptsUpTo));
  const failure = facts.findLast(({ type }) => type === 'failed');
  return { state: 'expired', ...(attempts > 0 && { attempts }), ...(failure && { failure }) };
}
