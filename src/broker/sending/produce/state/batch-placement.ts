import { assert } from '../../../../base/assert.ts';
import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { batchKeyHashes } from '../../../../protocol/batch-keys.ts';
import { ERRORS, type ErrorCode } from '../../../../protocol/errors.ts';
import { offsetOfDropped } from '../../../../protocol/operations/send.ts';
import {
  BatchFlag,
  batchCount,
  batchFirstSequence,
  batchFlags,
  batchHasSequence,
  batchIdHigh,
  batchIdLow,
  batchProducerEpoch,
  batchProducerId,
  DEFERRED_FLAGS,
  tagBloom,
} from '../../../../protocol/record-batch.ts';
import { type AppliedEntry, EntryType } from '../../../../replica/types.ts';
import type { QueueState, Topics } from '../../../admin/topics/state/topics.ts';
import type { Digest } from '../../../state/digest.ts';
import type { StateContext } from '../../../state/state-context.ts';
import type { DeferredBatches } from '../../../state/state-table.ts';
import type { PinnedSegments } from '../../../storage/retention/relocation/state/pinned-segments.ts';
import type { RelocatedBatches } from '../../../storage/retention/relocation/state/relocated-batches.ts';
import type { DedupKeys } from '../../dedup/state/dedup-keys.ts';
import { dedupHashesOf } from '../../dedup/state/indexed-keys.ts';
import type { JobKeys } from '../../dedup/state/job-keys.ts';
import { DELAY_FLAGS, type Timers } from '../../delay/state/timers.ts';
import { type DeliveryReference, REFERENCE_BYTES } from '../../references/state/delivery.ts';
import type { BatchGuard, BatchGuards } from './guards.ts';
import type { Producers } from './producers.ts';

const NO_OFFSET = -1;
/** Offset reported for a batch that is not placed yet: the transaction's number for a half message, else NO_OFFSET. */
const deferredOffset = (flag: number, { position }: AppliedEntry): number =>
  flag === BatchFlag.half ? position : NO_OFFSET;
const numberOf = (code: ErrorCode | null): number => (code === null ? 0 : ERRORS[code].number);

/** The parts of the broker state that batches use. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly producers: Producers;
  readonly guards: BatchGuards;
  readonly dedupKeys: DedupKeys;
  readonly jobKeys: JobKeys;
  readonly timers: Timers;
  readonly transactions: DeferredBatches;
  readonly pinned: PinnedSegments;
  readonly relocated: RelocatedBatches;
}

/**
 * Applies batches, on every replica. It checks a batch's sequence (producers.ts) and its guard (guards.ts), and places
 * its messages in their queue: at once, or later by a reference, if the batch is delayed or a half message.
 *
 * It also writes the ConsumeQueues and the message index, but no decision depends on them. A batch costs its header,
 * its sequence, one ConsumeQueue unit and one index entry, however many messages it holds (tags and keys each walk its
 * units once), and an index entry for each key.
 */
export class BatchPlacement {
  readonly #tables: Tables;
  /** The checksum by which replicas compare their states. Each result is mixed into it. */
  readonly #digest: Digest;
  /** Features that hold stored batches back until they may be placed in their queue, by BatchFlag. */
  readonly #deferred = new Map<number, DeferredBatches>();
  /** Key hashes of the current batch. The list is reused for every batch. */
  readonly #keyHashes: number[] = [];
  /** Duplicate batches since this process started. Not part of the state. */
  duplicates = 0;

  constructor(tables: Tables, digest: Digest) {
    this.#tables = tables;
    this.#digest = digest;

    for (const flag of [BatchFlag.delayLevel, BatchFlag.deliverAt, BatchFlag.delayMs]) {
      this.#deferred.set(flag, tables.timers);
    }
    this.#deferred.set(BatchFlag.half, tables.transactions);
  }

  apply(entry: AppliedEntry): void {
    const { body, topicId, queueId } = entry;
    const queue = this.#tables.topics.queue(topicId, queueId);
    if (queue === undefined) {
      const code = this.#tables.topics.withId(topicId) === undefined ? 'TOPIC_NOT_FOUND' : 'QUEUE_NOT_FOUND';
      this.#batchDone(entry, ERRORS[code].number, -1, entry.logTimeMs);
      return;
    }

    const count = batchCount(body, 0);
    if (!this.#isNext(entry, queue, count)) return;
    const guard = entry.type === EntryType.guarded ? this.#admittingGuard(entry, queue, count) : undefined;
    if (guard === null) return;

    const flag = batchFlags(body, 0) & DEFERRED_FLAGS;
    const isAlreadyDue = (flag & DELAY_FLAGS) !== 0 && this.#tables.timers.isDue(flag, entry);
    const deferral = isAlreadyDue ? 0 : flag;
    if (deferral !== 0) {
      const isAccepted = this.#defer(deferral, entry, queue, count);
      if (!isAccepted) return;
    }

    const baseOffset = deferral === 0 ? queue.nextOffset : deferredOffset(deferral, entry);
    this.#advanceSequence(entry, queue, count, baseOffset);
    if (guard !== undefined) {
      guard.admitted(entry, baseOffset);
      this.indexDedupKeys(entry, guard);
    }

    if (deferral === 0) this.#place(entry, queue, count);
    else this.#batchDone(entry, 0, baseOffset, entry.logTimeMs);
  }

  /** @returns false if the batch is a repetition or out of sequence; its result is reported then */
  #isNext(entry: AppliedEntry, queue: QueueState, count: number): boolean {
    const { body } = entry;
    if (!batchHasSequence(body, 0)) return true;

    const producerId = batchProducerId(body, 0);
    const epoch = batchProducerEpoch(body, 0);
    const verdict = this.#tables.producers.check(queue, producerId, epoch, batchFirstSequence(body, 0), count);
    if (verdict.error === null && !verdict.duplicate) return true;

    if (verdict.duplicate) this.duplicates++;
    const storedMs = verdict.duplicate ? verdict.logTimeMs : entry.logTimeMs;
    this.#batchDone(entry, numberOf(verdict.error), verdict.baseOffset, storedMs);
    return false;
  }

