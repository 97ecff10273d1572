/** Judges the record of a peak by the promise in docs/guarantees.md. */
import { Violation } from '../checkers/violation.ts';
import type { Accounts } from './accounts.ts';
import type { Made } from './callers.ts';
import type { Plan } from './plan.ts';

/** The part of its capacity that the broker group must complete. */
export const LEAST_RATE = 0.8;
/** The same for the results of calls. Their adds, which cost less, may displace them, but not entirely. */
const LEAST_RATE_OF_RESULTS = 0.1;
/** The rate is judged from this slice on: before, the deadlines of the first sends have not come. */
export const FIRST_JUDGED_SLICE = 4;
const RECOVERY_MS = 10_000;
/**
 * No call of a client that is not greedy may fail, and nine in ten end within this time. Not all do: beside 16 greedy
 * clients an answer takes over 2 s, and the first flow of a client needs six answers.
 */
const MODEST = { ms: 10_000, slowerPart: 0.1 } as const;
/** Sends with an unknown outcome, as a part of the successful calls. A change of leader leaves some. */
const MOST_UNKNOWN = 0.02;

export interface PeakRecord {
  readonly plan: Plan;
  /** Calls a second. */
  readonly capacity: number;
  /** The same for the mix of calls that has succeeded during the peak, where that was measured. */
  readonly capacityOfMix: number;
  readonly beganMs: number;
  readonly endedMs: number;
  /** Each 10 s of the peak: successful calls a second, unhandled messages at its start, and runs of handlers. */
  readonly slices: readonly { readonly rate: number; readonly backlog: number; readonly runs: number }[];
  readonly elections: number;
  readonly greedy: readonly Made[];
  readonly modest: readonly Made[];
  readonly accounts: Accounts;
}

const describe = ({ kind, beganMs, endedMs, error }: Made): string =>
  `${kind} at ${Math.round(beganMs)} ms, after ${Math.round(endedMs - beganMs)} ms: ${error?.message ?? 'done'}`;

/** Whether hardly any caller got its result in the second half of the peak. */
function haveResultsStarved({ plan, capacity, beganMs, endedMs, greedy }: PeakRecord): boolean {
  const halfMs = (endedMs - beganMs) / 2;
  const done = greedy.filter(
    (made) => made.error === null && made.endedMs > endedMs - halfMs && made.endedMs < endedMs,
  );
  const least = (LEAST_RATE_OF_RESULTS * capacity * halfMs) / 1_000 / plan.kinds.length;
  return plan.kinds.includes('call') && done.filter(({ kind }) => kind === 'call').length < least;
}

function faultsOf(record: PeakRecord): string[] {
  const { plan, capacity, capacityOfMix, endedMs, slices, elections, greedy, modest, accounts } = record;
  const faults = accounts.faults();
  const refuse = (what: string, calls: readonly Made[], allowed = 0): void => {
    if (calls.length > allowed) faults.push(`${calls.length} ${what}, such as ${describe(calls[0] as Made)}`);
  };

  const judged = slices.slice(FIRST_JUDGED_SLICE);
  const rate = judged.reduce((sum, slice) => sum + slice.rate, 0) / judged.length;
  if (rate < LEAST_RATE * capacityOfMix)
    faults.push(`${Math.round(rate)} calls a second succeeded, of ${Math.round(capacityOfMix)}`);
  if (slices.some(({ backlog, runs }) => runs < Math.min(backlog, capacity) / 2)) faults.push('the workers starved');
  if (haveResultsStarved(record)) faults.push('the waits for results starved');
  if (plan.incident === 'none' && elections > 0) faults.push(`${elections} elections`);

  const successes = greedy.filter(({ error }) => error === null).length;
  const unknown = greedy.filter(({ error }) => error?.code === 'OUTCOME_UNKNOWN');
  refuse('sends have an unknown outcome', unknown, MOST_UNKNOWN * successes);

  const hasFailed = ({ error }: Made): boolean => error !== null;
  refuse(
    'calls failed after the peak',
    greedy.filter((made) => made.beganMs > endedMs + RECOVERY_MS && hasFailed(made)),
  );
  refuse('calls of the modest client failed', modest.filter(hasFailed));
  refuse(
    'calls of the modest client were slow',
    modest.filter((made) => made.endedMs - made.beganMs > MODEST.ms),
    MODEST.slowerPart * modest.length,
  );
  return faults;
}

/** @throws Violation */
export function judgePeak(record: PeakRecord): void {
  const faults = faultsOf(record);
  const rates = record.slices.map(({ rate }) => Math.round(rate));
  const facts = `capacity ${Math.round(record.capacity)}, rates ${rates}, ${JSON.stringify(record.plan)}`;
  if (faults.length > 0) throw new Violation('peak', [...faults, facts].join('\n'));
}
