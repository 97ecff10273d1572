import { readU53 } from '../../../base/bytes.ts';
import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { type Deferral, halfDelayOf } from '../../../protocol/half-delay.ts';
import { BatchFlag, batchDelay, batchFlags } from '../../../protocol/record-batch.ts';
import { BatchReader } from '../../../protocol/record-batch-reader.ts';
import type { BrokerContext } from '../../context.ts';
import { MAX_CANCELLABLE_MESSAGES } from '../../limits.ts';
import { DELAY_FLAGS, type Timers } from '../../sending/delay/state/timers.ts';
import type { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../sending/references/state/delivery.ts';
import { type KeyQueues, type PlacingKey, placingKeyOf } from './key-queues.ts';
import { hasMoveMark, isMovedJob } from './state/moved-batch.ts';

/** A larger batch is read by itself. */
const READ_BYTES = 512 * 1024;

/**
 * The delayed messages of one timer, as the log has them. It tells the hold (`held-timers.ts`) and the loading of
 * parcels (`parcel-loader.ts`) which of these messages belong in another queue since their topic has changed.
 */
export class WaitingBatch {
  readonly reference: DeliveryReference;
  readonly bytes: Uint8Array;
  readonly #timers: Timers;
  readonly #storedMs: number;
  #reader: BatchReader | undefined;

  constructor(timers: Timers, reference: DeliveryReference, entry: Uint8Array) {
    this.reference = reference;
    this.bytes = entry.subarray(ENTRY_HEADER_BYTES);
    this.#timers = timers;
    this.#storedMs = readU53(entry, Entry.logTimeMs);
  }

  /** The indexes of the messages that are neither cancelled nor taken out. */
  indexes(): number[] {
    const { count, messageIndex, position } = this.reference;
    const first = messageIndex === WHOLE_BATCH ? 0 : messageIndex;
    const all = Array.from({ length: count }, (_, i) => first + i);
    return all.filter((i) => !this.#timers.cancelled.has(position, i));
  }

  /** The due time that its sender asked for. That of a postponed timer is later. */
  get askedDueMs(): number {
    return this.#timers.dueMsOf(this.#deferral, this.#storedMs);
  }

  /** Whether its messages must not overtake earlier ones of their delay level. */
  get keepsLevelOrder(): boolean {
    return isMovedJob(this.bytes) ? !hasMoveMark(this.bytes, 'plain') : this.#deferral.flag === BatchFlag.delayLevel;
  }

  get #deferral(): Deferral {
    const { bytes } = this;
    return halfDelayOf(bytes) ?? { flag: batchFlags(bytes, 0) & DELAY_FLAGS, delay: batchDelay(bytes, 0) };
  }

  /** Whether message `i` is in the queue of its key, and earlier ones of its level may still be on their way there. */
  isSuccessor(queues: KeyQueues, i: number): boolean {
    const key = this.keepsLevelOrder ? placingKeyOf(this.bytes, i) : undefined;
    if (key === undefined || !('orderingKeyHash' in key)) return false;

    const { queueId } = this.reference;
    if (hasMoveMark(this.bytes, 'successor')) return queues.otherQueue(key, queueId) === undefined;
    if (!isMovedJob(this.bytes)) return queues.hasCome(key, queueId);

    // Earlier messages may have been postponed here while the key was away. A job that the release has stored is free.
    return this.#storedMs <= queues.heldSinceMs && queues.hasReturned(key, queueId);
  }

  /** @returns undefined unless the key of message `i` has placed it here, and has another queue now */
  keyMove(queues: KeyQueues, i: number): { readonly key: PlacingKey; readonly to: MessageQueue } | undefined {
    const { queueId } = this.reference;
    const key = placingKeyOf(this.bytes, i);
    const to = key && queues.otherQueue(key, queueId);
    if (key === undefined || to === undefined) return undefined;

    return isMovedJob(this.bytes) || queues.wasHere(key, queueId) ? { key, to } : undefined;
  }

  /** @returns null if no message can ever leave: the batch has too many, or bodies that cannot be decompressed */
  open(): BatchReader | null {
    if (this.reference.count > MAX_CANCELLABLE_MESSAGES) return null;
    try {
      this.#reader ??= new BatchReader(this.bytes, 0);
      return this.#reader.hasBodies ? this.#reader : null;
    } catch (error) {
      if (error instanceof LedgerError) return null;
      throw error;
    }
  }
}

/**
 * Reads the batches of timers, neighbours together.
 * @throws as WaitingReferences.entriesOf()
 */
export async function* batchesOf<T extends { readonly reference: DeliveryReference }>(
  context: BrokerContext,
  waiting: WaitingReferences,
  timers: readonly T[],
): AsyncGenerator<readonly [T, WaitingBatch]> {
  for (const unread = [...timers]; unread.length > 0;) {
    const some = unread.splice(0, countWithin(unread, READ_BYTES));
    const entries = await waiting.entriesOf(some.map(({ reference }) => reference));

    for (const [i, timer] of some.entries()) {
      if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
      yield [timer, new WaitingBatch(context.state.timers, timer.reference, entries[i] as Uint8Array)];
    }
  }
}

/** The number of leading timers whose batches fit into a size; at least one. */
function countWithin(timers: readonly { readonly reference: DeliveryReference }[], maxBytes: number): number {
  let sizeBytes = 0;
  for (const [i, { reference }] of timers.entries()) {
    sizeBytes += reference.sizeBytes;
    if (i > 0 && sizeBytes > maxBytes) return i;
  }
  return timers.length;
}
