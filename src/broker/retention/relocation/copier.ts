import { readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { EntryType } from '../../../replica/types.ts';
import { type BrokerContext, refusalCode } from '../../context.ts';
import type { StoredBatch, WaitingReferences } from '../../delay/waiting-references.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import { type DeliveryReference, REFERENCE_BYTES } from '../../references/state/delivery.ts';
import type { PlainCommand } from '../../state/commands.ts';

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

const ended = (): LedgerError => new LedgerError('NOT_LEADER', 'the relocation has ended');

/** Writes the entries of one relocation. After end(), it writes nothing more, and all its promises reject. */
export class Copier {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #references: WaitingReferences;
  /** Index of a copy in flight → callbacks that wait for its position. */
  readonly #inFlight = new Map<number, PromiseWithResolvers<number>>();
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

  async #append(entry: Uint8Array): Promise<number> {
    const [topicId, queueId] = [readU32(entry, Entry.topicId), readU16(entry, Entry.queueId)];
    const body = entry.subarray(ENTRY_HEADER_BYTES);
    const index = this.#context.replica.propose(EntryType.relocated, topicId, queueId, readU32(entry, Entry.bodyChecksum), body);
    if (typeof index === 'string') throw new LedgerError(refusalCode(index), `the copy of an entry was not proposed: ${index}`);
    const applied = Promise.withResolvers<number>();
    this.#inFlight.set(index, applied);
    const position = await applied.promise;
    this.copiedBytes += entry.length;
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
