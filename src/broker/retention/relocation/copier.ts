import { readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import type { MessageRange } from '../../../protocol/batch-part.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { batchChecksum, tagBloom } from '../../../protocol/record-batch.ts';
import { EntryType } from '../../../replica/types.ts';
import { type BrokerContext, refusalCode } from '../../context.ts';
import type { StoredBatch, WaitingReferences } from '../../delay/waiting-references.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import { Slicer } from '../../pull/slices.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../references/state/delivery.ts';
import type { PlainCommand } from '../../state/commands.ts';
import { byBatch, type Need, slicedBytes } from './needs.ts';

/** Maximum size and number of copies in flight: they must not fill the log's pipeline and delay what clients send. */
const WINDOW_BYTES = 1024 * 1024;
export const WINDOW_ENTRIES = 256;
/** For each copy: its fields in the command, and its part of the padding of a window. */
const FIELD_BYTES = 32;

/** Space that the copies of so many batches, out of a log of this size, may take beyond what they replace: references and padding. */
export const growthOf = (batches: number, logBytes: number): number =>
  batches * (REFERENCE_BYTES + FIELD_BYTES) + (logBytes / WINDOW_BYTES) * BLOCK_BYTES;

export interface Copy {
  readonly position: number;
  /** Log time at which the batch was stored first, ms. */
  readonly storedMs: number;
}

/** A reference to a copy. */
export interface Copied {
  readonly reference: DeliveryReference;
  /** Set if it places only some messages of the original reference: the index of the first one in the original batch. */
  readonly firstIndex: number | null;
}

/** An entry that is about to be copied. */
interface Source {
  readonly entry: Uint8Array;
  readonly needs: readonly Need[];
  readonly batches: ReadonlyMap<MessageRange, Uint8Array> | null;
}

const ended = (): LedgerError => new LedgerError('NOT_LEADER', 'the relocation has ended');

/** Writes the entries of one relocation. After end(), it writes nothing more, and all its promises reject. */
export class Copier {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #references: WaitingReferences;
  /** Index of a copy in flight → callbacks that wait for its position. */
  readonly #inFlight = new Map<number, PromiseWithResolvers<number>>();
  readonly #slicer = new Slicer();
  isEnded = false;
  copiedBytes = 0;

  constructor(context: BrokerContext, commands: PendingCommands, references: WaitingReferences) {
    this.#context = context;
    this.#commands = commands;
    this.#references = references;
  }

  end(): void {
    this.isEnded = true;
    for (const { reject } of this.#inFlight.values()) reject(ended());
    this.#inFlight.clear();
  }

  /** Called when a copy is applied. */
  onRelocated(index: number, position: number): void {
    this.#inFlight.get(index)?.resolve(position);
    this.#inFlight.delete(index);
  }

  /** @param batches one may be listed several times @returns the copy of each at the log's head, by its name */
  async copy(batches: readonly StoredBatch[]): Promise<Map<number, Copy>> {
    const copies = new Map<number, Copy>();
    for (const window of windowsOf(batches)) {
      const entries = await this.#references.entriesOf(window);
      if (this.isEnded) throw ended();
      // All are proposed in one turn, so they share a write. Each write is padded to 4 KiB.
      const positions = await Promise.all(entries.map((entry) => this.#append(entry)));
      window.forEach(({ position: name }, i) => {
        copies.set(name, { position: positions[i] as number, storedMs: readU53(entries[i] as Uint8Array, Entry.logTimeMs) });
      });
    }
    return copies;
  }

  /** Copies batches whole or in slices, whichever takes less space. @returns for each need the references that replace its own */
  async copyNeeded(needs: readonly Need[]): Promise<Map<Need, readonly Copied[]>> {
    const { scheduler } = this.#context;
    const copied = new Map<Need, readonly Copied[]>(needs.map((need) => [need, []]));
    const wanted = needs.filter(({ slices }) => slices?.length !== 0);
    const sharing = byBatch(wanted);

    for (const window of windowsOf(wanted.map(({ reference }) => reference))) {
      const entries = await this.#references.entriesOf(window);
      const sources: Source[] = [];
      for (const [i, entry] of entries.entries()) {
        const own = sharing.get((window[i] as StoredBatch).position) as Need[];
        const batches = this.#slice(entry, own);
        sources.push({ entry, needs: own, batches });
        // Decompression can take a millisecond for each batch.
        if (batches !== null && scheduler.shouldYield()) await scheduler.pause('background');
      }
      if (this.isEnded) throw ended();
      await Promise.all(sources.map((source) => this.#appendAll(source, copied)));
    }
    return copied;
  }

  /** @returns a batch for each slice; null if the entry is copied whole */
  #slice(entry: Uint8Array, needs: readonly Need[]): Map<MessageRange, Uint8Array> | null {
    const batch = entry.subarray(ENTRY_HEADER_BYTES);
    if (slicedBytes(needs, batch) === null) return null;

    const batches = new Map<MessageRange, Uint8Array>();
    for (const slice of needs.flatMap(({ slices }) => slices ?? [])) {
      const sliced = this.#slicer.only(batch, 0, batch.length, readU53(entry, Entry.position), slice.from, slice.to);
      if (sliced === null) return null;
      batches.set(slice, sliced);
    }
    return batches;
  }

  async #appendAll({ entry, needs, batches }: Source, copied: Map<Need, readonly Copied[]>): Promise<void> {
    if (batches === null) {
      const position = await this.#append(entry);
      for (const need of needs) copied.set(need, [{ firstIndex: null, reference: { ...need.reference, position } }]);
      return;
    }

    const appendSlice = async ({ reference }: Need, slice: MessageRange): Promise<Copied> => {
      const batch = batches.get(slice) as Uint8Array;
      const position = await this.#append(entry, batch);
      const copy = { position, sizeBytes: ENTRY_HEADER_BYTES + batch.length, count: slice.to - slice.from, tagBloom: tagBloom(batch) };
      if (reference.messageIndex !== WHOLE_BATCH) return { firstIndex: null, reference: { ...reference, ...copy, messageIndex: 0 } };
      return { firstIndex: slice.from, reference: { ...reference, ...copy } };
    };
    const appendSlices = async (need: Need): Promise<void> => {
      copied.set(need, await Promise.all((need.slices ?? []).map((slice) => appendSlice(need, slice))));
    };
    await Promise.all(needs.map(appendSlices));
  }

  /** @param slice is copied in place of the entry's batch */
  async #append(entry: Uint8Array, slice?: Uint8Array): Promise<number> {
    const topicId = readU32(entry, Entry.topicId);
    const queueId = readU16(entry, Entry.queueId);
    const body = slice ?? entry.subarray(ENTRY_HEADER_BYTES);
    const checksum = slice === undefined ? readU32(entry, Entry.bodyChecksum) : batchChecksum(slice, 0);
    const index = this.#context.replica.propose(EntryType.relocated, topicId, queueId, checksum, body);
    if (typeof index === 'string') throw new LedgerError(refusalCode(index), `the copy of an entry was not proposed: ${index}`);

    const applied = Promise.withResolvers<number>();
    this.#inFlight.set(index, applied);
    const position = await applied.promise;
    this.copiedBytes += ENTRY_HEADER_BYTES + body.length;
    return position;
  }

  /** @throws LedgerError */
  async commit(command: PlainCommand, references: readonly DeliveryReference[] = []): Promise<void> {
    if (this.isEnded) throw ended();
    const error = await new Promise<LedgerError['code'] | null>((resolve) => this.#commands.propose(command, resolve, references));
    if (error !== null) throw new LedgerError(error, `the command ${command.type} was refused`);
  }
}

/** Each batch once, in the order of their names. */
function* windowsOf(batches: readonly StoredBatch[]): Generator<StoredBatch[]> {
  let window: StoredBatch[] = [];
  let bytes = 0;
  for (const batch of batches.toSorted((a, b) => a.position - b.position)) {
    if (batch.position === window.at(-1)?.position) continue;
    if (window.length >= WINDOW_ENTRIES || (window.length > 0 && bytes + batch.sizeBytes > WINDOW_BYTES)) {
      yield window;
      [window, bytes] = [[], 0];
    }
    window.push(batch);
    bytes += batch.sizeBytes;
  }
  if (window.length > 0) yield window;
}
