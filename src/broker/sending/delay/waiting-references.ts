import { readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/crc.ts';
import { ENTRY_HEADER_BYTES, ENTRY_MAGIC, Entry } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import {
  BATCH_HEADER_BYTES,
  BatchFlag,
  batchFlags,
  batchIdHigh,
  batchIdLow,
  batchPropertiesBytes,
  unitAt,
} from '../../../protocol/record-batch.ts';
import type { BrokerContext } from '../../context.ts';
import { LogRanges, type Range } from '../../streams/pull/log-ranges.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import {
  type DeliveryReference,
  decodeReference,
  MAX_REFERENCES,
  REFERENCE_BYTES,
  WHOLE_BATCH,
} from '../references/state/delivery.ts';
import { deliverAtOf, timeOfDayOf } from './clock-wait.ts';
import type { Cancellations } from './state/cancellations.ts';
import { SPLIT_OFF } from './state/commands.ts';

/** An index unit of a delayed message: it points at a stored batch, or at a reference. */
export interface WaitingUnit {
  readonly position: number;
  readonly sizeBytes: number;
  readonly count: number;
  readonly tagBloom: number;
}

/** A batch by the position at which it was stored first, with the size of its entry. */
export type StoredBatch = Pick<DeliveryReference, 'position' | 'sizeBytes'>;

/** Size of the bytes that say what a unit delivers: a reference, or an entry's header. */
const headBytes = (unit: WaitingUnit): number =>
  unit.sizeBytes === REFERENCE_BYTES ? REFERENCE_BYTES : ENTRY_HEADER_BYTES;

/**
 * Turns timers into the references that deliver them, at the leader. A timer's unit lacks the topic and queue of its
 * messages, so this class reads them from the log: from the header of the batch's entry, or from the reference at which
 * the timer points. Deliveries, lists, recounts and moves use it. Only entriesOf() reads whole entries.
 */
