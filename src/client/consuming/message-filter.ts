import { isAsyncFunction, isPromise } from 'node:util/types';
import { crc32 } from '../../base/crc.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { MAX_NAMED_TAGS, MAX_SHOWN_FILTER_CHARACTERS } from '../../protocol/operations/diagnosis.ts';
import { SqlFilter } from '../../protocol/sql-filter/sql-filter.ts';
import { inFreshScopes } from '../callbacks/async-context.ts';
import type { ReceivedBatch, ReceivedMessage } from '../messages/message.ts';
import { parseTagFilter, type TagFilter } from '../producing/selector.ts';
import type { FilterFunction } from '../types.ts';

/**
 * The filter of a subscription. Tags and the SQL expression are sent with each pull, and the broker omits batches
 * without a match. The client filters the remaining batches again: the broker knows only hashes of tags, and a batch
 * may match in part. The function runs only here, after both.
 */
export interface MessageFilter {
  readonly tags: TagFilter;
  readonly sql: SqlFilter | null;
  readonly accepts: FilterFunction | null;
}

/** @returns null when all messages match @throws LedgerError BAD_REQUEST (tags), BAD_FILTER (sql) */
export function messageFilter(
  filter: string | FilterFunction | null | undefined,
  sql: string | null | undefined,
): MessageFilter | null {
  const tags = typeof filter === 'function' ? null : parseTagFilter(filter);
  const accepts = typeof filter === 'function' ? atOnce(filter) : null;
  // JavaScript callers may pass null.
  const expression = sql ?? null;
  if (tags === null && expression === null && accepts === null) return null;
  return { tags, sql: expression === null ? null : new SqlFilter(expression), accepts };
}

/** The filter fields of a pull request. */
export function pullFilter(filter: MessageFilter | null): {
  readonly tagHashes: readonly number[];
  readonly filter?: string;
} {
  const tagHashes = filter?.tags?.hashes ?? [];
  return filter === null || filter.sql === null ? { tagHashes } : { tagHashes, filter: filter.sql.text };
}

/** The field of a heartbeat or a pop that names the tags of these filters, so that operators see them. */
export function tagNames(filters: Iterable<MessageFilter | null>): { readonly tags?: readonly string[] } {
  const all = new Set([...filters].flatMap((filter) => [...(filter?.tags?.tags ?? [])]));
  const tags = [...all].filter((tag) => tag.length <= MAX_SHOWN_FILTER_CHARACTERS).slice(0, MAX_NAMED_TAGS);
  return tags.length === 0 ? {} : { tags };
}

/**
 * @returns the message at `offset` of the queue, or null when it does not match
 * @throws any error of the user's function
 */
export function wanted(batch: ReceivedBatch, offset: number, filter: MessageFilter | null): ReceivedMessage | null {
  if (filter === null) return batch.at(offset);
  const index = batch.indexAt(offset);
  // Damaged properties cannot be filtered: deliver the message, rather than skip it or pull it forever.
  if (!batch.hasValidProperties(index)) return batch.at(offset);
  if (filter.tags !== null && !hasTag(batch, index, filter.tags)) return null;
  if (filter.sql !== null && !batch.passes(index, filter.sql)) return null;
  const message = batch.at(offset);
  return filter.accepts === null || !batch.hasBodies || filter.accepts(message) ? message : null;
}

/** Compares the hash first, then the text, because different tags may have the same hash. */
function hasTag(batch: ReceivedBatch, index: number, { hashes, tags }: NonNullable<TagFilter>): boolean {
  if (!hashes.includes(batch.tagHash(index))) return false;
  const tag = batch.tag(index);
  return tag !== undefined && tags.has(tag);
}

/** Rejects async functions: a promise is always truthy, so every message would pass. */
function atOnce(accepts: FilterFunction): FilterFunction {
  if (isAsyncFunction(accepts)) throw noPromise();
  return (message) => {
    const answer: unknown = accepts(message);
    if (typeof answer !== 'object' || !isPromise(answer)) return answer as boolean;
    answer.catch(() => undefined);
    throw noPromise();
  };
}

const noPromise = (): LedgerError =>
  new LedgerError(
    'BAD_REQUEST',
    'filter must be a function that returns true or false, not an async one; do asynchronous work in the handler',
  );

/** Reports errors of the filter function, and accepts the message, so that a faulty filter loses none. */
export function failingOpen(accepts: FilterFunction, onError: (error: unknown) => void): FilterFunction {
  const scoped = inFreshScopes(accepts);
  return (message) => {
    try {
      return scoped(message);
    } catch (error) {
      onError(error);
      return true;
    }
  };
}

/**
 * Hash of the filters that brokers apply, equal for equal subscriptions; 0 = none. Functions are not included: they run
 * in the client.
 */
export function filterHash(filters: ReadonlyMap<string, MessageFilter | null>): number {
  const said: string[] = [];
  for (const [topic, filter] of filters) {
    const tags = [...(filter?.tags?.tags ?? [])].sort(byText);
    const sql = filter?.sql?.text ?? '';
    if (tags.length > 0 || sql !== '') said.push(JSON.stringify([topic, tags, sql]));
  }
  return said.length === 0 ? 0 : crc32(Buffer.from(said.sort(byText).join('\n'))) || 1;
}

function byText(a: string, b: string): number {
  if (a < b) return -1;
  return a > b ? 1 : 0;
}
