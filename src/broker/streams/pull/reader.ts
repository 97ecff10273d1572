import { readU53, writeU53 } from '../../../base/bytes.ts';
import type { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { UnitBatch as Units } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { pullHeadroomBytes } from '../../../protocol/frame.ts';
import { MAX_POP_MESSAGES } from '../../../protocol/operations/pops.ts';
import { referencesBytes } from '../../../protocol/pull-references.ts';
import type { PulledBatch, PulledReference } from '../../../protocol/pulled-batch.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import { tagBloomMatches } from '../../../protocol/tag-hash.ts';
import { EntryType } from '../../../replica/types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { FairSlots } from '../../requests/fair-slots.ts';
import { ReferenceRuns } from '../../sending/references/reference-runs.ts';
import {
  type DeliveryReference,
  decodeReference,
  REFERENCE_BYTES,
  WHOLE_BATCH,
} from '../../sending/references/state/delivery.ts';
import { placesSeries, seriesLength } from '../../sending/references/state/reference-series.ts';
import { BatchCache } from './batch-cache.ts';
import { BatchIndexes, READ_COST_BYTES } from './batch-indexes.ts';
import { isIntactBatchEntry, isIntactEntry } from './intact-entries.ts';
import { type Chosen, type Found, type Gathering, PullResult, type ReadRange, type ReadResult } from './pull-result.ts';
import { isWorthSharing, SharedReads, shareBytesOf } from './shared-reads.ts';
import { Slicer, writeSlice } from './slices.ts';
import { areWholeBatches, gatherWholeBatches, readWholeBatches, wantsEveryMessage } from './whole-batches.ts';

/** Index units examined per pull: a filter without a match advances by this many batches per response. */
const UNITS_PER_PULL = 512;
/**
 * Unit buffers that are reused for later pulls, 36 KB each. The bound keeps a burst of cold pulls from holding its
 * memory forever.
 */
const MAX_IDLE_UNITS = 64;
/** Batches that lie closer together in the log than this are read from the files in one read. */
const SPAN_GAP_BYTES = 64 * 1024;
const SPAN_BYTES = 4 * 1024 * 1024;
/** Reads per pull for references and for the entries that they refer to. */
const MAX_REFERENCE_READS = 64;

/** A unit of a queue's index that stands for a reference which must be read from the files. */
interface ColdReference {
  readonly position: number;
  readonly baseOffset: number;
  readonly count: number;
  readonly logTimeMs: number;
  readonly tagBloom: number;
}

const notHereYet = (): LedgerError =>
  new LedgerError('NOT_READY', 'this replica does not have these messages yet; try again');
const isWithin = ({ position, sizeBytes }: Chosen, end: number): boolean => position + sizeBytes <= end;
const isShared = (range: ReadRange, [first]: readonly Chosen[]): boolean =>
  range.sharesReads === true && first !== undefined && isWorthSharing(first);

/** Each message may be a batch. A pop that gets all its messages in one read saves the copy that joins several. */
const unitsFor = (range: ReadRange): number =>
  range.sharesReads === true && wantsEveryMessage(range) && range.maxMessages > UNITS_PER_PULL
    ? MAX_POP_MESSAGES
    : UNITS_PER_PULL;

/**
 * Reads committed messages from the log, for pulls, pops and every other service that needs stored messages.
 *
 * read() serves a range of a queue. It reads the units of the queue's index, selects the wanted batches or slices of
 * them (`pull-result.ts`), and copies them into one buffer for the answer. The other public methods read single entries
 * and references by their log position.
 *
 * A *hot* read finds its batches in the newest part of the log, which is still in memory. They are copied once,
 * straight into the answer. A *cold* read takes them from the segment files, and verifies them. It first waits for one
 * of a few *cold slots*, which the clients share fairly, so that one consumer that catches up cannot take the disk.
 */
export class Reader {
  readonly #context: BrokerContext;
  readonly #slicer = new Slicer();
  readonly #batchIndexes = new BatchIndexes(
    (at, size) => this.#context.replica.readHot(at, size)?.slice() ?? this.readBytes(at, size),
  );
  /** Unit buffers that no read uses now; see MAX_IDLE_UNITS. */
  readonly #units: UnitBatch[] = [];
  readonly #coldSlots: FairSlots;
  readonly #shared: SharedReads = new SharedReads(this);
  readonly #batches: BatchCache;
  /** Responses from memory and from segment files so far. */
  hotAnswers = 0;
  coldAnswers = 0;

  constructor(context: BrokerContext) {
    this.#context = context;
    this.#batches = new BatchCache(context.clock);
    const { maxColdReads, maxQueuedColdReads } = context.limits;
    this.#coldSlots = new FairSlots(maxColdReads, maxQueuedColdReads, (waiting, own) => {
      const cause = `${waiting} pulls are waiting for the disk, ${own} of them from this client, and ${maxQueuedColdReads} may wait`;
      return new LedgerError('TOO_MANY', `${cause}; try again, or let fewer consumers catch up at once`);
    });
  }

  /**
   * Returns a promise only when files must be read. It resolves to null when nothing was read because the session is
   * closed or congested. Rejects with LedgerError REPAIRING (damage), NOT_READY (a snapshot is being installed, or
   * messages are missing below a trim that is not applied yet), TOO_MANY (cold reads), OFFSET_OUT_OF_RANGE (trimmed
   * during the read).
   */
  read(queue: QueueState, range: ReadRange): ReadResult | Promise<ReadResult | null> {
    const offset = queue.gaps.skip(range.offset);
    if (offset > range.offset) {
      const end = Math.min(queue.nextOffset, range.endOffset ?? queue.nextOffset);
      if (offset < end) return this.read(queue, { ...range, offset });
      return this.#result(range, new PullResult({ ...range, offset: end }), -1);
    }

    const units = this.#units.pop() ?? new Units(MAX_POP_MESSAGES);
    const found = queue.readUnits(range.offset, unitsFor(range), units, true);
    if (typeof found === 'number') return this.#collectAndRecycle(queue, range, units, found);
    return found.then((length) => this.#collectAndRecycle(queue, range, units, length));
  }

  /** Selects the batches, and then returns the unit buffer to the pool. */
  #collectAndRecycle(
    queue: QueueState,
    range: ReadRange,
    units: UnitBatch,
    length: number,
  ): ReadResult | Promise<ReadResult | null> {
    const result = this.#collect(queue, range, units, length);
    if (this.#units.length < MAX_IDLE_UNITS) this.#units.push(units);
    return result;
  }

  /**
   * Whether the state has a message whose unit or entry is gone. That happens while this replica installs a snapshot,
   * which empties the files before it replaces the state.
   */
  #lacks(queue: QueueState, offset: number, units: UnitBatch, length: number): boolean {
    const { replica, state } = this.#context;
    const position = units.position[0] as number;
    if (length > 0 && (position >= replica.startPosition() || position < state.startPosition())) return false;

    // Retention, or the deletion of the topic, may have removed the units while they were read.
    const isInQueue = offset >= queue.minOffset && offset < queue.nextOffset;
    return isInQueue && state.topics.queue(queue.topic.id, queue.queueId) === queue;
  }

  /** Selects batches within the limits: all from memory, or all from the files. */
  #collect(
    queue: QueueState,
    range: ReadRange,
    units: UnitBatch,
    length: number,
  ): ReadResult | Promise<ReadResult | null> {
    if (this.#lacks(queue, range.offset, units, length)) return Promise.reject(notHereYet());

    const { replica, limits } = this.#context;
    const endOffset = Math.min(queue.nextOffset, range.endOffset ?? queue.nextOffset);
    const whole = readWholeBatches(replica, range, endOffset, units, length);
    if (whole !== null) {
      this.hotAnswers++;
      return whole;
    }

    const answer = new PullResult(range);
    const cold: Chosen[] = [];
    let work = 0;
    for (let i = 0; i < length && !answer.isFull; i++) {
      const baseOffset = units.baseOffset[i] as number;
      const count = units.count[i] as number;
      if (baseOffset >= endOffset) break;
      if (baseOffset > queue.gaps.skip(answer.nextOffset)) {
        if (i > 0) break;
        // A replica restored from the leader's state has a shorter log than the state says: the trim that removed the
        // missing messages is not applied yet. Until it is, a read must not skip them or report the queue's end.
        return Promise.reject(notHereYet());
      }

      const sizeBytes = units.sizeBytes[i] as number;
      const unitPosition = units.position[i] as number;
      const logTimeMs = units.logTimeMs[i] as number;
      const isHidden = range.hidden?.hasUnit(baseOffset, unitPosition, logTimeMs) === true;
      if (isHidden || isUnwanted(queue, range, answer, baseOffset, count, units.tagBloom[i] as number)) {
        answer.passOver(baseOffset + count, sizeBytes === REFERENCE_BYTES ? 0 : sizeBytes - ENTRY_HEADER_BYTES);
        continue;
      }

      const reference = sizeBytes === REFERENCE_BYTES ? this.#hotReference(unitPosition) : null;
      if (sizeBytes === REFERENCE_BYTES && reference === null) {
        if (answer.found.length + cold.length > 0) break;
        return this.#readColdReferences(queue, range, coldReferences(units, i, length, endOffset), endOffset);
      }

      const position = reference === null ? unitPosition : this.#placeOf(reference.position);
      const entryBytes = reference?.sizeBytes ?? sizeBytes;
      const view = replica.readHot(position, entryBytes) ?? this.#cached(queue, range, position);
      // Batches from memory and from files are not mixed: a batch in memory may not be in the files yet, because the
      // quorum may be ahead of this replica's disk.
      if (view === null ? answer.found.length > 0 : cold.length > 0) break;
      // Evaluating an SQL filter and decompressing bodies take time, unlike comparing tag hashes. The limit keeps one
      // pull from blocking the event loop.
      if (work + answer.openedBytes > limits.maxFilterWorkBytes) break;

      const unit = { reference, position, sizeBytes: entryBytes, baseOffset, count, logTimeMs };
      if (view === null) {
        if (!answer.reserve(unit)) break;
        cold.push(unit);
        if (isShared(range, cold) && answer.sizeBytes >= shareBytesOf(queue.topic)) break;
        if (range.sql !== null) work += entryBytes;
        continue;
      }

      if (range.sql !== null) work += range.sql.work(view, ENTRY_HEADER_BYTES);
      if (reference !== null && placesSeries(reference)) {
        const isComplete = answer.addSeries(unit, view, endOffset, this.#slicer);
        if (isComplete) continue;
        break;
      }

      let references = 1;
      if (reference !== null) {
        const maxReferences = Math.min(length - i, answer.maxSeries(baseOffset, endOffset));
        references = this.#hotSeries(reference, units, i, maxReferences);
      }
      const choice = answer.withSeries(unit, view, references);
      i += choice.count - count;
      const isAdded = answer.add(choice, view, answer.sliceOf(choice, view, this.#slicer));
      if (!isAdded) break;
    }

    if (cold.length > 0) return this.#readCold(queue, range, cold, answer);
    if (answer.found.length > 0) this.hotAnswers++;
    return this.#result(range, answer, -1);
  }

  /** Deleted messages are not served from the cache: their read reports the error. */
  #cached(queue: QueueState, range: ReadRange, position: number): Uint8Array | null {
    return range.sharesReads === true && range.offset >= queue.minOffset ? this.#batches.find(position) : null;
  }

  /** Keeps a large batch from the files until a read reaches its end. SharedReads keeps the small ones. */
  #cacheRest({ choice, slice, entry }: Found, isFromFiles: boolean): void {
    if (isWorthSharing(choice)) return;

    if (slice.end >= batchCount(entry, ENTRY_HEADER_BYTES)) this.#batches.drop(choice.position);
    else if (isFromFiles) this.#batches.offer(choice.position, entry);
  }

  /**
   * Length of the series that begins with the reference of unit `first`. A batch has one store time, so a series has
   * one, too.
   */
  #hotSeries(reference: DeliveryReference, units: UnitBatch, first: number, maxReferences: number): number {
    return seriesLength(reference, maxReferences, (distance) => {
      const i = first + distance;
      if (units.sizeBytes[i] !== REFERENCE_BYTES || units.logTimeMs[i] !== units.logTimeMs[first]) return null;
      const bytes = this.#context.replica.readHot(units.position[i] as number, REFERENCE_BYTES);
      return bytes === null ? null : decodeReference(bytes, 0);
    });
  }

  /**
   * Reads the chosen batches from the files, or takes them from the cache of shared reads.
   * @param reserved the selection that has chosen them. It tells how far the read has passed over unwanted batches
   */
  #readCold(
    queue: QueueState,
    range: ReadRange,
    chosen: readonly Chosen[],
    reserved: PullResult,
  ): ReadResult | Promise<ReadResult | null> {
    const sharesReads = isShared(range, chosen);
    const cached = sharesReads ? this.#shared.countCached(chosen) : 0;
    const isEnough = cached === chosen.length || (range.session.closed && cached > 0);

    // Callers expect the error for deleted messages from a promise.
    if (isEnough && range.offset >= queue.minOffset) {
      const some = chosen.slice(0, cached);
      const gathering = this.#gather(range, some, cached === chosen.length ? reserved : null);
      this.#shared.addCached(some, 0, gathering);
      this.coldAnswers++;
      return gathering.result();
    }

    return this.#inColdSlot(range, async () => {
      const gathering = this.#gather(range, chosen, reserved);
      await (sharesReads ? this.#shared.addAll(queue.topic, chosen, gathering) : this.#readEntries(chosen, gathering));
      throwIfTrimmed(queue, chosen[0]);
      return gathering.result();
    });
  }

  /**
   * @param chosen not empty
   * @param reserved as in #readCold(); null if `chosen` has only the first of the batches that were selected
   */
  #gather(range: ReadRange, chosen: readonly Chosen[], reserved: PullResult | null): Gathering {
    const { baseOffset, count } = chosen.at(-1) as Chosen;
    const skipsFurther = reserved !== null && reserved.nextOffset > baseOffset + count;
    if (!skipsFurther && areWholeBatches(range, chosen)) return gatherWholeBatches(range, chosen);

    const entries: Uint8Array[] = [];
    const result = (): ReadResult => {
      const answer = new PullResult(range);
      const isAll = chosen.every((choice, i) => {
        const entry = entries[i] as Uint8Array;
        return !answer.isFull && answer.add(choice, entry, answer.sliceOf(choice, entry, this.#slicer));
      });
      if (reserved !== null && isAll && !answer.isFull) {
        answer.passOver(Math.max(answer.nextOffset, reserved.nextOffset), reserved.filteredBytes);
      }
      return this.#result(range, answer, (chosen[0] as Chosen).position);
    };
    return { add: (_, entry) => entries.push(entry), result };
  }

  /**
   * References point at entries anywhere in the log, so each entry is read separately, as many as the limits allow.
   * Many references often refer to the same entry, which is then read once. A message that comes without others of its
   * batch is read alone if the batch has a batch index.
   */
  #readColdReferences(
    queue: QueueState,
    range: ReadRange,
    units: readonly ColdReference[],
    endOffset: number,
  ): Promise<ReadResult | null> {
    return this.#inColdSlot(range, async () => {
      const answer = new PullResult(range);
      let first: Chosen | undefined;
      const references = new ReferenceRuns(this, (i) => units[i]?.position);
      const entries = new Map<number, Uint8Array>();
      let work = 0;
      let reads = 0;

      for (let i = 0; i < units.length; i++) {
        const { position, baseOffset, count, logTimeMs, tagBloom } = units[i] as ColdReference;
        const isOverBudget = work + answer.openedBytes > SPAN_BYTES || references.reads + reads >= MAX_REFERENCE_READS;
        if (answer.isFull || isOverBudget) break;
        const isHidden = range.hidden?.hasUnit(baseOffset, position, logTimeMs) === true;
        if (isHidden || isUnwanted(queue, range, answer, baseOffset, count, tagBloom)) {
          answer.passOver(baseOffset + count, 0);
          continue;
        }

        let reference = references.known(i) ?? (await references.read(i));
        const place = this.#placeOf(reference.position);
        // Retention removed the entry that the reference points at. The message is skipped, like one below minOffset.
        if (place < this.#context.state.startPosition()) {
          queue.throwIfCopied(baseOffset + count - 1);
          answer.passOver(baseOffset + count, 0);
          continue;
        }

        let entry = entries.get(place) ?? this.#cached(queue, range, place);
        if (entry === null) {
          // A message that is read alone loses its index, by which a cancellation names it.
          const isAlone =
            range.hidden === undefined &&
            count === 1 &&
            reference.messageIndex !== WHOLE_BATCH &&
            references.known(i + 1)?.position !== reference.position;
          const isFew = isAlone && references.countOf(reference.position) * READ_COST_BYTES < reference.sizeBytes;
          const single = isFew ? await this.#batchIndexes.single(place, reference.messageIndex) : null;
          entry = single ?? (await this.#entryOf(reference, place));

          if (single !== null) reference = { ...reference, messageIndex: 0, sizeBytes: single.length };
          else entries.set(place, entry);
          if (single === null && isAlone) this.#batchIndexes.record(place, entry);
          reads++;
          work += entry.length;
        }

        const unit = { reference, position: place, sizeBytes: reference.sizeBytes, baseOffset, count, logTimeMs };
        if (placesSeries(reference)) {
          first ??= unit;
          const isComplete = answer.addSeries(unit, entry, endOffset, this.#slicer);
          if (isComplete) continue;
          break;
        }

        // References that were read together are of one entry, but may have been placed at different times.
        const referenceAt = (distance: number): DeliveryReference | null =>
          units[i + distance]?.logTimeMs === logTimeMs ? (references.known(i + distance) ?? null) : null;
        const maxReferences = answer.maxSeries(baseOffset, baseOffset + units.length - i);
        const length = seriesLength(reference, maxReferences, referenceAt);
        const choice = answer.withSeries(unit, entry, length);
        i += choice.count - count;
        first ??= choice;
        const isAdded = answer.add(choice, entry, answer.sliceOf(choice, entry, this.#slicer));
        if (!isAdded) break;
      }

      throwIfTrimmed(queue, first);
      return this.#result(range, answer, first?.position ?? -1);
    });
  }

  #entryOf(reference: DeliveryReference, place: number): Promise<Uint8Array> {
    return this.entry(place, reference.sizeBytes).catch((error: unknown) => {
      // Retention has relocated the entry and trimmed the original during the read. The next pull finds the copy.
      if (this.#placeOf(reference.position) !== place) {
        throw new LedgerError('NOT_READY', `the entry at log position ${place} was moved within the log; try again`);
      }
      throw error;
    });
  }

  #result(range: ReadRange, answer: PullResult, coldFrom: number): ReadResult {
    const { found, nextOffset, wantedEnd, filteredBytes, messages, sizeBytes, refusal } = answer;
    const passed = { nextOffset, wantedEnd, filteredBytes, refusal };
    if (found.length === 0) return { ...passed, batches: [], messages: 0, raw: null, headroomBytes: 0, coldFrom };

    const batches: PulledBatch[] = [];
    for (const one of found) {
      this.#describe(one, batches);
      if (range.sharesReads === true) this.#cacheRest(one, coldFrom >= 0);
    }

    const headroomBytes =
      answer.headroomBytes(batches.length) ?? pullHeadroomBytes(batches.length) + referencesBytes(batches);
    const raw = new Uint8Array(headroomBytes + sizeBytes);
    let at = headroomBytes;
    for (const { entry, slice } of found) {
      writeSlice(raw, at, entry, ENTRY_HEADER_BYTES, slice);
      at += slice.sizeBytes;
    }

    return { ...passed, batches, messages, raw, headroomBytes, coldFrom };
  }

  /** Adds the rows by which the answer's header describes one batch, or each part of its slice. */
  #describe({ choice, slice }: Found, into: PulledBatch[]): void {
    const { reference, baseOffset, logTimeMs, count } = choice;
    const position = (reference?.position ?? choice.position) + ENTRY_HEADER_BYTES;
    const { sizeBytes, parts } = slice;

    const stored = this.pulledReference(reference);
    if (stored !== undefined) {
      const first = parts === null ? stored : { ...stored, messageIndex: 0 };
      into.push({ baseOffset, logTimeMs, position, sizeBytes, reference: count === 1 ? first : { ...first, count } });
    } else if (parts === null) {
      into.push({ baseOffset, logTimeMs, position, sizeBytes });
    } else {
      for (const part of parts) {
        into.push({ baseOffset: baseOffset + part.from, logTimeMs, position, sizeBytes: part.sizeBytes });
      }
    }
  }

  async #inColdSlot(range: ReadRange, work: () => Promise<ReadResult>): Promise<ReadResult | null> {
    await this.#coldSlots.enter(range.session);
    try {
      if (range.session.closed || range.session.congested) return null;
      this.coldAnswers++;
      return await work();
    } finally {
      this.#coldSlots.leave();
    }
  }

  /** @throws LedgerError REPAIRING when the reference is damaged; the replica fetches it from a peer then */
  async reference(position: number): Promise<DeliveryReference> {
    const references = await this.references(position, 1);
    return references[0] as DeliveryReference;
  }

  /** Reads `count` adjacent references of one entry. @throws LedgerError as reference() */
  async references(position: number, count: number): Promise<DeliveryReference[]> {
    const sizeBytes = count * REFERENCE_BYTES;
    const bytes = this.#context.replica.readHot(position, sizeBytes) ?? (await this.readBytes(position, sizeBytes));

    const references: DeliveryReference[] = [];
    for (let at = 0; at < sizeBytes; at += REFERENCE_BYTES) {
      const reference = decodeReference(bytes, at);
      if (reference === null) throw this.#damaged(position + at);
      references.push(reference);
    }
    return references;
  }

  /**
   * Reads the entry that a ConsumeQueue unit stands for, and its reference if it has one.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async unit(
    position: number,
    sizeBytes: number,
  ): Promise<{ readonly entry: Uint8Array; readonly reference: DeliveryReference | null }> {
    if (sizeBytes !== REFERENCE_BYTES) return { entry: await this.entry(position, sizeBytes), reference: null };
    const reference = await this.reference(position);
    return { entry: await this.stored(reference.position, reference.sizeBytes), reference };
  }

  /** False when retention removed the entry that the reference points at. */
  isRetained({ position }: DeliveryReference): boolean {
    return this.#placeOf(position) >= this.#context.state.startPosition();
  }

  /** Describes to a client the message that a reference placed; undefined if the reference places a whole batch. */
  pulledReference(reference: DeliveryReference | null): PulledReference | undefined {
    if (reference === null || reference.messageIndex === WHOLE_BATCH) return undefined;
    const { messageIndex, attempts, originQueueId, originOffset } = reference;
    const originTopic = this.#context.state.topics.withId(reference.originTopicId)?.name ?? '';
    return { messageIndex, attempts, originTopic, originQueueId, originOffset };
  }

  /** Makes a batch of one message of a stored entry; null if the caller must use the entry's whole batch. */
  only(entry: Uint8Array, index: number): Uint8Array | null {
    const batchBytes = entry.length - ENTRY_HEADER_BYTES;
    return this.#slicer.only(entry, ENTRY_HEADER_BYTES, batchBytes, readU53(entry, Entry.position), index);
  }

  /** Makes a batch of each of these messages of a stored entry; null when sending the whole batch costs less. */
  singles(entry: Uint8Array, indexes: readonly number[]): Uint8Array[] | null {
    const batchBytes = entry.length - ENTRY_HEADER_BYTES;
    return this.#slicer.singles(entry, ENTRY_HEADER_BYTES, batchBytes, readU53(entry, Entry.position), indexes);
  }

  /**
   * Reads one batch entry, header included. Returns a verified copy.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async entry(position: number, sizeBytes: number): Promise<Uint8Array> {
    const hot = this.#context.replica.readHot(position, sizeBytes);
    return this.verified(hot?.slice() ?? (await this.readBytes(position, sizeBytes)), position);
  }

  /** Like entry(), for the entry of a command. */
  async command(position: number, sizeBytes: number): Promise<Uint8Array> {
    const hot = this.#context.replica.readHot(position, sizeBytes);
    const entry = hot?.slice() ?? (await this.readBytes(position, sizeBytes));

    if (isIntactEntry(entry, position)) return entry;
    throw this.#damaged(position);
  }

  /**
   * Reads the entry that was first stored at the position `name`, as references name it. If retention has relocated it,
   * the result is the relocated copy with its original position and log time. Returns a verified copy.
   * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
   */
  async stored(name: number, sizeBytes: number): Promise<Uint8Array> {
    const place = this.#placeOf(name);
    const entry = await this.entry(place, sizeBytes);
    return place === name ? entry : this.asStored(entry, place);
  }

  /**
   * @param entry read from the position `place`; it is modified
   * @returns the entry, with its original position and log time if the state knows it as a relocated batch
   */
  asStored(entry: Uint8Array, place: number): Uint8Array {
    const original = this.#context.state.relocated.nameAt(place);
    if (original === undefined) return entry;

    writeU53(entry, Entry.position, original.name);
    writeU53(entry, Entry.logTimeMs, original.storedMs);
    return entry;
  }

  /** The present position of the batch that was first stored at the position `name`. */
  #placeOf(name: number): number {
    return this.#context.state.relocated.placeOf(name);
  }

  /** The reference at a position; null unless the reference and the entry that it refers to are both in memory. */
  #hotReference(position: number): DeliveryReference | null {
    const { replica } = this.#context;
    const bytes = replica.readHot(position, REFERENCE_BYTES);
    const reference = bytes === null ? null : decodeReference(bytes, 0);
    if (reference === null) return null;

    const entry = replica.readHot(this.#placeOf(reference.position), reference.sizeBytes);
    return entry === null ? null : reference;
  }

  /** Reads whole entries and verifies them. Neighbours in the log are read together. */
  async #readEntries(chosen: readonly Chosen[], gathering: Gathering): Promise<void> {
    for (let from = 0; from < chosen.length;) {
      const first = chosen[from] as Chosen;
      let end = first.position + first.sizeBytes;
      let to = from + 1;
      for (; to < chosen.length; to++) {
        const { position, sizeBytes } = chosen[to] as Chosen;
        if (position - end > SPAN_GAP_BYTES || position + sizeBytes - first.position > SPAN_BYTES) break;
        end = position + sizeBytes;
      }

      const span = await this.readBytes(first.position, end - first.position);
      do {
        const choice = chosen[from] as Chosen;
        const at = choice.position - first.position;
        gathering.add(choice, this.verified(span.subarray(at, at + choice.sizeBytes), choice.position));
        from++;
      } while (from < to && isWithin(chosen[from] as Chosen, first.position + span.length));
      // If the read ended early, at a segment's end, the next round reads the entries after it.
    }
  }

  /** Reads bytes of the log from the files, without verifying them. */
  readBytes(position: number, sizeBytes: number): Promise<Uint8Array> {
    return this.readInto(new Uint8Array(sizeBytes), position);
  }

  /** Like readBytes(), into given memory. @returns the part of it that was filled, which ends with the segment */
  async readInto(into: Uint8Array, position: number): Promise<Uint8Array> {
    const { replica, metrics, state } = this.#context;
    const length = await replica.readCold(into, position);
    metrics.coldReadBytes(length);

    if (position < state.startPosition()) {
      throw new LedgerError('OFFSET_OUT_OF_RANGE', 'retention removed this part of the log while it was being read');
    }
    return length === into.length ? into : into.subarray(0, length);
  }

  /** @throws LedgerError REPAIRING when the entry is damaged; the replica fetches it from a peer then */
  verified(entry: Uint8Array, position: number): Uint8Array {
    if (isIntactBatchEntry(entry, position)) return entry;
    throw this.#damaged(position);
  }

  /** The same for an entry that may also have a command. */
  verifiedOfAnyType(entry: Uint8Array, position: number): Uint8Array {
    const hasCommand = entry[Entry.type] === EntryType.command || entry[Entry.type] === EntryType.delivery;
    return hasCommand && isIntactEntry(entry, position) ? entry : this.verified(entry, position);
  }

  #damaged(position: number): LedgerError {
    this.#context.metrics.damagedRead(position);
    this.#context.replica.damagedRead?.(position);
    return new LedgerError(
      'REPAIRING',
      `the entry at log position ${position} is damaged on this replica and is being fetched from another one`,
    );
  }
}

