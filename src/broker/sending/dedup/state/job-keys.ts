/**
 * # Keys that follow their job
 *
 * A message with `dedupUntil` is dropped while the last job with its topic, consumer group and key has not finished, or
 * has not started. The key's row has the place of that job: its offset, or its delayed batch. Apply compares that with
 * what the group has done (job-progress.ts). So a reused key costs no read and no further entry, and acknowledgements
 * know nothing of keys.
 *
 * - A delayed job has no offset yet. Its row names its batch, and is updated when that is placed, moved within the log,
 *   or cancelled.
 * - Nothing reports the end of a job. Apply sweeps instead: it examines a few rows, which the entry's index chooses,
 *   and continues while it finds ended jobs. The larger their share is, the faster they are removed. Apply sweeps
 *   before it adds new keys, and at a command (../key-sweeper.ts).
 *
 * A job without `dedupUntil` takes a window (dedup-keys.ts), and also a row, by which it can be replaced
 * (replacements.ts). If the job has a `dedupWindowMs`, the row ends with the window. Any other job keeps its key until
 * it starts, and not until it has finished, so that its handler can add a successor. Its window is only a minimum,
 * against repeated requests, and ends if the job is removed.
 *
 * So a backlog has a row for each job with a key. A full table refuses new keys, and never forgets one to make room.
 */

import { isWithinShare, largestShare } from '../../../../base/fair-share.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import { findMessageProperty } from '../../../../protocol/batch-keys.ts';
import {
  type DedupUntil,
  dedupGroupOf,
  dedupJobOf,
  dedupKeyOf,
  dedupUntilOf,
  dedupWindowOf,
  EARLIER_JOB_KEY_BOUND_MS,
  JOB_KEY_BOUND_MS,
  MAX_DEDUP_BATCH_MESSAGES,
  MAX_DEDUP_WINDOW_MS,
} from '../../../../protocol/dedup.ts';
import type { Deferral } from '../../../../protocol/half-delay.ts';
import { MAX_GROUP_CHARACTERS } from '../../../../protocol/names.ts';
import type { DedupUse } from '../../../../protocol/operations/dedup.ts';
import { Property } from '../../../../protocol/properties.ts';
import {
  batchBornTimeMs,
  batchCount,
  batchDelay,
  batchFlags,
  DEFERRED_FLAGS,
} from '../../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { type CommandHandler, type CommandResult, type LargeStateTable, resultOf } from '../../../state/state-table.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../produce/state/guards.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../references/state/delivery.ts';
import type { JOB_KEY_COMMANDS } from './commands.ts';
import type { DedupKeys, KeyHolder, KeysElsewhere } from './dedup-keys.ts';
import { DIGEST_WORDS, digestOf, ID_BYTES, idOf, idText, isRepeated } from './digest.ts';
import { emptyRow, type JobKeyRow, JobKeyRows } from './job-key-rows.ts';
import { isRemoved, type Progress, progressOf } from './job-progress.ts';
import { NO_ROW } from './key-table.ts';
import { type Announcement, type ReplacementSources, Replacements } from './replacements.ts';

/**
 * A *miss* is a row that a sweep examines and must keep, because its job is unfinished. A sweep ends after so many
 * misses. With two for each new key, at most about a third of the rows belong to ended jobs.
 */
const MISSES = { perCommand: 512, perMessage: 2, atLimit: 2_048 } as const;
const MAX_SWEPT_PER_ENTRY = 2_048;
/** A sweep command is worth proposing if more than this share of the sampled rows are of ended jobs. */
const SAMPLE = { rows: 64, ended: 1 / 16 } as const;
const TIME = /^\d{1,15}$/;

interface TopicKeys {
  /**
   * The consumer groups that have rows in the topic. A row names its group by its *slot*, the index in this list. A
   * slot without rows can be given to another group.
   */
  readonly groups: { name: string; rows: number }[];
  size: number;
  /** The number of messages that were dropped because their key was taken. Operators see it. */
  duplicates: number;
}
type PackedTopic = readonly [topicId: number, duplicates: number, ...groups: (readonly [name: string, rows: number])[]];

interface Sources extends ReplacementSources {
  readonly logTimeMs: number;
  readonly dedupKeys: DedupKeys;
  readonly moves: KeysElsewhere;
  readonly timers: ReplacementSources['timers'] & { dueMsOf(deferral: Deferral, logTimeMs: number): number };
}

