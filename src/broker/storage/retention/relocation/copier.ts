import { readU16, readU32, readU53 } from '../../../../base/bytes.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, Entry } from '../../../../log/layout.ts';
import { LedgerError } from '../../../../protocol/errors.ts';
import { batchChecksum, batchCount, tagBloom } from '../../../../protocol/record-batch.ts';
import { EntryType } from '../../../../replica/types.ts';
import { type BrokerContext, refusalCode } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { StoredBatch, WaitingReferences } from '../../../sending/delay/waiting-references.ts';
import { type DeliveryReference, REFERENCE_BYTES, WHOLE_BATCH } from '../../../sending/references/state/delivery.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import { Slicer } from '../../../streams/pull/slices.ts';
import { byBatch, type Need, reducedBytes } from './needs.ts';

/** Maximum size and number of copies in flight: they must not fill the log's pipeline and delay what clients send. */
const WINDOW_BYTES = 1024 * 1024;
export const WINDOW_ENTRIES = 256;
/** For each copy: its fields in the command, and its part of the padding of a window. */
const FIELD_BYTES = 32;

/**
 * Space that the copies of so many batches, out of a log of this size, may take beyond what they replace: references
 * and padding.
 */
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
  /** Number of messages that the original reference placed before those of this one. */
  readonly skipped: number;
}

/** An entry that is about to be copied. */
interface Source {
  readonly entry: Uint8Array;
  readonly needs: readonly Need[];
  /** The batches for each need; null: all share a copy of the whole entry. */
  readonly reduced: readonly (readonly Uint8Array[])[] | null;
}

const ended = (): LedgerError => new LedgerError('NOT_LEADER', 'the relocation has ended');

/**
 * Writes the entries of one relocation (`relocation.ts`): the copies of batches, and the commands that put them to use.
 * Copies are written in *windows*, one after the other. After end(), it writes nothing more, and all its promises
 * reject.
 */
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

  /**
   * Copies whole batches to the log's head.
   * @param batches one may be listed several times
   * @returns the copy of each, by its name: the position at which it was stored first
   */
  async copy(batches: readonly StoredBatch[]): Promise<Map<number, Copy>> {
    const copies = new Map<number, Copy>();
    for (const window of windowsOf(batches)) {
      const entries = await this.#references.entriesOf(window);
      if (this.isEnded) throw ended();
      // All are proposed in one turn, so they share a write. Each write is padded to 4 KiB.
      const positions = await Promise.all(entries.map((entry) => this.#append(entry)));
      window.forEach(({ position: name }, i) => {
        copies.set(name, {
          position: positions[i] as number,
          storedMs: readU53(entries[i] as Uint8Array, Entry.logTimeMs),
        });
      });
    }
    return copies;
  }

  /**
   * Copies batches whole or reduced, as reducedBytes() decides.
   * @returns for each need the references that replace its own
   */
  async copyNeeded(needs: readonly Need[], erases: boolean): Promise<Map<Need, readonly Copied[]>> {
    const { scheduler } = this.#context;
    const copied = new Map<Need, readonly Copied[]>();
    const sharing = byBatch(needs);

    for (const window of windowsOf(needs.map(({ reference }) => reference))) {
      const entries = await this.#references.entriesOf(window);
      const sources: Source[] = [];
      for (const [i, entry] of entries.entries()) {
        const own = sharing.get((window[i] as StoredBatch).position) as Need[];
        const reduced = this.#reduce(entry, own, erases);
        sources.push({ entry, needs: own, reduced });
        // Decompression can take a millisecond for each batch.
        if (reduced !== null && scheduler.shouldYield()) await scheduler.pause('background');
      }
      if (this.isEnded) throw ended();
      await Promise.all(sources.map((source) => this.#appendAll(source, copied)));
    }
    return copied;
  }

  /** @returns the slices for each need; null if the whole batch is to be copied */
  #reduce(entry: Uint8Array, needs: readonly Need[], erases: boolean): Source['reduced'] {
    const batch = entry.subarray(ENTRY_HEADER_BYTES);
    if (reducedBytes(needs, batch, erases) === null) return null;

    const position = readU53(entry, Entry.position);
    const reduced = needs.map(({ slices = [] }) =>
      slices.map(({ from, to }) => this.#slicer.only(batch, 0, batch.length, position, from, to)),
    );
    return reduced.every((batches): batches is Uint8Array[] => !batches.includes(null)) ? reduced : null;
  }

  async #appendAll({ entry, needs, reduced }: Source, copied: Map<Need, readonly Copied[]>): Promise<void> {
    if (reduced === null) {
      const position = await this.#append(entry);
      for (const need of needs) copied.set(need, [{ reference: { ...need.reference, position }, skipped: 0 }]);
      return;
    }

    const appending = needs.map(async (need, i): Promise<void> => {
      const batches = reduced[i] as readonly Uint8Array[];
      copied.set(need, await Promise.all(batches.map((batch, at) => this.#appendReduced(entry, batch, need, at))));
    });
    await Promise.all(appending);
  }

  /** @param at number of the need's slice */
  async #appendReduced(entry: Uint8Array, batch: Uint8Array, { reference, slices }: Need, at: number): Promise<Copied> {
    const position = await this.#append(entry, batch);
    const copy = {
      ...reference,
      position,
      sizeBytes: ENTRY_HEADER_BYTES + batch.length,
      count: batchCount(batch, 0),
      tagBloom: tagBloom(batch),
    };
    if (reference.messageIndex !== WHOLE_BATCH) return { reference: { ...copy, messageIndex: 0 }, skipped: 0 };
    return { reference: copy, skipped: slices?.[at]?.from ?? 0 };
  }

  /** @param reduced is copied in place of the entry's batch */
  async #append(entry: Uint8Array, reduced?: Uint8Array): Promise<number> {
    const topicId = readU32(entry, Entry.topicId);
    const queueId = readU16(entry, Entry.queueId);
    const body = reduced ?? entry.subarray(ENTRY_HEADER_BYTES);
    const checksum = reduced === undefined ? readU32(entry, Entry.bodyChecksum) : batchChecksum(reduced, 0);
    const index = this.#context.replica.propose(EntryType.relocated, topicId, queueId, checksum, body);
    if (typeof index === 'string')
      throw new LedgerError(refusalCode(index), `the copy of an entry was not proposed: ${index}`);

    const applied = Promise.withResolvers<number>();
    this.#inFlight.set(index, applied);
    const position = await applied.promise;
    this.copiedBytes += ENTRY_HEADER_BYTES + body.length;
    return position;
  }

  /** @throws LedgerError */
  async commit(command: PlainCommand, references: readonly DeliveryReference[] = []): Promise<void> {
    if (this.isEnded) throw ended();
    const error = await new Promise<LedgerError['code'] | null>((resolve) =>
      this.#commands.propose(command, resolve, references),
    );
    if (error !== null) throw new LedgerError(error, `the command ${command.type} was refused`);
  }
}

/** Divides batches into windows. Each batch comes once, in the order of their names. */
function* windowsOf(batches: readonly StoredBatch[]): Generator<StoredBatch[]> {
  let window: StoredBatch[] = [];
  let bytes = 0;
  for (const batch of batches.toSorted((a, b) => a.position - b.position)) {
    if (batch.position === window.at(-1)?.position) continue;
    if (window.length >= WINDOW_ENTRIES || (window.length > 0 && bytes + batch.sizeBytes > WINDOW_BYTES)) {
      yield window;
      window = [];
      bytes = 0;
    }
    window.push(batch);
    bytes += batch.sizeBytes;
  }
  if (window.length > 0) yield window;
}
