/**
 * What a copy must keep of a batch. A dead letter, a sleeping job or a reminder can wait for weeks, and must not keep
 * the finished or cancelled messages that were sent with it. So a copy can be *reduced* to *slices*
 * (`src/protocol/batch-part.ts`). Each is a batch of consecutive messages, with their ids, keys and properties. Slices
 * are not compressed, so the whole batch may take less space. It is copied then only if the disks need that space.
 */

import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { partBytes } from '../../../../protocol/batch-part.ts';
import { batchCodec, batchCount, Codec, DEFAULT_BATCH_LIMITS, unitAt } from '../../../../protocol/record-batch.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { WaitingReferences } from '../../../sending/delay/waiting-references.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../../sending/references/state/delivery.ts';
import type { BrokerStateMachine } from '../../../state/state-machine.ts';
import { NO_RUNS, runLimitsOf } from '../extended/state/run-limits.ts';
import { BATCHES_PER_RUN } from '../extended/state/runs.ts';
import type { Gaps } from '../gaps/state/gaps.ts';

/** Consecutive messages of a batch, by their indexes: from…to−1. */
export interface MessageRange {
  readonly from: number;
  readonly to: number;
}

/** A reference whose messages must survive a trim, and the messages of its batch that the copy must have. */
export interface Need {
  readonly reference: DeliveryReference;
  /** Ascending. Missing: the whole batch is needed. Empty: nothing is, so do not copy it. */
  readonly slices?: readonly MessageRange[];
  /** The slices leave out cancelled messages. Those count towards a limit as long as their batch stays whole. */
  readonly endsCancellations?: boolean;
}

/** Slices that end cancellations may take up to this multiple of their batch's space. */
const MAX_GROWTH = 4;

/** The most references that the copies can take. One entry must have all those of a batch. */
export const referenceCountOf = ({ slices }: Need): number => slices?.length ?? 1;

/** The most slices that gaps may make of one batch. Without runs, each would take one of the state's units. */
export function maxSlicesIn({ topic }: QueueState, state: BrokerStateMachine): number {
  return runLimitsOf(topic, state) === NO_RUNS ? 1 : BATCHES_PER_RUN;
}

/**
 * The need of a reference that places messages in a queue from an offset on. Those in gaps are left out: of a batch at
 * the offsets 10 to 19 with a gap from 12 to 16, the slices are the indexes 0–1 and 7–9.
 */
export function needInQueue(reference: DeliveryReference, offset: number, gaps: Gaps, maxSlices: number): Need {
  const { messageIndex, count } = reference;
  if (messageIndex !== WHOLE_BATCH) return { reference, slices: [{ from: messageIndex, to: messageIndex + count }] };
  const end = offset + count;
  if (maxSlices === 0 || gaps.firstFrom(offset) >= end) return { reference };

  const slices: MessageRange[] = [];
  for (let from = gaps.skip(offset); from < end;) {
    // The last slice includes any further gaps.
    const to = slices.length + 1 < maxSlices ? Math.min(gaps.firstFrom(from), end) : gaps.skipBack(end - 1) + 1;
    slices.push({ from: from - offset, to: to - offset });
    from = gaps.skip(to);
  }
  return slices.length === 0 ? { reference } : { reference, slices };
}

/** The messages of a delayed batch that still wait. @param cancelled their indexes, ascending */
export function needOfTimer(reference: DeliveryReference, cancelled: readonly number[]): Need {
  const slices: MessageRange[] = [];
  let from = 0;
  for (const to of [...cancelled, reference.count]) {
    if (to > from) slices.push({ from, to });
    from = to + 1;
  }
  return { reference, slices, endsCancellations: true };
}

export const isNeeded = ({ slices }: Need): boolean => slices?.length !== 0;

/** Divides a list so that the references to the copies of each group fit into one entry. */
export function* inEntries<T extends Need>(needs: readonly T[]): Generator<T[]> {
  let group: T[] = [];
  let references = 0;
  for (const need of needs) {
    if (references > 0 && references + referenceCountOf(need) > BATCHES_PER_RUN) {
      yield group;
      group = [];
      references = 0;
    }
    group.push(need);
    references += referenceCountOf(need);
  }
  if (group.length > 0) yield group;
}

