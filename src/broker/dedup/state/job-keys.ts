/**
 * # Keys that follow their job
 *
 * A message with `dedupUntil` is dropped while the last job with its topic, consumer group and key has not finished, or
 * has not started. The key's row has the place of that job, and apply compares it with what the group has done
 * (job-progress.ts). So a reused key costs no read and no further entry, and acknowledgements know nothing of keys.
 *
 * - A delayed job has no offset yet. Its row names its batch, and is updated when that is placed, moved within the log,
 *   or cancelled.
 * - Nothing reports the end of a job. Apply sweeps instead: it examines a few rows, which the entry's index chooses,
 *   and continues while it finds ended jobs. The larger their share is, the faster they are removed. Apply sweeps
 *   before it adds new keys, and at a command (../key-sweeper.ts).
 */

import { isWithinShare, largestShare } from '../../../base/fair-share.ts';
import type { Budget, Task } from '../../../base/task.ts';
import { findMessageProperty } from '../../../protocol/batch-keys.ts';
import {
  type DedupUntil,
  dedupGroupOf,
  dedupKeyOf,
  dedupUntilOf,
  dedupWindowOf,
  JOB_KEY_BOUND_MS,
  MAX_DEDUP_BATCH_MESSAGES,
} from '../../../protocol/dedup.ts';
import type { Deferral } from '../../../protocol/half-delay.ts';
import { MAX_GROUP_CHARACTERS } from '../../../protocol/names.ts';
import type { DedupUse } from '../../../protocol/operations/dedup.ts';
import { Property } from '../../../protocol/properties.ts';
import { batchCount, batchDelay, batchFlags, DEFERRED_FLAGS } from '../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../replica/types.ts';
import { StateLimits } from '../../limits.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../produce/state/guards.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../references/state/delivery.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import { CapturedTable } from '../../state/packed-writer.ts';
import type { CommandHandler, CommandResult, LargeStateTable } from '../../state/state-table.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import type { JOB_KEY_COMMANDS } from './commands.ts';
import type { KeyHolder, KeysElsewhere } from './dedup-keys.ts';
import { DIGEST_WORDS, digestOf, ID_BYTES, idOf, idText, isRepeated } from './digest.ts';
import { emptyRow, JobKeyRows } from './job-key-rows.ts';
import { type Progress, type ProgressSources, progressOf } from './job-progress.ts';
import { NO_ROW } from './key-table.ts';

/**
 * A sweep ends after it has met so many unfinished jobs. With two for each new key, at most about a third of the rows
 * are of ended jobs.
 */
const MISSES = { perCommand: 512, perMessage: 2, atLimit: 2_048 } as const;
const MAX_SWEPT_PER_ENTRY = 2_048;
/** A sweep command is worth proposing if more than this share of the sampled rows are of ended jobs. */
const SAMPLE = { rows: 64, ended: 1 / 16 } as const;
const TIME = /^\d{1,15}$/;

interface TopicKeys {
  /** By slot. A slot without rows can be given to another group. */
  readonly groups: { name: string; rows: number }[];
  size: number;
  duplicates: number;
}
type PackedTopic = readonly [topicId: number, duplicates: number, ...groups: (readonly [name: string, rows: number])[]];

interface Sources extends ProgressSources {
  readonly moves: KeysElsewhere;
  readonly timers: { dueMsOf(deferral: Deferral, logTimeMs: number): number };
}

function expiryOf(batch: Uint8Array, i: number): number {
  const digits = findMessageProperty(batch, i, Property.expiresAtMs);
  const text = digits === null ? '' : Buffer.from(digits).toString();
  return TIME.test(text) ? Number(text) : Number.POSITIVE_INFINITY;
}

const isTaken = (progress: Progress, until: DedupUntil): boolean =>
  progress === 'pending' || (progress === 'started' && until === 'finished');

/**
 * The table of these keys, and the guard of their batches. As with other keys (dedup-keys.ts), a batch takes all its
 * keys or none.
 */
