import { readU32, readU53, writeU32, writeU53 } from '../base/bytes.ts';
import {
  BATCH_HEADER_BYTES,
  Batch,
  batchBodiesBytes,
  batchCount,
  batchHasSequence,
  batchPropertiesBytes,
  Codec,
  INDEX_UNIT_BYTES,
  Unit,
  unitAt,
  writeBatchChecksum,
} from './record-batch.ts';

/**
 * Makes a batch of consecutive messages of a stored batch, for a reader that wants only a few of many. The part is a
 * valid batch with its own checksum. Ids, sequences, born times, tags, keys and properties are those of the stored
 * messages; bodies are not compressed. Retention copies such parts, too.
 */

/** The uncompressed bodies region of a batch: within the batch, or decompressed into other memory. */
export interface BodiesRegion {
  readonly bytes: Uint8Array;
  readonly at: number;
}

/** The bodies region of a batch that is not compressed. */
export function bodiesWithin(batch: Uint8Array, at: number): BodiesRegion {
  return { bytes: batch, at: unitAt(at, batchCount(batch, at)) + batchPropertiesBytes(batch, at) };
}

/** Size of the part [from, to) of a checked batch that starts at `at`. */
export function partBytes(batch: Uint8Array, at: number, from: number, to: number): number {
  let propertiesBytes = 0;
  for (let i = from; i < to; i++) propertiesBytes += readU32(batch, unitAt(at, i) + Unit.propertiesBytes);
  return (
    BATCH_HEADER_BYTES +
    (to - from) * INDEX_UNIT_BYTES +
    propertiesBytes +
    bodyAt(batch, at, to) -
    bodyAt(batch, at, from)
  );
}

/** Bodies are contiguous, so each one ends where the next begins. */
function bodyAt(batch: Uint8Array, at: number, i: number): number {
  return i === batchCount(batch, at) ? batchBodiesBytes(batch, at) : readU32(batch, unitAt(at, i) + Unit.bodyAt);
}

/**
 * Writes the part [from, to) of a checked batch into `target`, whose size must be exactly partBytes().
 * @param at where the batch starts in `batch`
 */
export function writePart(
  target: Uint8Array,
  batch: Uint8Array,
  at: number,
  from: number,
  to: number,
  bodies: BodiesRegion,
): void {
  const count = to - from;
  const bodiesFrom = bodyAt(batch, at, from);
  const bodiesBytes = bodyAt(batch, at, to) - bodiesFrom;
  const propertiesRegion = unitAt(at, batchCount(batch, at));
  target.set(batch.subarray(at, at + BATCH_HEADER_BYTES), 0);
  target.set(batch.subarray(unitAt(at, from), unitAt(at, to)), BATCH_HEADER_BYTES);
  const propertiesAt = unitAt(0, count);
  let propertiesBytes = 0;
  for (let i = 0; i < count; i++) {
    const unit = unitAt(0, i);
    const sizeBytes = readU32(target, unit + Unit.propertiesBytes);
    const storedAt = propertiesRegion + readU32(target, unit + Unit.propertiesAt);
    target.set(batch.subarray(storedAt, storedAt + sizeBytes), propertiesAt + propertiesBytes);
    writeU32(target, unit + Unit.propertiesAt, propertiesBytes);
    writeU32(target, unit + Unit.bodyAt, readU32(target, unit + Unit.bodyAt) - bodiesFrom);
    propertiesBytes += sizeBytes;
  }
  const storedBodiesAt = bodies.at + bodiesFrom;
  target.set(bodies.bytes.subarray(storedBodiesAt, storedBodiesAt + bodiesBytes), propertiesAt + propertiesBytes);
  writeU32(target, Batch.count, count);
  if (batchHasSequence(target, 0)) writeU53(target, Batch.firstSequence, readU53(target, Batch.firstSequence) + from);
  writeU53(target, Batch.idLow, readU53(target, Batch.idLow) + from);
  writeU32(target, Batch.propertiesBytes, propertiesBytes);
  writeU32(target, Batch.sizeBytes, target.length);
  target[Batch.codec] = Codec.none;
  writeU32(target, Batch.storedBodiesBytes, bodiesBytes);
  writeU32(target, Batch.bodiesBytes, bodiesBytes);
  writeBatchChecksum(target);
}
