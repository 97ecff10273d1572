import { LedgerError } from '../errors.ts';
import type { PulledBatch } from '../pulled-batch.ts';
import { badField, u32, u53 } from '../schema.ts';

/**
 * Bodies of frequent operations are flat arrays of numbers and strings: field names would double the size of a header
 * and cost a property look-up each. Repeated groups of fields follow the fixed ones.
 * @returns the array, with `fixed` elements and at most `maxGroups` whole groups of `group` elements
 */
export function flat(wire: unknown, fixed: number, group: number, maxGroups: number): unknown[] {
  if (!Array.isArray(wire) || wire.length < fixed) throw badField('body');
  const groups = (wire.length - fixed) / group;
  if (!Number.isInteger(groups)) throw badField('body');
  if (groups > maxGroups) throw new LedgerError('BAD_REQUEST', `the request has more than ${maxGroups} parts`);
  return wire;
}

export const BATCH_FIELDS = 4;

/** Appends (baseOffset, logTimeMs, position, sizeBytes) of each batch to `wire`, without its reference. */
export function flattenBatches(batches: readonly PulledBatch[], wire: number[]): number[] {
  for (const batch of batches) wire.push(batch.baseOffset, batch.logTimeMs, batch.position, batch.sizeBytes);
  return wire;
}

export function batchesOfFlat(wire: readonly unknown[], from: number): PulledBatch[] {
  const batches: PulledBatch[] = [];
  for (let at = from; at < wire.length; at += BATCH_FIELDS) {
    batches.push({
      baseOffset: u53(wire[at], 'baseOffset'),
      logTimeMs: u53(wire[at + 1], 'logTimeMs'),
      position: u53(wire[at + 2], 'position'),
      sizeBytes: u32(wire[at + 3], 'sizeBytes'),
    });
  }
  return batches;
}
