/**
 * Apply writes each deduplication key to the key index, so that ../newest-jobs.ts can find the last job of a key. The
 * tables of keys cannot tell that, because they forget a key when it is free.
 *
 * An index entry says: at this position of the log, no newer job had taken the key. Retention deletes the log from its
 * start, so the last entry that is left is never that of an outdated job.
 */
import { shortCrc32 } from '../../../../base/short-crc.ts';
import {
  dedupGroupOf,
  dedupJobOf,
  dedupKeyOf,
  dedupUntilOf,
  MAX_DEDUP_BATCH_MESSAGES,
} from '../../../../protocol/dedup.ts';
import { retriedLetterOf } from '../../../../protocol/letter-retry.ts';
import { formatMessageId } from '../../../../protocol/message-id.ts';
import { batchCount, batchIdHigh, batchIdLow } from '../../../../protocol/record-batch.ts';
import { keyHash } from '../../../../protocol/record-batch-encoder.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { BatchGuard } from '../../produce/state/guards.ts';
import type { DedupKeys, KeyHolder } from './dedup-keys.ts';
import type { JobKeys } from './job-keys.ts';

interface Sources {
  readonly featureLevel: number;
  readonly dedupKeys: DedupKeys;
  readonly jobKeys: JobKeys;
}

/** A deduplication key with the range in which it is unique: one consumer group, or the whole topic. */
export interface ScopedKey {
  readonly key: Uint8Array;
  /** The group in which the key follows its job; null: it has a window, and holds for the whole topic. */
  readonly group: string | null;
}

/**
 * The same index has the business keys (`keys`) of messages. Those have no spaces, so a seed with a space keeps the two
 * kinds apart.
 */
const seedOf = (group: string): number => keyHash(`dedup ${group}`);
const WINDOW_SEED = seedOf('');

export const scopedKeyHash = ({ key, group }: ScopedKey): number =>
  (shortCrc32(key, 0, key.length) ^ (group === null ? WINDOW_SEED : seedOf(group))) >>> 0;

export function scopedKeyOf(batch: Uint8Array, i: number): ScopedKey | null {
  const key = dedupKeyOf(batch, i);
  return key === null ? null : { key, group: dedupUntilOf(batch, i) === null ? null : dedupGroupOf(batch, i) };
}

export const msgIdOf = (batch: Uint8Array, i: number): string =>
  formatMessageId({ high: batchIdHigh(batch, 0), low: batchIdLow(batch, 0) + i });

export const holderOf = (
  state: Sources,
  topicId: number,
  { key, group }: ScopedKey,
  nowMs: number,
): KeyHolder | null =>
  group === null ? state.dedupKeys.find(topicId, key, nowMs) : state.jobKeys.find(topicId, key, group, nowMs);

/**
 * Whether a batch is the retry of a dead letter whose key no unfinished job has. A retry takes no key whose
 * `dedupWindowMs` is over. The index must name it under that key nevertheless, or a repeated retry by key would find an
 * older dead letter, and retry that, too.
 */
function isRetryWithFreeKey(state: Sources, { body, topicId, logTimeMs }: AppliedEntry, key: Uint8Array): boolean {
  const group = retriedLetterOf(body)?.group;
  if (group === undefined || group !== dedupJobOf(body, 0)) return false;
  return state.jobKeys.find(topicId, key, group, logTimeMs) === null;
}

/**
 * The hashes under which apply indexes the deduplication keys of a batch. When retention relocates a batch, the copy
 * lies behind newer jobs in the log. So the copy is indexed as the key's newest job only if its job still has the key.
 * @param guard the guard that has admitted the batch; null for a relocated copy
 */
export function dedupHashesOf(state: Sources, entry: AppliedEntry, guard: BatchGuard | null): number[] {
  const { body, topicId, logTimeMs } = entry;
  const count = batchCount(body, 0);
  if (state.featureLevel < LevelOf.indexedDedupKeys || count > MAX_DEDUP_BATCH_MESSAGES) return [];

  const isNew = guard === state.dedupKeys || guard === state.jobKeys;
  const hashes: number[] = [];
  for (let i = 0; i < count; i++) {
    const scoped = scopedKeyOf(body, i);
    if (scoped === null) continue;

    // The row of a job can outlast its window.
    const isHolderIn = (group: string | null): boolean =>
      holderOf(state, topicId, { key: scoped.key, group }, logTimeMs)?.msgId === msgIdOf(body, i);
    const hasKey = isNew || isHolderIn(scoped.group) || isHolderIn(dedupJobOf(body, i) ?? scoped.group);
    if (hasKey || (guard !== null && isRetryWithFreeKey(state, entry, scoped.key))) hashes.push(scopedKeyHash(scoped));
    // The list of finished jobs must find the job by its key nevertheless, so the key is indexed like a business key.
    else hashes.push(shortCrc32(scoped.key, 0, scoped.key.length));
  }
  return hashes;
}
