import type { BrokerContext } from '../context.ts';
import { isClaimed } from '../groups/state/groups.ts';
import type { State } from './job-state.ts';
import type { Trace } from './trace.ts';

const IN_DOUBT: State = { state: 'unknown', reason: 'it has not run, or retention has deleted its result' };

/**
 * The tables say `finished` of every job that its group has passed. A job with `keepResult` has run only if it has a
 * result, and that result also outlasts the job.
 * @param found the state as the tables have it
 */
export async function stateByResult(
  context: BrokerContext,
  trace: Trace,
  group: string,
  found: State,
  hasResult: () => Promise<boolean>,
): Promise<State> {
  const { groups, notes } = context.state;
  // Stream consumers store no results.
  const owesResult = found.state === 'finished' && trace.resultGroup === group && !isClaimed(groups.named(group));
  if (!(owesResult || found.state === 'notRetained') || !notes.isMarked(group, trace.topic.id)) return found;

  if (await hasResult()) return { state: 'finished' };
  return owesResult ? withoutResult(context, trace) : found;
}

function withoutResult({ replica, state }: BrokerContext, { sightings, storedPosition }: Trace): State {
  const nowMs = replica.logTimeMs();
  // A result lies behind its job in the log. So its absence proves something only while the job's own entry is there.
  if (storedPosition >= state.startPosition())
    return { state: sightings.some(({ expiresAtMs }) => expiresAtMs <= nowMs) ? 'expired' : 'removed' };

  // A job that outlasts all results is like one without `keepResult`.
  const keptFromMs = nowMs - state.retentions.ofResults.retentionMs;
  return sightings.every(({ timeMs }) => timeMs < keptFromMs) ? { state: 'finished' } : IN_DOUBT;
}
