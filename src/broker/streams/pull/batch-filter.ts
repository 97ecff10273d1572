import { BoundedMap } from '../../../base/bounded-map.ts';
import { readU32 } from '../../../base/bytes.ts';
import { Unit, unitAt } from '../../../protocol/record-batch.ts';
import { SqlFilter } from '../../../protocol/sql-filter/sql-filter.ts';
import type { Subscription } from '../../admin/diagnosis/filter-watch.ts';
import type { BrokerContext } from '../../context.ts';

/**
 * The filter of a pull or pop. It selects the batches with a message that has one of the tags and matches the SQL
 * expression.
 */
export interface BatchFilter {
  /** Empty: any tag. */
  readonly tagHashes: readonly number[];
  readonly sql: SqlFilter | null;
}

/**
 * Tags are compared by hash only, and the client compares their text. Expressions are evaluated exactly.
 * @param at start of a batch whose checksum was verified
 * @returns index of the first match among the messages from…to−1; −1 if there is none
 */
export function firstWanted(
  bytes: Uint8Array,
  at: number,
  { tagHashes, sql }: BatchFilter,
  from: number,
  to: number,
): number {
  const hasTag = (unit: number): boolean => tagHashes.includes(readU32(bytes, unit + Unit.tagHash));
  if (sql !== null) return sql.firstMatch(bytes, at, from, to, tagHashes.length === 0 ? null : hasTag);
  if (tagHashes.length === 0) return from < to ? from : -1;
  for (let i = from; i < to; i++) if (hasTag(unitAt(at, i))) return i;
  return -1;
}

/** Tells operators of the messages that a pull or a pop has passed over because of its filter. */
export function countFiltered(
  { metrics, observations, state }: BrokerContext,
  subscription: Subscription,
  messages: number,
): void {
  const { group, topic, tagHashes, filter } = subscription;
  if (messages <= 0 || (tagHashes.length === 0 && filter === undefined)) return;
  observations.countFiltered(state.groups.named(group), messages);
  metrics.messagesFiltered(topic, group, messages);
}

/**
 * Cache of compiled filter expressions: members of a group send the same text with each pull. At the maximum, the least
 * recently used expression is dropped, and compiled again when it is needed.
 */
export class SqlFilters {
  readonly #filters: BoundedMap<string, SqlFilter>;

  constructor(maxFilters: number) {
    this.#filters = new BoundedMap(maxFilters);
  }

  get size(): number {
    return this.#filters.size;
  }

  /** @throws LedgerError BAD_FILTER */
  get(text: string): SqlFilter {
    return this.#filters.use(text, compile);
  }
}

const compile = (text: string): SqlFilter => new SqlFilter(text);