/** By the position at which each batch was stored first. */
export const byBatch = <T extends Need>(needs: readonly T[]): Map<number, T[]> =>
  Map.groupBy(needs, ({ reference }) => reference.position);

const isWhole = ({ slices }: Need): boolean => slices === undefined;

/**
 * Decides whether a batch is copied whole or as slices. The measuring and the copying both ask here, so that they
 * agree.
 * @param needs all of one batch
 * @param batch its bytes, at least up to the index unit behind the last message that is needed
 * @param erases the disks have room, so messages that are not needed are left out even if that takes more space
 * @returns the space that the reduced copies take, with the references that they add; null if the whole batch is to be
 * copied
 */
export function reducedBytes(needs: readonly Need[], batch: Uint8Array, erases: boolean): number | null {
  if (needs.some(isWhole)) return null;
  let bytes = 0;
  for (const need of needs) {
    for (const { from, to } of need.slices ?? []) bytes += ENTRY_HEADER_BYTES + partBytes(batch, 0, from, to);
    bytes += REFERENCE_BYTES * (referenceCountOf(need) - 1);
  }

  if (bytes < limitOfSlices(needs[0] as Need, batch)) return bytes;
  return erases && canErase(needs, batch) ? bytes : null;
}

/** Whether the slices leave out a message, and clients accept each of them. */
function canErase(needs: readonly Need[], batch: Uint8Array): boolean {
  const slices = needs.flatMap((need) => need.slices ?? []).toSorted((a, b) => a.from - b.from);
  const firstLeftOut = slices.reduce((end, { from, to }) => (from <= end ? Math.max(end, to) : end), 0);
  const isAccepted = ({ from, to }: MessageRange): boolean =>
    partBytes(batch, 0, from, to) <= DEFAULT_BATCH_LIMITS.maxBatchBytes;
  return firstLeftOut < batchCount(batch, 0) && slices.every(isAccepted);
}

/**
 * The size below which slices replace their batch: usually that of the batch. Slices that end cancellations may be
 * larger. But a compressed batch grows by much, so it stays whole until half of it is cancelled. Until then, its
 * cancellations are fewer than the messages that wait.
 */
function limitOfSlices(
  { reference: { sizeBytes, count }, slices = [], endsCancellations }: Need,
  batch: Uint8Array,
): number {
  if (endsCancellations !== true) return sizeBytes;
  const waiting = slices.reduce((sum, { from, to }) => sum + to - from, 0);
  if (batchCodec(batch, 0) !== Codec.none && waiting > count / 2) return sizeBytes;

  // Clients refuse a batch above their limit.
  return Math.max(sizeBytes, Math.min(MAX_GROWTH * sizeBytes, DEFAULT_BATCH_LIMITS.maxBatchBytes));
}

/**
 * Measures what Copier.copyNeeded() would write. It reads the sizes of messages, and no bodies.
 * @returns the share of each need
 */
export async function copyBytesOf(
  needs: readonly Need[],
  references: WaitingReferences,
  erases: boolean,
): Promise<Map<Need, number>> {
  const shares = new Map<Need, number>();
  const share = (sharing: readonly Need[], bytes: number | null): void => {
    for (const need of sharing) shares.set(need, Math.ceil((bytes ?? need.reference.sizeBytes) / sharing.length));
  };

  const reducible: Need[][] = [];
  for (const sharing of byBatch(needs).values()) {
    if (sharing.some(isWhole)) share(sharing, null);
    else reducible.push(sharing);
  }
  if (reducible.length === 0) return shares;

  const starts = reducible.map((sharing) => {
    const { position, sizeBytes } = (sharing[0] as Need).reference;
    const end = sharing.reduce((most, { slices }) => Math.max(most, slices?.at(-1)?.to ?? 0), 0);
    return { position, sizeBytes: Math.min(unitAt(0, end + 1), sizeBytes - ENTRY_HEADER_BYTES) };
  });
  await references.readStarts(starts, (i, start) =>
    share(reducible[i] as Need[], reducedBytes(reducible[i] as Need[], start, erases)),
  );
  return shares;
}
