/**
 * # Kinds of errors
 *
 * Errors that differ only in an id are one kind. Its text is all that they have before the stack, with a gap for each
 * rare word. So a host that many errors name stays, even if its name is a number.
 *
 * A word can be rare in the list and still be no id. Beside 1,400 other errors, five each of “refused: ETIMEDOUT” and
 * “refused: ECONNRESET” would become “refused: …”. So each kind is examined again alone, and is split if it has only a
 * few variants.
 *
 * The text alone cannot select a kind: “Error: …” also fits “Error: timeout”. So a kind has a second line, with
 * frequent words that its gaps do not stand for. With both lines it selects the same errors, however the list changes.
 */
import { hasParts } from '../../base/text-parts.ts';
import type { JobNarrowing } from '../api/actions.ts';
import type { Frequent } from '../api/jobs.ts';
import { kindText, withoutStack } from '../texts/job-texts.ts';

/** It stands for rare words in a kind, and for any text in what the user types. */
const GAP = '…';
/** Up to this number, different errors are shown as they are. */
const FEW = 5;
/** A word in a smaller part of the errors is taken for an id. */
const RARE = 0.01;
/** A host with its dots and its port is one word; the parts of a path are several. */
const WORD = /[^\s/?&=,;'"()[\]{}<>…]+/g;
/** An HTTP status is no id, however rare it is. */
const STATUS = /\b(?:status|statusCode|code|HTTP)\W{1,3}[1-5]\d\d\b[:.]?/gi;

const wordsOf = (line: string): string[] => line.match(WORD) ?? [];

function reduced(line: string, kept: ReadonlySet<string>): string {
  return line.replace(WORD, (word) => (kept.has(word) ? word : GAP)).replace(/…(\s*…)+/g, GAP);
}

/** The most frequent kinds first. `value` is for isOfKind(). Errors without a text have no kind. */
export function frequentKinds(errors: readonly string[], limit: number): Frequent[] {
  const lines = errors.map(withoutStack).filter((line) => line !== '');
  const frequent = keptWords(lines);
  const texts = lines.map((line) => reduced(line, frequent));
  const distinct = new Set(lines);

  return mostFrequent(texts, limit).map(({ text, count }) => {
    const own = new Set(wordsOf(text));
    const excepted = new Set<string>();
    for (const line of distinct) {
      if (reduced(line, own) !== text) continue;
      const others = wordsOf(line).filter((word) => frequent.has(word) && !own.has(word));
      if (others[0] !== undefined && !others.some((word) => excepted.has(word))) excepted.add(others[0]);
    }
    return { text, count, value: [text, [...excepted].sort().join(' ')].join('\n').trim() };
  });
}

/** The words that are not taken for ids. */
function keptWords(lines: readonly string[]): Set<string> {
  if (new Set(lines).size <= FEW) return new Set(lines.flatMap(wordsOf));

  const statuses = lines.flatMap((line) => line.match(STATUS) ?? []);
  const kept = new Set([...frequentWords(lines), ...statuses.flatMap(wordsOf)]);
  for (const ofKind of Map.groupBy(lines, (line) => reduced(line, kept)).values()) {
    const words = frequentWords(ofKind);
    const variants = new Set(ofKind.map((line) => reduced(line, words)));
    if (variants.size <= FEW) for (const word of words) kept.add(word);
  }
  return kept;
}

function frequentWords(lines: readonly string[]): Set<string> {
  const counts = new Map<string, number>();
  for (const line of lines) for (const word of new Set(wordsOf(line))) counts.set(word, (counts.get(word) ?? 0) + 1);
  const least = Math.max(2, lines.length * RARE);
  return new Set([...counts].flatMap(([word, count]) => (count < least ? [] : word)));
}

export function mostFrequent(texts: readonly string[], limit: number): Frequent[] {
  const all = [...Map.groupBy(texts, (text) => text)].map(([text, { length: count }]) => ({
    text,
    count,
    value: text,
  }));
  return all.sort((a, b) => b.count - a.count || (a.text < b.text ? -1 : 1)).slice(0, limit);
}

export function isOfKind(error: string, kind: string): boolean {
  return reduced(withoutStack(error), new Set(wordsOf(kind))) === kindText(kind);
}

/** The words that every error of a kind has. */
export const wordsOfKind = (kind: string): string[] => wordsOf(kindText(kind));

/** The texts between the gaps of what the user has typed, in lower case. */
export function typedParts(typed: string): string[] {
  const parts = typed.toLowerCase().split(GAP);
  return parts.map((part) => part.trim()).filter((part) => part !== '');
}

/** Whether the last attempt of a job passes the filters for its error and its worker. */
export function matchesAttempt(
  { error = '', errorKind, worker }: JobNarrowing,
  attempt: { readonly reason: string; readonly worker: string | null | undefined },
): boolean {
  return (
    (worker === undefined || attempt.worker === worker) &&
    hasParts(attempt.reason, typedParts(error)) &&
    (errorKind === undefined || isOfKind(attempt.reason, errorKind))
  );
}