export class JobKeys implements LargeStateTable, BatchGuard, CommandHandler<typeof JOB_KEY_COMMANDS> {
  readonly name = 'jobKeys';
  readonly level = LevelOf.jobKeys;
  readonly property = Property.dedupUntil;
  readonly maxMessages = MAX_DEDUP_BATCH_MESSAGES;
  readonly #state: Sources;
  #rows = new JobKeyRows();
  /** By topic id. The rows of a deleted topic are left to the sweep. */
  readonly #topics = new Map<number, TopicKeys>();
  /** Results of check() by message, for admitted(). */
  readonly #digests = Array.from({ length: MAX_DEDUP_BATCH_MESSAGES }, () => new Uint32Array(DIGEST_WORDS));
  readonly #groups = new Array<string>(MAX_DEDUP_BATCH_MESSAGES).fill('');
  /** Result of check(), for dropped(): the bitmap of the messages whose key is taken. */
  #taken = 0;
  readonly #id = new Uint8Array(ID_BYTES);
  readonly #row = emptyRow();

  constructor(state: Sources) {
    this.#state = state;
  }

  /** Rows of all topics, including those of ended jobs that are not swept yet. */
  get size(): number {
    return this.#rows.size;
  }

  /** Whether a full batch of new keys would be refused. */
  isFullFor(topicId: number): boolean {
    return !this.#hasRoom(topicId, MAX_DEDUP_BATCH_MESSAGES);
  }

  #hasRoom(topicId: number, keys: number): boolean {
    return isWithinShare(this.#topics.get(topicId)?.size ?? 0, keys, this.size, StateLimits.maxJobKeys);
  }

  // ---- the guard ----------------------------------------------------------------------------------------------------

  check(batch: GuardedBatch): GuardVerdict {
    return this.judge(batch, false);
  }

