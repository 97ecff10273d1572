/*
 * What the brokers have refused and what handlers have thrown. Causes quote this before they guess, and have no rule
 * for any one fault.
 */

import { ERRORS, type ErrorCode } from '../../protocol/errors.ts';
import type { HandlerError, Refused } from '../../protocol/operations/diagnosis.ts';
import type { Evidence } from '../api/common.ts';
import { handlerErrorText, refusedText } from './evidence-texts.ts';
import { type Finding, longestOf } from './finding.ts';

const MAX_SHOWN = 10;
/** Older evidence is listed, but is no cause: its fault may be mended. */
const CURRENT_MS = 60_000;
/** Rebalances, elections, bursts and idle connections cause these, and clients recover by themselves. */
const ROUTINE: ReadonlySet<string> = new Set<ErrorCode>([
  'NOT_READY',
  'NOT_OWNER',
  'FENCED',
  'UNKNOWN_MEMBER',
  'OUTCOME_UNKNOWN',
  'OFFSET_OUT_OF_RANGE',
  'DEADLINE_EXCEEDED',
  'BUSY',
  'QUOTA_EXCEEDED',
]);
/** Their texts may quote filters, keys or properties. */
const QUOTING: ReadonlySet<string> = new Set<ErrorCode>(['BAD_FILTER', 'BAD_NAME', 'BAD_REQUEST', 'INTERNAL']);

type Subject = Pick<Refused, 'topic' | 'group'>;

/** The evidence as a viewer may see it, newest first. @param topics those that exist now */
export function visibleEvidence(
  { refusals, handlerErrors }: Evidence,
  isReadOnly: boolean,
  topics: ReadonlyMap<string, unknown>,
): Evidence {
  const newest = (a: Refused | HandlerError, b: Refused | HandlerError): number => a.agoMs - b.agoMs;
  const detailOf = ({ code, detail }: Refused): string =>
    detail === '' || (isReadOnly && QUOTING.has(code)) ? (ERRORS[code as ErrorCode]?.text ?? code) : detail;
  return {
    // Programs ask for a topic before they create it.
    refusals: refusals
      .filter(({ code, topic }) => code !== 'TOPIC_NOT_FOUND' || !topics.has(topic))
      .map((row) => ({ ...row, detail: detailOf(row) }))
      .sort(newest),
    handlerErrors: handlerErrors.map((row) => (isReadOnly ? { ...row, reason: '' } : row)).sort(newest),
  };
}

/** The latest rows for a page. */
export function evidenceAbout({ refusals, handlerErrors }: Evidence, concerns: (row: Subject) => boolean): Evidence {
  return {
    refusals: refusals.filter(concerns).slice(0, MAX_SHOWN),
    handlerErrors: handlerErrors.filter(concerns).slice(0, MAX_SHOWN),
  };
}

/** Describes the newest refusal that holds up an application; null if there is none. */
export function refusalCause({ refusals }: Evidence, concerns: (row: Refused) => boolean): string | null {
  const row =
    refusals.find((each) => each.isTraffic && each.agoMs < CURRENT_MS && !ROUTINE.has(each.code) && concerns(each)) ??
    refusals.find((each) => isProblem(each) && concerns(each));
  return row === undefined ? null : refusedText(row);
}

/** @param isBehind the failed message may still wait for its retry, so an older error counts, too */
export function handlerCause(
  { handlerErrors }: Evidence,
  group: string,
  isBehind: boolean,
  noun: 'message' | 'job',
): string | null {
  const row = handlerErrors.find((each) => each.group === group && (isBehind || each.agoMs < CURRENT_MS));
  return row === undefined ? null : handlerErrorText(row, noun);
}

/**
 * Throttled sends have a finding of their own, and consumers that lock queues keep asking until the owner has finished.
 */
function isProblem({ isOngoing, isTraffic, code, topic }: Refused): boolean {
  return isOngoing && isTraffic && code !== 'NOT_OWNER' && !(code === 'QUOTA_EXCEEDED' && topic !== '');
}

function pageOf({ group, topic, code }: Refused): 'group' | 'topic' | null {
  if (group !== '') return 'group';
  return topic !== '' && code !== 'TOPIC_NOT_FOUND' ? 'topic' : null;
}

/** One problem for each consumer group or topic whose clients are refused again and again. */
export function refusalProblems({ refusals }: Evidence): Finding[] {
  return [...Map.groupBy(refusals.filter(isProblem), ({ group, topic }) => group || topic || 'connections')].map(
    ([object, rows]) => {
      const row = rows[0] as Refused;
      const page = pageOf(row);
      return {
        kind: 'refused',
        severity: 'warning',
        title: 'Requests refused',
        object,
        link: page && { page, name: object },
        remedy: `${refusedText(row)}${otherUsersText(row, rows)}`,
        ...longestOf(rows),
      };
    },
  );
}

function otherUsersText(shown: Refused, rows: readonly Refused[]): string {
  const users = [...new Set(rows.map(({ user }) => user))].filter((user) => user !== '' && user !== shown.user);
  if (users.length === 0) return '';
  const more = users.length > MAX_SHOWN ? ` and ${users.length - MAX_SHOWN} more` : '';
  return ` Other users are refused, too: ${users.slice(0, MAX_SHOWN).join(', ')}${more}.`;
}
