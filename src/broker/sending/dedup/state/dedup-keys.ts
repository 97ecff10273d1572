import { isWithinShare, largestShare } from '../../../../base/fair-share.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import {
  dedupKeyOf,
  dedupWindowOf,
  MAX_DEDUP_BATCH_MESSAGES,
  MAX_DEDUP_WINDOW_MS,
} from '../../../../protocol/dedup.ts';
import type { DedupUse } from '../../../../protocol/operations/dedup.ts';
import type { MovedKey } from '../../../../protocol/operations/moves.ts';
import { Property } from '../../../../protocol/properties.ts';
import { batchCount } from '../../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { type CommandHandler, type CommandResult, type LargeStateTable, resultOf } from '../../../state/state-table.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../produce/state/guards.ts';
import type { DEDUP_COMMANDS, TakenKey } from './commands.ts';
import { DIGEST_WORDS, digestOf, ID_BYTES, idBytes, idOf, idText, isRepeated } from './digest.ts';
import { KeyTable, NO_ROW } from './key-table.ts';

/**
 * Expired rows that one entry removes. An entry adds at most half as many, so removal keeps up, and a million rows
 * never go in one turn.
 */
const REMOVED_PER_ENTRY = 2 * MAX_DEDUP_BATCH_MESSAGES;

interface TopicKeys {
  readonly table: KeyTable;
  /** The number of messages that were dropped because their key was taken. Operators see it. */
  duplicates: number;
}

/** The message that has taken a key, and the log time at which the key is free at the latest. */
export interface KeyHolder {
  readonly msgId: string;
  readonly untilMs: number;
}

/** Knows the duplicates that the leader has found in the former homes of a moved topic (../unique-sends.ts). */
export interface KeysElsewhere {
  /** The id of the message that has the key of message `i` in another broker group. */
  holderOf(batch: Uint8Array, i: number): string | undefined;
}

const holderOf = (table: KeyTable, row: number): string => idText(table.messageId(row));

/**
 * The deduplication keys with a window, of all topics, and the guard of the batches that have one
 * (produce/state/guards.ts). The first stored message takes its key until the end of its window, by log time. Until
 * then, further messages of the topic with that key are dropped.
 *
 * A batch takes all its keys or none. If some are taken, the answer names those messages, and the client sends the
 * others again.
 *
 * Only apply takes keys, so a new leader has nothing to rebuild. Only a release (../unique-sends.ts) and the removal of
 * a job (job-keys.ts) free a key early. A full table never evicts a key, which would let a duplicate in: it refuses new
 * keys instead. An expired row counts as absent at once, and later entries remove it.
 */
export class DedupKeys implements LargeStateTable, BatchGuard, CommandHandler<typeof DEDUP_COMMANDS> {
  readonly name = 'dedupKeys';
  readonly level = LevelOf.dedupKeys;
  readonly property = Property.dedupKey;
  readonly maxMessages = MAX_DEDUP_BATCH_MESSAGES;
  /** By topic id. Expired rows are removed in this order, so a snapshot keeps it. */
  readonly #topics = new Map<number, TopicKeys>();
  #size = 0;
  /** No row expires before this time. */
  #firstUntilMs = Number.POSITIVE_INFINITY;
  /** check() writes the digest and the window of each message of its batch here, and admitted() reads them. */
  readonly #digests = Array.from({ length: MAX_DEDUP_BATCH_MESSAGES }, () => new Uint32Array(DIGEST_WORDS));
  readonly #windowsMs = new Float64Array(MAX_DEDUP_BATCH_MESSAGES);
  /** check() sets a bit for each message whose key is taken, and dropped() reads them. */
  #taken = 0;
  readonly #id = new Uint8Array(ID_BYTES);
  readonly #moves: KeysElsewhere;

  constructor(moves: KeysElsewhere) {
    this.#moves = moves;
  }

  /** Rows of all topics, including expired ones that are not removed yet. */
  get size(): number {
    return this.#size;
  }

