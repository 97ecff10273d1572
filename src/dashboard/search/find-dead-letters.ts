import { hasParts } from '../../base/text-parts.ts';
import type { DeadLetter, DeadLetterPlace } from '../../client/admin/dead-letter.ts';
import type { FailedGroup } from '../../client/admin/every-group.ts';
import type { DeadLetterFilter } from '../api/actions.ts';
import { badRequest } from '../refusal.ts';
import type { Sources } from '../sources.ts';
import { isOfKind, typedParts } from './error-kinds.ts';
import { ReadableTopics } from './readable-topics.ts';

const PLACE = /^([^:]+):([1-8]?\d{1,15})$/;

export interface FoundDeadLetters {
  /** Newest first. */
  readonly letters: readonly DeadLetter[];
  /** Number of dead letters, also those that do not match. */
  readonly total: number;
  /** Number of dead letters that were compared with the filter. */
  readonly searched: number;
  /** Where to go on; null: all were searched. */
  readonly next: string | null;
  readonly failed: readonly FailedGroup[];
}

/** The search for messages also asks for a complete deduplication key. */
type Wanted = DeadLetterFilter & { readonly dedupKey?: string };

interface Bounds {
  /** `next` of an earlier search. */
  readonly cursor: string | null;
  /** Dead letters are read in pages of this size. */
  readonly pageSize: number;
  /** The search ends with the page in which this number is reached. */
  readonly enough: number;
  /** The search ends with the first page after this time. */
  readonly searchTimeoutMs: number;
  /** How long to wait for a broker group without a leader. */
  readonly timeoutMs: number;
}

/** Finds the newest dead letters that match. Without an index, all must be read. */
export async function findDeadLetters(
  sources: Sources,
  group: string,
  filter: Wanted,
  bounds: Bounds,
): Promise<FoundDeadLetters> {
  const { cursor, pageSize: limit, enough, searchTimeoutMs, timeoutMs } = bounds;
  const { admin, clock } = sources.cluster;
  const dead = admin.deadLetters(group);
  const readable = new ReadableTopics(sources);
  const until = clock.monotonicMs() + searchTimeoutMs;
  const letters: DeadLetter[] = [];
  let searched = 0;
  for (let from = placesIn(cursor); ;) {
    const page = await dead.newest({ before: from, limit, timeoutMs });
    searched += page.letters.length;
    for (const letter of page.letters) if (await isListed(letter, filter, readable)) letters.push(letter);
    const { total, next, failed } = page;
    if (next === null || letters.length >= enough || clock.monotonicMs() >= until)
      return { letters, total, searched, next: next && cursorOf(next), failed };
    from = next;
  }
}

const cursorOf = (places: readonly DeadLetterPlace[]): string =>
  places.map(({ brokerName, offset }) => `${brokerName}:${offset}`).join(',');

/** @throws Refusal BAD_REQUEST */
function placesIn(cursor: string | null): readonly DeadLetterPlace[] {
  return (cursor?.split(',') ?? []).map((text) => {
    const [, brokerName, offset] = PLACE.exec(text) ?? [];
    if (brokerName === undefined) throw badRequest('cursor is not valid: pass `next` of an earlier answer unchanged');
    return { brokerName, offset: Number(offset) };
  });
}

/** Whether the list has a dead letter. Its export, its replay and its removal ask the same. */
export async function isListed(
  { message, msgId, origin, reason, member, replays }: DeadLetter,
  { text = '', errorKind = '', worker = '', notReplayed = false, topic = origin.topic, dedupKey }: Wanted,
  readable: ReadableTopics,
): Promise<boolean> {
  if ((notReplayed && replays > 0) || origin.topic !== topic) return false;
  const parts = typedParts(text);
  if (parts.length === 0 && errorKind === '' && worker === '' && dedupKey === undefined) return true;
  // A match would tell what its error or key contains.
  if (!(await readable.has(origin.topic))) return false;
  if (errorKind !== '' && !isOfKind(reason ?? '', errorKind)) return false;
  if (worker !== '' && member !== worker) return false;
  if (dedupKey !== undefined && !(message.hasSoundProperties && message.dedupKey === dedupKey)) return false;

  const labels = message.hasSoundProperties
    ? [message.tag, message.dedupKey, message.orderingKey, ...message.keys]
    : [];
  return [reason, origin.topic, member, msgId, ...labels].some((each) => hasParts(each ?? '', parts));
}
