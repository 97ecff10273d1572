/* Turns the findings of single readings (rule.ts) into a trouble with a duration. Times are log times. */

import type { Trouble } from '../../../protocol/operations/job-health.ts';
import type { TroubleRow } from './commands.ts';
import { HELD_MS } from './rule.ts';

/**
 * From then on a finding survives a lull, and a change of leader. Healthy queues have only shorter ones, so they cause
 * no writes.
 */
const LASTING_MS = 60_000;
/** Readings in a row that may miss a lasting finding. */
const LULL_STEPS = 3;
/** A new leader needs more of them, because it has seen nothing of the workers. */
const TAKEOVER_STEPS = 6;

/** The time during which readings have found something. */
interface Span {
  readonly kind: Trouble;
  readonly sinceMs: number;
  /** Further readings that may miss it. */
  readonly spareSteps: number;
}

export interface Verdict {
  readonly fault: Span | null;
  /** It has a time of its own, so that half an hour at a limit does not make the next brief fault a long one. */
  readonly hold: Span | null;
  /** Set from the second reading on that finds it. */
  readonly trouble: { readonly kind: Trouble; readonly forMs: number } | undefined;
}

/** What the leaders before this one have found. */
export function inheritedVerdict(row: TroubleRow | undefined): Verdict {
  const [, , kind = '', sinceMs = 0, heldSinceMs = 0] = row ?? [];
  return {
    fault: kind === '' ? null : { kind, sinceMs, spareSteps: TAKEOVER_STEPS },
    hold: heldSinceMs === 0 ? null : { kind: 'limited', sinceMs: heldSinceMs, spareSteps: TAKEOVER_STEPS },
    trouble: undefined,
  };
}

/**
 * The trouble as it would be now, if nothing has changed since its row was written.
 * @param hold the result of possibleHoldOf(). A row outlasts its hold by some readings, and does not say which kind
 * that was
 */
export function lastKnownTrouble(row: TroubleRow | undefined, hold: Trouble | null, nowMs: number): Verdict['trouble'] {
  const before = inheritedVerdict(row);
  return nextVerdict(before, { fault: before.fault?.kind ?? null, hold: before.hold && hold }, nowMs).trouble;
}

/** @returns null if the next leader needs to know nothing */
export function rowOf(topicId: number, group: string, verdict: Verdict, nowMs: number): TroubleRow | null {
  const [fault, hold] = [verdict.fault, verdict.hold].map((span) =>
    span !== null && nowMs - span.sinceMs >= LASTING_MS ? span : null,
  );
  return (fault ?? hold) ? [topicId, group, fault?.kind ?? '', fault?.sinceMs ?? 0, hold?.sinceMs ?? 0] : null;
}

/** @param found the results of faultOf() and holdOf() */
export function nextVerdict(
  before: Verdict,
  found: Readonly<Record<'fault' | 'hold', Trouble | null>>,
  nowMs: number,
): Verdict {
  const fault = continued(before.fault, found.fault, nowMs);
  const hold = continued(before.hold, found.hold, nowMs);
  const shown = [
    found.fault !== null && before.fault !== null && fault,
    found.hold !== null && hold && nowMs - hold.sinceMs >= HELD_MS && hold,
  ];
  const spans = shown.flatMap((span) => span || []);
  const [first] = spans;
  const trouble = first && { kind: first.kind, forMs: Math.max(0, ...spans.map(({ sinceMs }) => nowMs - sinceMs)) };
  return { fault, hold, trouble };
}

function continued(span: Span | null, kind: Trouble | null, nowMs: number): Span | null {
  if (kind === null)
    return span === null || span.spareSteps === 0 ? null : { ...span, spareSteps: span.spareSteps - 1 };
  const sinceMs = span?.sinceMs ?? nowMs;
  return { kind, sinceMs, spareSteps: nowMs - sinceMs >= LASTING_MS ? LULL_STEPS : 0 };
}