/** @param first of the batches that were read from the files */
function throwIfTrimmed(queue: QueueState, first: Chosen | undefined): void {
  if (first !== undefined && first.baseOffset + first.count <= queue.minOffset) {
    throw new LedgerError('OFFSET_OUT_OF_RANGE', 'retention removed this part of the log while it was being read');
  }
}

/** Whether a read skips a unit: no tag matches, the read excludes its messages, or they lie in a gap. */
function isUnwanted(
  queue: QueueState,
  range: ReadRange,
  answer: PullResult,
  baseOffset: number,
  count: number,
  tagBloom: number,
): boolean {
  if (range.refusalOf === undefined && !tagBloomMatches(tagBloom, range.tagHashes)) return true;
  return answer.excludes(baseOffset, count) || queue.gaps.covers(baseOffset, count);
}

/** Copies the columns that are still needed: the unit buffer is reused while files are read. */
function coldReferences(units: UnitBatch, from: number, length: number, nextOffset: number): ColdReference[] {
  const references: ColdReference[] = [];
  for (let i = from; i < length && units.sizeBytes[i] === REFERENCE_BYTES; i++) {
    const baseOffset = units.baseOffset[i] as number;
    if (baseOffset >= nextOffset) break;
    references.push({
      position: units.position[i] as number,
      baseOffset,
      count: units.count[i] as number,
      logTimeMs: units.logTimeMs[i] as number,
      tagBloom: units.tagBloom[i] as number,
    });
  }
  return references;
}