  /** @param ignoresShare the keys need not fit into their topic's share */
  judge({ body, topicId, logTimeMs }: GuardedBatch, ignoresShare: boolean): GuardVerdict {
    const count = batchCount(body, 0);
    let newKeys = 0;
    this.#taken = 0;

    for (let i = 0; i < count; i++) {
      const key = dedupKeyOf(body, i);
      const group = dedupGroupOf(body, i);
      const until = dedupUntilOf(body, i);
      if (key === null || until === null || group === null || group.length > MAX_GROUP_CHARACTERS) return 'BAD_REQUEST';

      const digest = digestOf(key, this.#digests[i]);
      if (dedupWindowOf(body, i) === 0 || isRepeated(this.#digests, i)) return 'BAD_REQUEST';
      this.#groups[i] = group;

      const row = this.#find(topicId, group, digest);
      if (row === NO_ROW) newKeys++;
      else if (isTaken(this.#progress(row, logTimeMs), until)) this.#taken |= 1 << i;
      if (this.#state.moves.holderOf(body, i) !== undefined) this.#taken |= 1 << i;
    }

    if (this.#taken !== 0) return 'drop';
    if (newKeys === 0) return 'admit';
    const hasRoom = ignoresShare || this.#hasRoom(topicId, newKeys);
    return hasRoom && this.#hasSlots(topicId, count) ? 'admit' : 'TOO_MANY';
  }

  #hasSlots(topicId: number, count: number): boolean {
    const names = new Set(this.#groups.slice(0, count));
    for (const { name, rows } of this.#topics.get(topicId)?.groups ?? []) {
      if (rows > 0) names.add(name);
    }
    return names.size <= StateLimits.maxJobKeyGroups;
  }

  admitted({ body, topicId, queueId, position, logTimeMs }: AppliedEntry, baseOffset: number): void {
    const keys = this.#keysOf(topicId);
    const isDelayed = baseOffset < 0;
    const flag = batchFlags(body, 0) & DEFERRED_FLAGS;
    const dueMs = isDelayed
      ? Math.max(logTimeMs, this.#state.timers.dueMsOf({ flag, delay: batchDelay(body, 0) }, logTimeMs))
      : logTimeMs;

    for (let i = 0; i < batchCount(body, 0); i++) {
      const digest = this.#digests[i] as Uint32Array;
      const group = this.#groups[i] as string;
      const before = this.#find(topicId, group, digest);
      if (before !== NO_ROW) this.#remove(before);

      this.#rows.add(digest, idOf(body, i, this.#id), {
        topicId,
        queueId,
        slot: takeSlot(keys, group),
        untilMs: dueMs + dedupWindowOf(body, i, JOB_KEY_BOUND_MS),
        expiresAtMs: expiryOf(body, i),
        messageIndex: isDelayed ? i : null,
        place: isDelayed ? position : baseOffset + i,
      });
    }
  }

  dropped({ topicId }: AppliedEntry): number {
    const keys = this.#keysOf(topicId);
    for (let bits = this.#taken; bits !== 0; bits >>>= 1) keys.duplicates += bits & 1;
    return this.#taken;
  }

  // ---- delayed jobs -------------------------------------------------------------------------------------------------

  /** A reference has placed messages in a queue. */
  placed({ position, messageIndex, count, topicId }: DeliveryReference, baseOffset: number): void {
    if (this.size === 0) return;

    const first = messageIndex === WHOLE_BATCH ? 0 : messageIndex;
    for (const row of this.#rows.delayedAt(position)) {
      const job = this.#rows.read(row, this.#row);
      const distance = (job.messageIndex as number) - first;
      const isPlaced = job.topicId === topicId && distance >= 0 && distance < count;
      if (isPlaced) this.#rows.move(row, baseOffset + distance, null);
    }
  }

  /** The messages of a delayed batch from index `first` on are now the batch of this reference. */
  moved(from: number, first: number, { position, count }: DeliveryReference): void {
    for (const row of this.#rows.delayedAt(from)) {
      const messageIndex = (this.#rows.read(row, this.#row).messageIndex as number) - first;
      if (messageIndex >= 0 && messageIndex < count) this.#rows.move(row, position, messageIndex);
    }
  }

  cancelled(position: number, messageIndex: number): void {
    const rows = this.#rows.delayedAt(position);
    const row = rows.find((each) => this.#rows.read(each, this.#row).messageIndex === messageIndex);
    if (row !== undefined) this.#remove(row);
  }

  /** Another broker group has stored a delayed job of this one, with its key. @param batch has only that job */
  left(topicId: number, msgId: string, batch: Uint8Array): void {
    const key = dedupKeyOf(batch, 0);
    if (key === null) return;

    const row = this.#find(topicId, dedupGroupOf(batch, 0) ?? '', digestOf(key));
    if (row !== NO_ROW && idText(this.#rows.messageId(row)) === msgId) this.#remove(row);
  }

  hasDelayed(topicId: number): boolean {
    return this.#rows.hasDelayed(topicId);
  }

  // ---- the sweep ----------------------------------------------------------------------------------------------------

  /** Called before a guarded batch is applied. */
  makeRoom(entry: AppliedEntry): void {
    if (this.size === 0) return;
    const isFull = this.isFullFor(entry.topicId);
    const maxMisses = isFull ? MISSES.atLimit : MISSES.perMessage * batchCount(entry.body, 0);
    this.#sweep(entry, maxMisses);
  }

  handle(_command: unknown, entry: AppliedEntry): CommandResult {
    const before = this.size;
    this.#sweep(entry, MISSES.perCommand);
    return { error: 0, results: [before - this.size] };
  }

  needsSweep(nowMs: number): boolean {
    const rows = Math.min(this.size, SAMPLE.rows);
    let ended = 0;
    for (let i = 0; i < rows; i++) {
      const row = Math.floor((i * this.size) / rows);
      if (this.#progress(row, nowMs) === 'ended') ended++;
    }
    return ended > SAMPLE.ended * rows;
  }

  #sweep({ index, logTimeMs }: AppliedEntry, maxMisses: number): void {
    let random = Math.imul(index, 0x9e37_79b1);
    let misses = 0;
    let swept = 0;

    while (misses < Math.min(maxMisses, 2 * this.size) && swept < MAX_SWEPT_PER_ENTRY) {
      random = (Math.imul(random, 1_664_525) + 1_013_904_223) >>> 0;
      const row = Math.floor((random / 2 ** 32) * this.size);
      if (this.#progress(row, logTimeMs) === 'ended') {
        this.#remove(row);
        swept++;
      } else {
        misses++;
      }
    }
  }

  // ---- questions ----------------------------------------------------------------------------------------------------

  /** The unfinished job with a key. @param group null: any @returns null if there is none */
  find(topicId: number, key: Uint8Array, group: string | null, nowMs: number): KeyHolder | null {
    for (const { name } of this.#topics.get(topicId)?.groups ?? []) {
      if (group !== null && name !== group) continue;
      const row = this.#find(topicId, name, digestOf(key));
      if (row === NO_ROW || this.#progress(row, nowMs) === 'ended') continue;

      return { msgId: idText(this.#rows.messageId(row)), untilMs: this.#rows.read(row, this.#row).untilMs };
    }
    return null;
  }

  /** The id of the job that would make a new one a duplicate; null if there is none. */
  blockerOf(topicId: number, group: string, digest: Uint32Array, until: DedupUntil, nowMs: number): string | null {
    const row = this.#find(topicId, group, digest);
    if (row === NO_ROW || !isTaken(this.#progress(row, nowMs), until)) return null;
    return idText(this.#rows.messageId(row));
  }

  /** @returns null if the topic never had such a key */
  use(topicId: number): DedupUse | null {
    const keys = this.#topics.get(topicId);
    if (keys === undefined) return null;

    return {
      keys: keys.size,
      maxKeys: largestShare(this.size - keys.size, StateLimits.maxJobKeys),
      duplicates: keys.duplicates,
    };
  }

  /** Ids of the topics that have had such a key. */
  topicIds(): number[] {
    return [...this.#topics.keys()];
  }

  // ---- the table ----------------------------------------------------------------------------------------------------

  topicDropped({ id }: TopicState): void {
    this.#topics.delete(id);
  }

  clear(): void {
    this.#rows = new JobKeyRows();
    this.#topics.clear();
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const topics = [...this.#topics].map(
      ([topicId, { duplicates, groups }]): PackedTopic => [
        topicId,
        duplicates,
        ...groups.map(({ name, rows }) => [name, rows] as const),
      ],
    );

    const rows = CapturedTable.ofBytes(yield* this.#rows.copy(budget));
    return CapturedTable.ofList([CapturedTable.ofRows(topics, (topic) => 3 * topic.length), rows]);
  }

  unpack(packed: unknown): void {
    const [topics, copy] = packed as [PackedTopic[], Uint8Array];
    this.#rows = new JobKeyRows(copy);

    for (const [topicId, duplicates, ...pairs] of topics) {
      const groups = pairs.map(([name, rows]) => ({ name, rows }));
      const size = groups.reduce((sum, { rows }) => sum + rows, 0);
      this.#topics.set(topicId, { groups, size, duplicates });
    }
  }

  #keysOf(topicId: number): TopicKeys {
    let keys = this.#topics.get(topicId);
    if (keys === undefined) {
      keys = { groups: [], size: 0, duplicates: 0 };
      this.#topics.set(topicId, keys);
    }
    return keys;
  }

  #find(topicId: number, group: string, digest: Uint32Array): number {
    const slot = this.#topics.get(topicId)?.groups.findIndex(({ name }) => name === group) ?? -1;
    return slot < 0 ? NO_ROW : this.#rows.find(digest, topicId, slot);
  }

  #progress(row: number, logTimeMs: number): Progress {
    const job = this.#rows.read(row, this.#row);
    const group = this.#topics.get(job.topicId)?.groups[job.slot];
    return group === undefined ? 'ended' : progressOf(this.#state, group.name, job, logTimeMs);
  }

  #remove(row: number): void {
    const { topicId, slot } = this.#rows.read(row, this.#row);
    this.#rows.remove(row);

    const keys = this.#topics.get(topicId);
    const group = keys?.groups[slot];
    if (keys === undefined || group === undefined) return;
    keys.size--;
    group.rows--;
  }
}

/** Counts a new row of a group. @returns its slot */
function takeSlot(keys: TopicKeys, name: string): number {
  const { groups } = keys;
  let slot = groups.findIndex((group) => group.name === name);
  if (slot < 0) slot = groups.findIndex(({ rows }) => rows === 0);
  if (slot < 0) slot = groups.length;

  groups[slot] = { name, rows: (groups[slot]?.rows ?? 0) + 1 };
  keys.size++;
  return slot;
}