export class WaitingReferences {
  readonly ranges: LogRanges;
  readonly #context: BrokerContext;
  readonly #reader: Reader;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
    this.ranges = new LogRanges(context, reader);
  }

  /**
   * @returns a reference for each unit, in their order; a promise only if files have to be read. Rejects with
   * LedgerError REPAIRING (damaged: the bytes are fetched from a peer) or OFFSET_OUT_OF_RANGE (removed from the log
   * meanwhile)
   */
  of(units: readonly WaitingUnit[]): DeliveryReference[] | Promise<DeliveryReference[]> {
    const references: DeliveryReference[] = new Array(units.length);
    const cold: Range[] = [];
    for (let i = 0; i < units.length; i++) {
      const unit = units[i] as WaitingUnit;
      const head = this.#context.replica.readHot(unit.position, headBytes(unit));
      if (head === null) cold.push({ i, position: unit.position, sizeBytes: headBytes(unit) });
      else references[i] = this.#reference(unit, head);
    }
    if (cold.length === 0) return references;
    const found = (i: number, head: Uint8Array): void => {
      references[i] = this.#reference(units[i] as WaitingUnit, head);
    };
    return this.ranges.readCold(cold, found).then(() => references);
  }

  /**
   * Like of() for one unit, without reading a file. Null if the bytes are not in memory, or damaged there. of() reports
   * damage when the reference is needed.
   */
  hot(unit: WaitingUnit): DeliveryReference | null {
    const head = this.#context.replica.readHot(unit.position, headBytes(unit));
    return head === null ? null : decode(unit, head);
  }

  /**
   * Reads the headers of the references' batches. They have no checksum of their own, so do not trust a time beyond the
   * timer's due time.
   * @returns for each reference the time of day for which it was sent; 0 if it has none, as a retry
   */
  async deliverAtOf(references: readonly DeliveryReference[]): Promise<number[]> {
    const times = references.map(() => 0);
    const headers = references.flatMap(({ attempts, position: name }, i): Range[] =>
      attempts > 0 ? [] : [{ i, position: this.#batchAt(name), sizeBytes: BATCH_HEADER_BYTES }],
    );
    // A half message has its time in its properties, whose size is in the header.
    const halves: Range[] = [];
    await this.ranges.read(headers, (i, header) => {
      times[i] = deliverAtOf(header);
      if ((batchFlags(header, 0) & BatchFlag.half) === 0) return;
      const { position: name, sizeBytes: entryBytes } = references[i] as DeliveryReference;
      const sizeBytes = Math.min(unitAt(0, 1) + batchPropertiesBytes(header, 0), entryBytes - ENTRY_HEADER_BYTES);
      halves.push({ i, position: this.#batchAt(name), sizeBytes });
    });
    await this.ranges.read(halves, (i, start) => {
      times[i] = timeOfDayOf(start);
    });
    return times;
  }

  /** @returns for each batch the id of its first message, as four numbers. No checksum has verified them */
  async firstIdsOf(batches: readonly StoredBatch[]): Promise<number[][]> {
    const ids: number[][] = new Array(batches.length);
    const headers = batches.map(({ position }) => ({ position, sizeBytes: BATCH_HEADER_BYTES }));
    await this.readStarts(headers, (i, header) => {
      const high = batchIdHigh(header, 0);
      ids[i] = [readU32(high, 0), readU32(high, 4), readU32(high, 8), batchIdLow(header, 0)];
    });
    return ids;
  }

  /**
   * Reads the first `sizeBytes` of each batch, behind the header of its entry. They are not verified, and valid only
   * during the call.
   */
  readStarts(starts: readonly StoredBatch[], found: (i: number, start: Uint8Array) => void): Promise<void> {
    const ranges = starts.map(({ position: name, sizeBytes }, i) => ({ i, position: this.#batchAt(name), sizeBytes }));
    return this.ranges.read(ranges, found);
  }

  /**
   * Like Reader.stored() for each batch, but reads neighbours together. Rejects with LedgerError REPAIRING or
   * OFFSET_OUT_OF_RANGE.
   */
  async entriesOf(batches: readonly StoredBatch[]): Promise<Uint8Array[]> {
    const { relocated } = this.#context.state;
    const ranges = batches.map(({ position: name, sizeBytes }, i) => ({
      i,
      position: relocated.placeOf(name),
      sizeBytes,
    }));
    const entries: Uint8Array[] = new Array(batches.length);
    await this.ranges.read(ranges, (i, bytes) => {
      const { position } = ranges[i] as Range;
      entries[i] = this.#reader.asStored(this.#reader.verified(new Uint8Array(bytes), position), position);
    });
    return entries;
  }

  /** Where a batch begins now. @param name the position at which its entry was stored first */
  #batchAt(name: number): number {
    return this.#context.state.relocated.placeOf(name) + ENTRY_HEADER_BYTES;
  }

  #reference(unit: WaitingUnit, head: Uint8Array): DeliveryReference {
    const reference = decode(unit, head);
    if (reference !== null) return reference;
    this.#context.metrics.damagedRead(unit.position);
    this.#context.replica.damagedRead?.(unit.position);
    throw new LedgerError(
      'REPAIRING',
      `the delayed message at log position ${unit.position} is damaged on this replica and is being fetched from another one`,
    );
  }
}

const decode = (unit: WaitingUnit, head: Uint8Array): DeliveryReference | null =>
  unit.sizeBytes === REFERENCE_BYTES ? decodeReference(head, 0) : referenceOfBatch(unit, head);

/** @returns null if the bytes are not the intact header of the unit's entry */
function referenceOfBatch(
  { position, sizeBytes, count, tagBloom }: WaitingUnit,
  head: Uint8Array,
): DeliveryReference | null {
  const whole =
    head.length === ENTRY_HEADER_BYTES &&
    readU32(head, Entry.magic) === ENTRY_MAGIC &&
    readU32(head, Entry.sizeBytes) === sizeBytes &&
    readU53(head, Entry.position) === position &&
    readU32(head, Entry.checksum) === crc32(head.subarray(0, Entry.checksum));
  if (!whole) return null;
  return {
    position,
    sizeBytes,
    messageIndex: WHOLE_BATCH,
    count,
    topicId: readU32(head, Entry.topicId),
    queueId: readU16(head, Entry.queueId),
    attempts: 0,
    originTopicId: 0,
    originQueueId: 0,
    originOffset: 0,
    tagBloom,
  };
}

/** The leader's decision that a due timer waits again: for the clocks (clock-wait.ts), or because of a hold. */
export interface Postponement {
  readonly waitMs: number;
  /** The indexes of the batch's messages that are delivered now. */
  readonly except: readonly number[];
}

/** References of waiting units, without cancelled messages. */
export interface LeftReferences {
  /** Number of units, from the first one on, that the references cover. The others do not fit into one entry. */
  readonly units: number;
  readonly references: readonly DeliveryReference[];
  /** For each reference, how much longer it waits: 0 if it is delivered, or SPLIT_OFF. Empty if all are delivered. */
  readonly waitsMs: readonly number[];
  /** Positions of the batches that have cancelled messages. */
  readonly cancelled: readonly number[];
}

/**
 * Makes the references of a delivery entry from those of due timers. If some messages of a batch were cancelled, each
 * of the others gets a reference of its own.
 * @param postponed by the index in `references`. A postponed batch keeps one reference, since more of its messages may
 * still be cancelled
 */
export function withoutCancelled(
  references: readonly DeliveryReference[],
  cancellations: Cancellations,
  postponed: readonly (Postponement | undefined)[],
): LeftReferences {
  if (cancellations.messages === 0 && postponed.length === 0) {
    return { units: references.length, references, waitsMs: [], cancelled: [] };
  }

  const left: DeliveryReference[] = [];
  const waitsMs: number[] = [];
  const cancelled: number[] = [];
  const add = (reference: DeliveryReference, waitMs: number): void => {
    left.push(reference);
    waitsMs.push(waitMs);
  };

  for (const [i, reference] of references.entries()) {
    const { attempts, count, position, topicId } = reference;
    const { waitMs = 0, except = [] } = postponed[i] ?? {};
    const gone = attempts === 0 && waitMs === 0 ? cancellations.of(position) : undefined;
    if (left.length + (gone === undefined ? 1 + except.length : count) > MAX_REFERENCES)
      return { units: i, references: left, waitsMs, cancelled };

    if (gone === undefined) {
      add(reference, waitMs);
      for (const messageIndex of except) {
        const canSplit = cancellations.hasRoomToSplit(topicId) && !cancellations.has(position, messageIndex);
        if (canSplit) add({ ...reference, messageIndex, count: 1 }, SPLIT_OFF);
      }
      continue;
    }

    cancelled.push(position);
    let next = 0;
    for (let messageIndex = 0; messageIndex < count; messageIndex++) {
      if (gone[next] === messageIndex) next++;
      else add({ ...reference, messageIndex, count: 1 }, 0);
    }
  }
  return { units: references.length, references: left, waitsMs, cancelled };
}

/**
 * The uses of segments that end when the units are delivered, as pairs [segment base, number of uses]. A unit that
 * points at a reference uses two segments: that of the reference, and that of its batch.
 */
export function releasedBy(
  units: readonly WaitingUnit[],
  references: readonly DeliveryReference[],
  baseOf: (position: number) => number,
): number[] {
  const counts = new Map<number, number>();
  const release = (position: number): void => {
    const base = baseOf(position);
    counts.set(base, (counts.get(base) ?? 0) + 1);
  };
  units.forEach((unit, i) => {
    release(unit.position);
    if (unit.sizeBytes === REFERENCE_BYTES) release((references[i] as DeliveryReference).position);
  });
  return [...counts].flat();
}
