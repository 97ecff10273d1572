/* Turns the findings of single readings (rule.ts) into a trouble with a duration. Times are log times. */

import type { Trouble } from '../../../protocol/operations/job-health.ts';
import type { TroubleRow } from './commands.ts';
import { RESTRICTED_MS } from './rule.ts';

/**
 * A finding that has lasted this long survives a lull, and a change of leader. Healthy queues have only shorter
 * findings, so they cause no writes.
 */
const LASTING_MS = 60_000;
/** Readings in a row that may miss a lasting finding. */
const LULL_STEPS = 3;
/** A new leader needs more of them, because it has seen nothing of the workers. */
const TAKEOVER_STEPS = 6;

/** A fault or restriction, and since when readings have found one. The kind may change without ending the span. */
interface Span {
  readonly kind: Trouble;
  readonly sinceMs: number;
  /** Further readings that may miss it before the span ends. */
  readonly spareSteps: number;
}

export interface Verdict {
  readonly fault: Span | null;
  /** It has a time of its own, so that half an hour at a limit does not make the next brief fault a long one. */
  readonly restriction: Span | null;
  /** What is reported: a fault from the second reading that finds it, or a restriction after RESTRICTED_MS. */
  readonly trouble: { readonly kind: Trouble; readonly forMs: number } | undefined;
}

/** The findings of earlier leaders. */
export function inheritedVerdict(row: TroubleRow | undefined): Verdict {
  const [, , kind = '', sinceMs = 0, heldSinceMs = 0] = row ?? [];
  return {
    fault: kind === '' ? null : { kind, sinceMs, spareSteps: TAKEOVER_STEPS },
    restriction: heldSinceMs === 0 ? null : { kind: 'limited', sinceMs: heldSinceMs, spareSteps: TAKEOVER_STEPS },
    trouble: undefined,
  };
}

/**
 * The trouble as it would be now, if nothing has changed since its row was written.
 * @param restriction the result of possibleRestrictionOf(). A row outlasts its restriction by some readings, and does not
 * store its kind
 */
export function lastKnownTrouble(
  row: TroubleRow | undefined,
  restriction: Trouble | null,
  nowMs: number,
): Verdict['trouble'] {
  const before = inheritedVerdict(row);
  const found = { fault: before.fault?.kind ?? null, restriction: before.restriction && restriction };
  return nextVerdict(before, found, nowMs).trouble;
}

/** The row to replicate for a queue. @returns null if the next leader needs to know nothing */
export function rowOf(topicId: number, group: string, verdict: Verdict, nowMs: number): TroubleRow | null {
  const fault = ifLasting(verdict.fault, nowMs);
  const restriction = ifLasting(verdict.restriction, nowMs);
  if (fault === null && restriction === null) return null;

  return [topicId, group, fault?.kind ?? '', fault?.sinceMs ?? 0, restriction?.sinceMs ?? 0];
}

function ifLasting(span: Span | null, nowMs: number): Span | null {
  return span !== null && nowMs - span.sinceMs >= LASTING_MS ? span : null;
}

/** @param found the results of faultOf() and restrictionOf() */
export function nextVerdict(
  before: Verdict,
  found: Readonly<Record<'fault' | 'restriction', Trouble | null>>,
  nowMs: number,
): Verdict {
  const fault = continued(before.fault, found.fault, nowMs);
  const restriction = continued(before.restriction, found.restriction, nowMs);

  const shown: Span[] = [];
  if (fault !== null && found.fault !== null && before.fault !== null) shown.push(fault);
  if (restriction !== null && found.restriction !== null && nowMs - restriction.sinceMs >= RESTRICTED_MS)
    shown.push(restriction);

  const [first] = shown;
  if (first === undefined) return { fault, restriction, trouble: undefined };

  const forMs = Math.max(0, ...shown.map(({ sinceMs }) => nowMs - sinceMs));
  return { fault, restriction, trouble: { kind: first.kind, forMs } };
}

function continued(span: Span | null, kind: Trouble | null, nowMs: number): Span | null {
  if (kind === null) {
    if (span === null || span.spareSteps === 0) return null;
    return { ...span, spareSteps: span.spareSteps - 1 };
  }

  const sinceMs = span?.sinceMs ?? nowMs;
  return { kind, sinceMs, spareSteps: nowMs - sinceMs >= LASTING_MS ? LULL_STEPS : 0 };
}