  check({ body, topicId, logTimeMs }: GuardedBatch): GuardVerdict {
    const count = batchCount(body, 0);
    const table = this.#topics.get(topicId)?.table;
    this.#taken = 0;

    for (let i = 0; i < count; i++) {
      const key = dedupKeyOf(body, i);
      this.#windowsMs[i] = dedupWindowOf(body, i);
      if (key === null || this.#windowsMs[i] === 0) return 'BAD_REQUEST';

      const digest = digestOf(key, this.#digests[i] as Uint32Array);
      if (isRepeated(this.#digests, i)) return 'BAD_REQUEST';

      if (table !== undefined && table.find(digest, logTimeMs) !== NO_ROW) this.#taken |= 1 << i;
      if (this.#moves.holderOf(body, i) !== undefined) this.#taken |= 1 << i;
    }

    if (this.#taken !== 0) return 'drop';
    return this.hasRoomFor(topicId, count) ? 'admit' : 'TOO_MANY';
  }

  hasRoomFor(topicId: number, keys: number): boolean {
    return isWithinShare(this.#topics.get(topicId)?.table.size ?? 0, keys, this.#size, StateLimits.maxDedupKeys);
  }

  admitted({ body, topicId, logTimeMs }: AppliedEntry): void {
    for (let i = 0; i < batchCount(body, 0); i++) {
      const untilMs = logTimeMs + (this.#windowsMs[i] as number);
      this.take(topicId, this.#digests[i] as Uint32Array, idOf(body, i, this.#id), untilMs);
    }
  }

  /** @param digest of a free key, for which there is room @param id the bytes of the message's id */
  take(topicId: number, digest: Uint32Array, id: Uint8Array, untilMs: number): void {
    this.#keysOf(topicId).table.add(digest, id, untilMs);
    this.#size++;
    this.#firstUntilMs = Math.min(this.#firstUntilMs, untilMs);
  }

  /** Ends the window of a key, if it has one. */
  free(topicId: number, digest: Uint32Array, nowMs: number): void {
    const table = this.#topics.get(topicId)?.table;
    const row = table?.find(digest, nowMs) ?? NO_ROW;
    if (table === undefined || row === NO_ROW) return;

    table.remove(row);
    this.#size--;
  }

  dropped({ topicId }: AppliedEntry): number {
    const keys = this.#keysOf(topicId);
    for (let bits = this.#taken; bits !== 0; bits >>>= 1) keys.duplicates += bits & 1;
    return this.#taken;
  }

  /** Called before each entry is applied. */
  expire(logTimeMs: number): void {
    if (this.#firstUntilMs <= logTimeMs) this.#removeExpired(logTimeMs);
  }

  /** @returns null if the key is free */
  find(topicId: number, key: Uint8Array, nowMs: number): KeyHolder | null {
    return this.findDigest(topicId, digestOf(key), nowMs);
  }

  findDigest(topicId: number, digest: Uint32Array, nowMs: number): KeyHolder | null {
    const table = this.#topics.get(topicId)?.table;
    const row = table?.find(digest, nowMs) ?? NO_ROW;
    if (table === undefined || row === NO_ROW) return null;
    return { msgId: holderOf(table, row), untilMs: table.untilMs(row) };
  }

  /** Like find(), in the form that the command `dedupRelease` needs. */
  taken(topicId: number, key: Uint8Array, nowMs: number): TakenKey | null {
    const table = this.#topics.get(topicId)?.table;
    const digest = digestOf(key);
    const row = table?.find(digest, nowMs) ?? NO_ROW;
    if (table === undefined || row === NO_ROW) return null;
    return [topicId, [...digest], holderOf(table, row)];
  }

  /** Up to `max` of a topic's taken keys, for a move to another broker group, which stores them with `dedupAdopt`. */
  some(topicId: number, max: number, nowMs: number): MovedKey[] {
    const table = this.#topics.get(topicId)?.table;
    if (table === undefined) return [];

    const rows = table.openRows(max, nowMs);
    return rows.map((row) => ({ digest: table.digest(row), msgId: holderOf(table, row), untilMs: table.untilMs(row) }));
  }

  handle(command: CommandsIn<typeof DEDUP_COMMANDS>, { logTimeMs }: AppliedEntry): CommandResult {
    return command.type === 'dedupAdopt' ? this.#adopt(command, logTimeMs) : this.#release(command, logTimeMs);
  }

  #adopt({ topicId, keys }: CommandOf<'dedupAdopt'>, logTimeMs: number): CommandResult {
    const { table } = this.#keysOf(topicId);
    if (!this.hasRoomFor(topicId, keys.length)) return resultOf('TOO_MANY');

    for (const [words, msgId, untilMs] of keys) {
      const digest = Uint32Array.from(words);
      if (table.find(digest, logTimeMs) !== NO_ROW) continue;
      this.take(topicId, digest, idBytes(msgId, this.#id), Math.min(untilMs, logTimeMs + MAX_DEDUP_WINDOW_MS));
    }
    return resultOf(null);
  }

  #release({ keys }: CommandOf<'dedupRelease'>, logTimeMs: number): CommandResult {
    const before = this.#size;
    for (const [topicId, words, msgId] of keys) {
      const digest = Uint32Array.from(words);
      if (this.findDigest(topicId, digest, logTimeMs)?.msgId === msgId) this.free(topicId, digest, logTimeMs);
    }

    return { error: 0, results: [before - this.#size] };
  }

  /** How full the topic's share of the table is, for operators. @returns null if the topic never had a key */
  use(topicId: number, nowMs: number): DedupUse | null {
    const keys = this.#topics.get(topicId);
    if (keys === undefined) return null;

    const { table, duplicates } = keys;
    return {
      keys: table.countOpen(nowMs),
      maxKeys: largestShare(this.#size - table.size, StateLimits.maxDedupKeys),
      duplicates,
    };
  }

  /**
   * A log time by which all windows of the topic have ended. It may stem from a removed row, and so differ between
   * replicas. A leader may use it for its decisions, but apply must not.
   */
  lastUntilMs(topicId: number): number {
    return this.#topics.get(topicId)?.table.lastUntilMs ?? 0;
  }

  /** Ids of the topics that have had a key. */
  topicIds(): number[] {
    return [...this.#topics.keys()];
  }

  topicDropped({ id }: TopicState): void {
    this.#size -= this.#topics.get(id)?.table.size ?? 0;
    this.#topics.delete(id);
  }

  clear(): void {
    this.#topics.clear();
    this.#size = 0;
    this.#firstUntilMs = Number.POSITIVE_INFINITY;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const topics: CapturedTable[] = [];
    for (const [topicId, { table, duplicates }] of this.#topics) {
      const rows = CapturedTable.ofBytes(yield* table.copy(budget));
      topics.push(CapturedTable.ofList([CapturedTable.of(topicId), CapturedTable.of(duplicates), rows]));
      if (budget.shouldYield()) yield;
    }
    return CapturedTable.ofList(topics);
  }

  unpack(packed: unknown): void {
    for (const [topicId, duplicates, rows] of packed as [number, number, Uint8Array][]) {
      const table = KeyTable.of(rows);
      this.#topics.set(topicId, { table, duplicates });
      this.#size += table.size;
      this.#firstUntilMs = Math.min(this.#firstUntilMs, table.firstUntilMs);
    }
  }

  #keysOf(topicId: number): TopicKeys {
    let keys = this.#topics.get(topicId);
    if (keys === undefined) {
      keys = { table: new KeyTable(), duplicates: 0 };
      this.#topics.set(topicId, keys);
    }
    return keys;
  }

  #removeExpired(logTimeMs: number): void {
    let left = REMOVED_PER_ENTRY;
    this.#firstUntilMs = Number.POSITIVE_INFINITY;

    for (const { table } of this.#topics.values()) {
      for (; left > 0 && table.firstUntilMs <= logTimeMs; left--) {
        table.removeFirst();
        this.#size--;
      }
      this.#firstUntilMs = Math.min(this.#firstUntilMs, table.firstUntilMs);
    }
  }
}
