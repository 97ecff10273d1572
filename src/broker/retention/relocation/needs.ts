/**
 * What a copy must keep of a batch. A dead letter, a sleeping job or a reminder can wait for weeks, and must not keep the finished or
 * cancelled messages that were sent with it. So a batch is copied in *slices* if these take less space than all of it. Each slice is a
 * batch of its own, with the ids, keys and properties of its messages (`src/protocol/batch-part.ts`).
 */

import { ENTRY_HEADER_BYTES } from '../../../log/layout.ts';
import { type MessageRange, partBytes } from '../../../protocol/batch-part.ts';
import { unitAt } from '../../../protocol/record-batch.ts';
import type { WaitingReferences } from '../../delay/waiting-references.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../references/state/delivery.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import { BATCHES_PER_RUN } from '../extended/state/runs.ts';
import type { Gaps } from '../gaps/state/gaps.ts';

export interface Need {
  readonly reference: DeliveryReference;
  /** Ascending; null: the whole batch. */
  readonly slices: readonly MessageRange[] | null;
}

/** The most references that the copies can take. One entry must have all those of a batch. */
export const referenceCountOf = ({ slices }: Need): number => Math.max(1, slices?.length ?? 1);

/** The messages that a reference places in a queue from an offset on, without those in gaps. */
export function needInQueue(reference: DeliveryReference, offset: number, gaps: Gaps, featureLevel: number): Need {
  const { messageIndex, count } = reference;
  if (messageIndex !== WHOLE_BATCH) return { reference, slices: [{ from: messageIndex, to: messageIndex + count }] };
  if (featureLevel < LevelOf.slicedBatches || gaps.firstFrom(offset) >= offset + count) return { reference, slices: null };

  const deleted = [...gaps.between(offset, offset + count)].map(([start, end]) => ({ from: start - offset, to: end - offset }));
  return needWithout(reference, deleted);
}

/** The messages that a timer delivers. @param cancelled indexes of those that it must leave out, ascending */
export function needOfTimer(reference: DeliveryReference, cancelled: readonly number[] | undefined, featureLevel: number): Need {
  if (featureLevel < LevelOf.slicedBatches || cancelled === undefined) return { reference, slices: null };

  const deleted = cancelled.map((index) => ({ from: index, to: index + 1 }));
  return needWithout(reference, deleted);
}

function needWithout(reference: DeliveryReference, deleted: readonly MessageRange[]): Need {
  const slices: MessageRange[] = [];
  let from = 0;
  for (const next of [...deleted, { from: reference.count, to: reference.count }]) {
    if (from < next.from) slices.push({ from, to: next.from });
    from = next.to;
  }
  return { reference, slices: slices.length > BATCHES_PER_RUN ? null : slices };
}

/** Divides a list so that the references to the copies of each group fit into one entry. */
export function* inEntries<T extends Need>(needs: readonly T[]): Generator<T[]> {
  let group: T[] = [];
  let references = 0;
  for (const need of needs) {
    if (references + referenceCountOf(need) > BATCHES_PER_RUN) {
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
export const byBatch = <T extends Need>(needs: readonly T[]): Map<number, T[]> => Map.groupBy(needs, ({ reference }) => reference.position);

/**
 * @param needs all of one batch
 * @param batch its bytes, at least up to the index unit behind the last slice
 * @returns the space that the slices take, with the references that they add; null if the whole batch takes no more
 */
export function slicedBytes(needs: readonly Need[], batch: Uint8Array): number | null {
  let bytes = 0;
  for (const { slices } of needs) {
    if (slices === null) return null;
    for (const { from, to } of slices) bytes += ENTRY_HEADER_BYTES + partBytes(batch, 0, from, to);
    bytes += REFERENCE_BYTES * Math.max(0, slices.length - 1);
  }
  return bytes >= 0 && bytes < (needs[0] as Need).reference.sizeBytes ? bytes : null;
}

/**
 * Measures what Copier.copyNeeded() would write. It reads the sizes of messages, and no bodies.
 * @returns the share of each need
 */
export async function copyBytesOf(needs: readonly Need[], references: WaitingReferences): Promise<Map<Need, number>> {
  const shares = new Map<Need, number>();
  const share = (sharing: readonly Need[], bytes: number | null): void => {
    for (const need of sharing) shares.set(need, Math.ceil((bytes ?? need.reference.sizeBytes) / sharing.length));
  };

  const sliced: Need[][] = [];
  for (const sharing of byBatch(needs).values()) {
    if (sharing.some(({ slices }) => slices === null)) share(sharing, null);
    else if (sharing.every(({ slices }) => slices?.length === 0)) share(sharing, 0);
    else sliced.push(sharing);
  }
  if (sliced.length === 0) return shares;

  const starts = sliced.map((sharing) => {
    const { position, sizeBytes } = (sharing[0] as Need).reference;
    const end = sharing.reduce((most, { slices }) => Math.max(most, slices?.at(-1)?.to ?? 0), 0);
    return { position, sizeBytes: Math.min(unitAt(0, end + 1), sizeBytes - ENTRY_HEADER_BYTES) };
  });
  await references.readStarts(starts, (i, start) => share(sliced[i] as Need[], slicedBytes(sliced[i] as Need[], start)));
  return shares;
}
