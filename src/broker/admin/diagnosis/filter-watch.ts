import type { Clock } from '../../../io/clock.ts';
import { type FilterUse, MAX_DIAGNOSED, MAX_SHOWN_FILTER_CHARACTERS } from '../../../protocol/operations/diagnosis.ts';
import { tagHash } from '../../../protocol/tag-hash.ts';

/** A filter is forgotten when its group has not asked with it for this long. Long polls end earlier. */
const UNUSED_MS = 120_000;

/** The fields that pulls and pops share. */
export interface Subscription {
  readonly group: string;
  readonly topic: string;
  readonly tagHashes: readonly number[];
  readonly filter?: string | undefined;
}

interface Watched {
  readonly tagHashes: readonly number[];
  readonly sql: string | undefined;
  /** The names behind `tagHashes`; empty until named() has got them. */
  tags: readonly string[];
  /** Monotonic time of the last pull or pop with this filter. */
  usedMs: number;
  /** Messages that the filter has skipped before its first match. */
  skipped: number;
  /** When it skipped its first message. */
  skippedMs?: number;
  hasMatched: boolean;
}

const isFor = ({ tagHashes, sql }: Watched, asked: Subscription): boolean =>
  sql === asked.filter &&
  tagHashes.length === asked.tagHashes.length &&
  tagHashes.every((hash, i) => hash === asked.tagHashes[i]);

/**
 * The filter that each consumer group last used for each topic, and whether it has ever matched. With this, the
 * diagnosis finds a group that gets no messages because of a wrong tag or expression. At most MAX_DIAGNOSED filters are
 * watched, and further ones are ignored.
 */
export class FilterWatch {
  readonly #clock: Clock;
  /** By group, then by topic. */
  readonly #watched = new Map<string, Map<string, Watched>>();
  #size = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Called for each pull and pop. If the group has changed its filter, the counts begin again. */
  asked(subscription: Subscription): void {
    const { group, topic, tagHashes, filter: sql } = subscription;
    const known = this.#watched.get(group)?.get(topic);
    if (known !== undefined && isFor(known, subscription)) {
      known.usedMs = this.#clock.monotonicMs();
      return;
    }
    if (known !== undefined) this.#forget(group, topic);
    if (group === '' || (tagHashes.length === 0 && sql === undefined) || this.#size === MAX_DIAGNOSED) return;
    const topics = this.#watched.getOrInsertComputed(group, () => new Map());
    topics.set(topic, { tagHashes, sql, tags: [], usedMs: this.#clock.monotonicMs(), skipped: 0, hasMatched: false });
    this.#size++;
  }

  /**
   * Learns the names of tags from a join or a pop, so that a diagnosis can show them. Filters have only their hashes.
   * @param tags the tags of any of the group's filters
   */
  named(group: string, tags: readonly string[] | undefined): void {
    if (tags === undefined) return;
    for (const watched of this.#watched.get(group)?.values() ?? []) {
      if (watched.tags.length > 0 || watched.tagHashes.length === 0) continue;
      watched.tags = tags.filter((tag) => watched.tagHashes.includes(tagHash(tag)));
    }
  }

  /** Called after each read for a pull or pop. @param examined number of messages that the read has covered */
  read(subscription: Subscription, examined: number, hasMatched: boolean): void {
    const watched = this.#watched.get(subscription.group)?.get(subscription.topic);
    if (watched === undefined || watched.hasMatched || !isFor(watched, subscription)) return;
    if (hasMatched) watched.hasMatched = true;
    else if (examined > 0) {
      watched.skipped += examined;
      watched.skippedMs ??= this.#clock.monotonicMs();
    }
  }

  /** The filter that the group has last used for a topic; undefined: none, or it is not watched. */
  of(group: string, topic: string): Pick<Watched, 'tagHashes' | 'sql'> | undefined {
    return this.#watched.get(group)?.get(topic);
  }

  /** Also forgets the filters that are no longer in use. */
  inUse(): FilterUse[] {
    const nowMs = this.#clock.monotonicMs();
    const oldestMs = nowMs - UNUSED_MS;
    const uses: FilterUse[] = [];
    for (const [group, topics] of this.#watched) {
      for (const [topic, { tagHashes, tags, sql = '', usedMs, skipped, skippedMs, hasMatched }] of topics) {
        const age = skippedMs !== undefined && { forMs: Math.floor(nowMs - skippedMs) };
        if (usedMs < oldestMs) this.#forget(group, topic);
        else
          uses.push({
            group,
            topic,
            tagCount: tagHashes.length,
            tags,
            sql: truncated(sql),
            skipped,
            hasMatched,
            ...age,
          });
      }
    }
    return uses;
  }

  clear(): void {
    this.#watched.clear();
    this.#size = 0;
  }

  #forget(group: string, topic: string): void {
    const topics = this.#watched.get(group);
    if (topics?.delete(topic) === true) this.#size--;
    if (topics?.size === 0) this.#watched.delete(group);
  }
}

export const truncated = (sql: string): string =>
  sql.length > MAX_SHOWN_FILTER_CHARACTERS ? `${sql.slice(0, MAX_SHOWN_FILTER_CHARACTERS).toWellFormed()}…` : sql;