/** Whether the keys of a batch of jobs have windows. Its first message decides. */
const hasWindows = (batch: Uint8Array): boolean => findMessageProperty(batch, 0, Property.dedupUntil) === null;

const isRetry = (batch: Uint8Array): boolean => findMessageProperty(batch, 0, Property.retriedLetter) !== null;

const groupOf = (batch: Uint8Array, i: number): string | null =>
  hasWindows(batch) ? dedupJobOf(batch, i) : dedupGroupOf(batch, i);

function expiryOf(batch: Uint8Array, i: number): number {
  const digits = findMessageProperty(batch, i, Property.expiresAtMs);
  const text = digits === null ? '' : Buffer.from(digits).toString();
  return TIME.test(text) ? Number(text) : Number.POSITIVE_INFINITY;
}

const isTaken = (progress: Progress, until: DedupUntil): boolean =>
  progress === 'pending' || (progress === 'started' && until === 'finished');

/**
 * The table of the keys that follow their job, and the guard of their batches (produce/state/guards.ts). Like a batch
 * with windows, a batch takes all its keys or none.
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
  /** check() writes the digest and the consumer group of each message of its batch here, and admitted() reads them. */
  readonly #digests = Array.from({ length: MAX_DEDUP_BATCH_MESSAGES }, () => new Uint32Array(DIGEST_WORDS));
  readonly #groups = new Array<string>(MAX_DEDUP_BATCH_MESSAGES).fill('');
  /** check() sets a bit for each message whose key is taken, and dropped() reads them. */
  #taken = 0;
  /**
   * Set by check(): the batch comes from a producer, so its windows begin now. A moved or retried job took its window
   * when it was first sent.
   */
  #isNew = false;
  readonly #replacements: Replacements;
  readonly #id = new Uint8Array(ID_BYTES);
  readonly #row = emptyRow();

  constructor(state: Sources) {
    this.#state = state;
    this.#replacements = new Replacements(state);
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

  /** Whether the keys of a batch follow their jobs. */
  follows(batch: Uint8Array): boolean {
    if (dedupUntilOf(batch, 0) !== null) return true;
    return this.#state.featureLevel >= LevelOf.replacedJobs && dedupJobOf(batch, 0) !== null;
  }

  check(batch: GuardedBatch): GuardVerdict {
    const verdict = this.judge(batch, false);
    if (verdict === 'BAD_REQUEST' || !hasWindows(batch.body) || isRetry(batch.body)) return verdict;
    this.#isNew = true;

    const { body, topicId, logTimeMs } = batch;
    const { dedupKeys } = this.#state;
    const count = batchCount(body, 0);
    for (let i = 0; i < count; i++) {
      const digest = this.#digests[i] as Uint32Array;
      if (dedupKeys.findDigest(topicId, digest, logTimeMs) === null) continue;

      const row = this.#find(topicId, this.#groups[i] as string, digest);
      if (row === NO_ROW || !this.#hasVoidWindow(row)) this.#taken |= 1 << i;
    }

    if (this.#taken !== 0) return 'drop';
    return dedupKeys.hasRoomFor(topicId, count) ? verdict : 'TOO_MANY';
  }

  /**
   * Like check(), but ignores the windows. The guard of moved jobs (rescaling/moves/state/moves.ts) calls it directly.
   * @param ignoresShare the keys need not fit into their topic's share
   */
  judge({ body, topicId, logTimeMs }: GuardedBatch, ignoresShare: boolean): GuardVerdict {
    const count = batchCount(body, 0);
    const isReplacing = this.#replacements.isReplacing(body);
    let newKeys = 0;
    this.#taken = 0;
    this.#isNew = false;

    for (let i = 0; i < count; i++) {
      const key = dedupKeyOf(body, i);
      const group = groupOf(body, i);
      const until = hasWindows(body) ? 'started' : dedupUntilOf(body, i);
      if (key === null || until === null || group === null || group.length > MAX_GROUP_CHARACTERS) return 'BAD_REQUEST';

      const digest = digestOf(key, this.#digests[i]);
      if (dedupWindowOf(body, i) === 0 || isRepeated(this.#digests, i)) return 'BAD_REQUEST';
      this.#groups[i] = group;

      const row = this.#find(topicId, group, digest);
      const progress = row === NO_ROW ? 'ended' : this.#progress(row, logTimeMs);
      if (row === NO_ROW) newKeys++;
      if (isReplacing && progress !== 'ended') {
        const refusal = this.#replacements.refusalOf(i, group, this.#rows.read(row, this.#row));
        if (refusal !== null) return refusal;
      } else if (isTaken(progress, until)) {
        this.#taken |= 1 << i;
      }
      if (this.#state.moves.holderOf(body, i) !== undefined) this.#taken |= 1 << i;
    }

    if (this.#taken !== 0) return 'drop';
    if (newKeys === 0) return 'admit';
    const hasRoom = ignoresShare || this.#hasRoom(topicId, newKeys);
    return hasRoom && this.#hasSlots(topicId, count) ? 'admit' : 'TOO_MANY';
  }

  /** Whether the consumer groups of the checked batch fit into the topic's limit of groups with keys. */
  #hasSlots(topicId: number, count: number): boolean {
    const names = new Set(this.#groups.slice(0, count));
    for (const { name, rows } of this.#topics.get(topicId)?.groups ?? []) {
      if (rows > 0) names.add(name);
    }
    return names.size <= StateLimits.maxJobKeyGroups;
  }

  /**
   * Gives each job of a stored batch its row, and its window if it takes one. `untilMs` limits the life of the row, so
   * that a job that never ends does not keep its key for ever.
   */
  admitted(entry: AppliedEntry, baseOffset: number): void {
    const { body, topicId, queueId, position, logTimeMs } = entry;
    const keys = this.#keysOf(topicId);
    const isDelayed = baseOffset < 0;
    const flag = batchFlags(body, 0) & DEFERRED_FLAGS;
    const dueMs = isDelayed
      ? Math.max(logTimeMs, this.#state.timers.dueMsOf({ flag, delay: batchDelay(body, 0) }, logTimeMs))
      : logTimeMs;
    const windowsFromMs = this.#isNew ? logTimeMs : Math.min(logTimeMs, batchBornTimeMs(body, 0));
    const hasLastingKeys = this.#state.featureLevel >= LevelOf.lastingKeys;
    const mayOutlastWindow = flag !== 0 || hasLastingKeys;
    const boundMs = hasLastingKeys ? JOB_KEY_BOUND_MS : EARLIER_JOB_KEY_BOUND_MS;

    for (let i = 0; i < batchCount(body, 0); i++) {
      const digest = this.#digests[i] as Uint32Array;
      const group = this.#groups[i] as string;
      const id = idOf(body, i, this.#id);
      this.#freeKey(i, entry);

      let untilMs = dueMs + dedupWindowOf(body, i, boundMs);
      if (hasWindows(body)) {
        const windowEndMs = windowsFromMs + dedupWindowOf(body, i);
        const isWindowFixed = !mayOutlastWindow || findMessageProperty(body, i, Property.dedupWindowMs) !== null;
        if (isWindowFixed) untilMs = windowEndMs;

        const takesWindow = this.#isNew || (!isWindowFixed && this.#mayBringWindow(entry, digest, windowEndMs));
        if (takesWindow) this.#state.dedupKeys.take(topicId, digest, id, windowEndMs);
      }

      this.#rows.add(digest, id, {
        topicId,
        queueId,
        slot: takeSlot(keys, group),
        untilMs,
        expiresAtMs: expiryOf(body, i),
        messageIndex: isDelayed ? i : null,
        place: isDelayed ? position : baseOffset + i,
      });
    }
  }

  /**
   * Whether a job that has moved here takes the rest of its minimum window. Its former broker group ends the window
   * there (left()).
   */
  #mayBringWindow({ body, topicId, logTimeMs }: AppliedEntry, digest: Uint32Array, endMs: number): boolean {
    if (isRetry(body)) return false;

    const { dedupKeys } = this.#state;
    return (
      endMs > logTimeMs && dedupKeys.findDigest(topicId, digest, logTimeMs) === null && dedupKeys.hasRoomFor(topicId, 1)
    );
  }

  /** Takes the key of message `i` from the job that had it. */
  #freeKey(i: number, entry: AppliedEntry): void {
    const { body, topicId, logTimeMs } = entry;
    const digest = this.#digests[i] as Uint32Array;
    const group = this.#groups[i] as string;
    const isReplacing = this.#replacements.isReplacing(body);
    if (isReplacing) this.#state.dedupKeys.free(topicId, digest, logTimeMs);

    const row = this.#find(topicId, group, digest);
    if (row === NO_ROW) return;

    const mustRemoveJob = isReplacing && this.#progress(row, logTimeMs) !== 'ended';
    const job = mustRemoveJob ? this.#rows.read(row, emptyRow()) : null;
    this.#forget(row);
    if (job !== null) this.#replacements.remove(i, group, job, entry);
  }

  dropped({ topicId }: AppliedEntry): number {
    const keys = this.#keysOf(topicId);
    for (let bits = this.#taken; bits !== 0; bits >>>= 1) keys.duplicates += bits & 1;
    return this.#taken;
  }

  // ---- delayed jobs -------------------------------------------------------------------------------------------------

  /** A reference has placed messages in a queue. If they are delayed jobs with keys, their rows get their offsets. */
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

  /**
   * Retention has relocated the delayed batch at `from`. Its messages from index `first` on are now the batch of this
   * reference.
   */
  relocated(from: number, first: number, { position, count }: DeliveryReference): void {
    for (const row of this.#rows.delayedAt(from)) {
      const messageIndex = (this.#rows.read(row, this.#row).messageIndex as number) - first;
      if (messageIndex >= 0 && messageIndex < count) this.#rows.move(row, position, messageIndex);
    }
  }

  /** A delayed job was cancelled, which frees its key. */
  cancelled(position: number, messageIndex: number): void {
    const rows = this.#rows.delayedAt(position);
    const row = rows.find((each) => this.#rows.read(each, this.#row).messageIndex === messageIndex);
    if (row === undefined) return;

    if (this.#hasMinimumWindow(row)) this.#freeWindow(row);
    this.#remove(row);
  }

  /** Another broker group has stored a delayed job of this one, with its key. @param batch has only that job */
  left(topicId: number, msgId: string, batch: Uint8Array): void {
    const key = dedupKeyOf(batch, 0);
    if (key === null) return;

    const row = this.#find(topicId, groupOf(batch, 0) ?? '', digestOf(key));
    if (row === NO_ROW || idText(this.#rows.messageId(row)) !== msgId) return;

    // The window ends here, too. This broker group would not hear if the job were removed or replaced in the other one,
    // and would go on dropping messages in its name.
    if (this.#hasMinimumWindow(row)) this.#freeWindow(row);
    this.#remove(row);
  }

  hasDelayed(topicId: number): boolean {
    return this.#rows.hasDelayed(topicId);
  }

  // ---- windows ------------------------------------------------------------------------------------------------------

  /**
   * Whether the row's job also has the open window of its key, and that window is only a minimum. A job with a
   * `dedupWindowMs` has a row that ends with its window, whereas this row outlasts any window.
   */
  #hasMinimumWindow(row: number): boolean {
    const { dedupKeys, logTimeMs } = this.#state;
    const { topicId, untilMs } = this.#rows.read(row, this.#row);
    const window = dedupKeys.findDigest(topicId, this.#rows.digest(row), logTimeMs);
    return window?.msgId === idText(this.#rows.messageId(row)) && untilMs - window.untilMs > MAX_DEDUP_WINDOW_MS;
  }

  /**
   * Whether the row's job has a minimum window, but was removed from its queue. Such a window is *void*: it drops no
   * message. A removal does not tell this table, so the window stays until the row is forgotten.
   */
  #hasVoidWindow(row: number): boolean {
    const job = this.#rows.read(row, this.#row);
    const group = this.#topics.get(job.topicId)?.groups[job.slot];
    return group !== undefined && isRemoved(this.#state, group.name, job) && this.#hasMinimumWindow(row);
  }

  #freeWindow(row: number): void {
    const { topicId } = this.#rows.read(row, this.#row);
    this.#state.dedupKeys.free(topicId, this.#rows.digest(row), this.#state.logTimeMs);
  }

  /** Removes a row, and its window if that is void. */
  #forget(row: number): void {
    if (this.#hasVoidWindow(row)) this.#freeWindow(row);
    this.#remove(row);
  }

  // ---- the sweep ----------------------------------------------------------------------------------------------------

  /** Called before a guarded batch is applied. */
  beforeBatch(entry: AppliedEntry): void {
    this.#replacements.begin(entry);
    if (this.size === 0) return;

    const isFull = this.isFullFor(entry.topicId);
    const maxMisses = isFull ? MISSES.atLimit : MISSES.perMessage * batchCount(entry.body, 0);
    this.#sweep(entry, maxMisses);
  }

  handle(command: CommandsIn<typeof JOB_KEY_COMMANDS>, entry: AppliedEntry): CommandResult {
    if (command.type === 'jobsReplace') {
      this.#replacements.announce(command);
      return resultOf(null);
    }

    const before = this.size;
    this.#sweep(entry, MISSES.perCommand);
    return { error: 0, results: [before - this.size] };
  }

  /** Whether a sample of the rows has enough ended jobs to be worth a `jobKeysSweep` (../key-sweeper.ts). */
  needsSweep(nowMs: number): boolean {
    const rows = Math.min(this.size, SAMPLE.rows);
    let ended = 0;
    for (let i = 0; i < rows; i++) {
      const row = Math.floor((i * this.size) / rows);
      if (this.#progress(row, nowMs) === 'ended') ended++;
    }
    return ended > SAMPLE.ended * rows;
  }

  /**
   * Examines random rows, and removes those of ended jobs. The entry's index seeds the choice, so that all replicas
   * remove the same rows.
   */
  #sweep({ index, logTimeMs }: AppliedEntry, maxMisses: number): void {
    let random = Math.imul(index, 0x9e37_79b1);
    let misses = 0;
    let swept = 0;

    while (misses < Math.min(maxMisses, 2 * this.size) && swept < MAX_SWEPT_PER_ENTRY) {
      random = (Math.imul(random, 1_664_525) + 1_013_904_223) >>> 0;
      const row = Math.floor((random / 2 ** 32) * this.size);
      if (this.#progress(row, logTimeMs) === 'ended') {
        this.#forget(row);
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

  /** The consumer groups for which a topic has keys, or had them last. */
  groupsOf(topicId: number): string[] {
    return this.#topics.get(topicId)?.groups.map(({ name }) => name) ?? [];
  }

  /** The id of the job that would make a new one a duplicate; null if there is none. */
  blockerOf(topicId: number, group: string, digest: Uint32Array, until: DedupUntil, nowMs: number): string | null {
    const row = this.#find(topicId, group, digest);
    if (row === NO_ROW || !isTaken(this.#progress(row, nowMs), until)) return null;
    return idText(this.#rows.messageId(row));
  }

  /** The id of the delayed job with a key; null if there is none. */
  delayedWith(topicId: number, group: string, digest: Uint32Array, nowMs: number): string | null {
    const row = this.#find(topicId, group, digest);
    const isDelayed = row !== NO_ROW && this.#rows.read(row, this.#row).messageIndex !== null;
    return isDelayed ? this.blockerOf(topicId, group, digest, 'started', nowMs) : null;
  }

  /** The unfinished job with a key; null if there is none, or it is delayed. */
  queuedWith(topicId: number, group: string, digest: Uint32Array, nowMs: number): JobKeyRow | null {
    const row = this.#find(topicId, group, digest);
    if (row === NO_ROW || this.#progress(row, nowMs) === 'ended') return null;

    const job = this.#rows.read(row, emptyRow());
    return job.messageIndex === null ? job : null;
  }

  /** How full the topic's share of the table is, for operators. @returns null if the topic never had such a key */
  use(topicId: number): DedupUse | null {
    const keys = this.#topics.get(topicId);
    if (keys === undefined) return null;

    return {
      keys: keys.size,
      maxKeys: largestShare(this.size - keys.size, StateLimits.maxJobKeys),
      duplicates: keys.duplicates,
    };
  }

  /**
   * A log time by which all keys that the topic has now are free; 0 if it has none. rescaling/moves/older-keys.ts uses
   * it with hasTaken() to wait for the end of the keys that exist at one moment.
   */
  lastUntilMs(topicId: number): number {
    return this.#rowsOf(topicId).reduce((lastMs, row) => Math.max(lastMs, this.#rows.untilMs(row)), 0);
  }

  /** Whether an unfinished job of the topic has a key that is free by `untilMs` at the latest. */
  hasTaken(topicId: number, untilMs: number, nowMs: number): boolean {
    const isTakenStill = (row: number): boolean =>
      this.#rows.untilMs(row) <= untilMs && this.#progress(row, nowMs) !== 'ended';
    return this.#rowsOf(topicId).some(isTakenStill);
  }

  #rowsOf(topicId: number): number[] {
    return (this.#topics.get(topicId)?.size ?? 0) === 0 ? [] : this.#rows.ofTopic(topicId);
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
    this.#replacements.announced = null;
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
    const { announced } = this.#replacements;
    const optional = announced === null ? [] : [CapturedTable.of(announced)];
    return CapturedTable.ofList([CapturedTable.ofRows(topics, (topic) => 3 * topic.length), rows, ...optional]);
  }

  unpack(packed: unknown): void {
    const [topics, copy, announced = null] = packed as [PackedTopic[], Uint8Array, Announcement?];
    this.#rows = new JobKeyRows(copy);
    this.#replacements.announced = announced;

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