  /** @param baseOffset the answer to a repetition of the batch */
  #advanceSequence({ body, logTimeMs }: AppliedEntry, queue: QueueState, count: number, baseOffset: number): void {
    if (!batchHasSequence(body, 0)) return;

    const producerId = batchProducerId(body, 0);
    const epoch = batchProducerEpoch(body, 0);
    const firstSequence = batchFirstSequence(body, 0);
    this.#tables.producers.accept(queue, producerId, epoch, firstSequence, count, baseOffset, logTimeMs);
  }

  /** @returns null if the guarded batch is dropped or refused; its result is reported then */
  #admittingGuard(entry: AppliedEntry, queue: QueueState, count: number): BatchGuard | null {
    const found = this.#tables.guards.of(entry.body);
    const verdict = found?.guard.check(entry, found.value) ?? 'BAD_REQUEST';
    if (verdict === 'admit') return found?.guard ?? null;

    if (verdict === 'drop') {
      const droppedBits = found?.guard.dropped?.(entry) ?? 1;
      const baseOffset = offsetOfDropped(droppedBits);
      this.#advanceSequence(entry, queue, count, baseOffset);
      this.#batchDone(entry, 0, baseOffset, entry.logTimeMs);
    } else {
      this.#batchDone(entry, numberOf(verdict), NO_OFFSET, entry.logTimeMs);
    }
    return null;
  }

  /**
   * Passes the batch to the feature that holds it back.
   * @returns false if it was rejected. Its sequence must not advance then, so that the producer may send it again
   */
  #defer(flag: number, entry: AppliedEntry, queue: QueueState, count: number): boolean {
    const taker = this.#deferred.get(flag);
    assert(taker !== undefined, `batches of flag ${flag} are known to this release`);

    const error = taker.defer(flag, entry, queue, count);
    if (error !== 0) this.#batchDone(entry, error, NO_OFFSET, entry.logTimeMs);
    else this.index(entry);
    return error === 0;
  }

  /**
   * Appends the messages of a reference to their queue.
   * @param position of the reference
   * @returns the offset, or −1 when the queue no longer exists
   */
  placeReference(reference: DeliveryReference, position: number, logTimeMs: number): number {
    const queue = this.#tables.topics.queue(reference.topicId, reference.queueId);
    if (queue === undefined) return NO_OFFSET;

    const baseOffset = queue.nextOffset;
    queue.nextOffset += reference.count;
    queue.openIndex().append(baseOffset, position, logTimeMs, REFERENCE_BYTES, reference.count, reference.tagBloom);

    this.#tables.jobKeys.placed(reference, baseOffset);
    this.#tables.pinned.pin(position, reference.position);
    this.#tables.relocated.refer(reference.position, reference.sizeBytes);
    this.#tables.ids.putReference(reference.position, position, logTimeMs);

    this.#digest.mix(baseOffset + 1);
    this.#tables.listener?.onPlaced(reference.topicId, reference.queueId);
    return baseOffset;
  }

  /** Appends the batch to its queue. */
  #place(entry: AppliedEntry, queue: QueueState, count: number): void {
    const { body, position, logTimeMs } = entry;
    const sizeBytes = ENTRY_HEADER_BYTES + body.length;
    const baseOffset = queue.nextOffset;
    queue.nextOffset += count;
    queue.openIndex().append(baseOffset, position, logTimeMs, sizeBytes, count, tagBloom(body, 0));

    this.index(entry);
    this.#batchDone(entry, 0, baseOffset, logTimeMs);
  }

  /** Indexes the batch's message ids and keys: once where it is stored, and again where its bytes are copied to. */
  index(entry: Pick<AppliedEntry, 'body' | 'topicId' | 'position' | 'logTimeMs'>): void {
    const { body, topicId, position, logTimeMs } = entry;
    this.#tables.ids.putIds(batchIdHigh(body, 0), batchIdLow(body, 0), batchCount(body, 0), position, logTimeMs);

    batchKeyHashes(body, 0, this.#keyHashes);
    if (this.#keyHashes.length > 0) this.#tables.ids.putKeys(topicId, this.#keyHashes, position, logTimeMs);
  }

  /** @param guard the one that admitted the batch; null for a copy that retention has made */
  indexDedupKeys(entry: AppliedEntry, guard: BatchGuard | null): void {
    const hashes = dedupHashesOf(this.#tables, entry, guard);
    if (hashes.length > 0) this.#tables.ids.putKeys(entry.topicId, hashes, entry.position, entry.logTimeMs);
  }

  /** Reports the result of a batch. At the leader, the listener answers the producer. */
  #batchDone(entry: AppliedEntry, error: number, baseOffset: number, logTimeMs: number): void {
    this.#digest.mix(error * 65_536 + entry.queueId);
    this.#digest.mix(baseOffset + 1);
    this.#tables.listener?.onBatch(entry, error, baseOffset, logTimeMs);
  }
}
