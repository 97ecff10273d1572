/**
 * Finds the dead letters that match a filter. A page shows the newest first, and an action takes the oldest first, so
 * that a replay keeps their order. No index exists, so both read all letters, in steps of limited time.
 */
import type { DeadLetter, DeadLetterPlace } from '../../client/admin/dead-letter.ts';
import { DeadLetterReader } from '../../client/admin/dead-letter-reader.ts';
import type { NewestDeadLetters } from '../../client/admin/dead-letters.ts';
import { matchesLetter } from '../../client/admin/letter-filter.ts';
import { MAX_LISTED_JOBS } from '../../protocol/operations/job-lists.ts';
import type { DeadLetterFilter } from '../api/actions.ts';
import { badRequest } from '../refusal.ts';
import { PAGE_ROWS } from '../rows.ts';
import type { Sources } from '../sources.ts';
import { narrowingOf } from '../texts/narrowing.ts';
import { matchesAttempt } from './error-kinds.ts';
import { ReadableTopics } from './readable-topics.ts';

const PLACE = /^([^:]+):([1-8]?\d{1,15})$/;
/** A step returns what it has found in this time, and a cursor that goes on. */
const STEP_MS = 1_500;
const STEP_LETTERS = 1_000;

interface LetterSearch {
  readonly group: string;
  readonly filter: DeadLetterFilter;
  /** `next` of the previous step. */
  readonly cursor?: string | null | undefined;
}

/** One page of the list. It ends with the read that has filled it. */
export async function newestLetters(
  sources: Sources,
  { group, filter, cursor }: LetterSearch,
): Promise<Omit<NewestDeadLetters, 'next'> & { readonly next: string | null }> {
  const { admin, port, clock } = sources.cluster;
  const dead = admin.deadLetters(group);
  const isListed = letterTest(filter, new ReadableTopics(sources));
  const untilMs = clock.monotonicMs() + STEP_MS;

  const letters: DeadLetter[] = [];
  for (let before = placesIn(cursor), isSparse = false; ;) {
    const limit = isSparse ? MAX_LISTED_JOBS : PAGE_ROWS;
    const { next, ...page } = await dead.newestThrough(port, before, limit);
    const known = letters.length;
    for (const letter of page.letters) if (await isListed(letter)) letters.push(letter);
    if (next === null || letters.length >= PAGE_ROWS || clock.monotonicMs() >= untilMs)
      return { ...page, letters, next: next && cursorOf(next) };
    isSparse = letters.length === known;
    before = next;
  }
}

/**
 * One step of an action's count. It keeps no letter, because thousands of bodies may not fit into memory.
 * @returns the cursor of the next step; null at the end
 * @throws LedgerError of a broker group that does not answer
 */
export async function visitOldestLetters(
  sources: Sources,
  { group, filter, cursor }: LetterSearch,
  visit: (letter: DeadLetter) => unknown,
): Promise<string | null> {
  const { port, clock } = sources.cluster;
  const isListed = letterTest(filter, new ReadableTopics(sources));
  const untilMs = clock.monotonicMs() + STEP_MS;
  const from = placesIn(cursor);
  const reached = new Map(from.map((place) => [place.brokerName, place]));

  let read = 0;
  for await (const letter of new DeadLetterReader(port, group, undefined).all(from)) {
    if (await isListed(letter)) await visit(letter);
    reached.set(letter.brokerName, { brokerName: letter.brokerName, offset: letter.offset + 1 });
    if (++read === STEP_LETTERS || clock.monotonicMs() >= untilMs) return cursorOf([...reached.values()]);
  }
  return null;
}

const cursorOf = (places: readonly DeadLetterPlace[]): string =>
  places.map(({ brokerName, offset }) => `${brokerName}:${offset}`).join(',');

/** @throws Refusal BAD_REQUEST */
function placesIn(cursor: LetterSearch['cursor']): readonly DeadLetterPlace[] {
  return (cursor?.split(',') ?? []).map((text) => {
    const [, brokerName, offset] = PLACE.exec(text) ?? [];
    if (brokerName === undefined) throw badRequest('cursor is not valid: pass `next` of an earlier answer unchanged');
    return { brokerName, offset: Number(offset) };
  });
}

/** Whether the list has a dead letter. Its export, its replay and its removal ask the same. */
export function letterTest(
  filter: DeadLetterFilter,
  readable: ReadableTopics,
): (letter: DeadLetter) => Promise<boolean> {
  const narrowing = narrowingOf((name) => filter[name]);
  const isNarrowed = Object.keys(narrowing).length > 0;
  const { key, tag, orderingKey } = narrowing;

  return async (letter) => {
    const { origin, reason, member, replays } = letter;
    if (origin.topic !== (filter.topic ?? origin.topic) || (filter.notReplayed === true && replays > 0)) return false;
    if (!isNarrowed) return true;

    // A match would tell what its error or key contains.
    if (!(await readable.has(origin.topic))) return false;
    return (
      matchesLetter(letter, { key, tag, orderingKey }) &&
      matchesAttempt(narrowing, { reason: reason ?? '', worker: member })
    );
  };
}
