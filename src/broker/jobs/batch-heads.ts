import { ENTRY_HEADER_BYTES, Entry } from '../../log/layout.ts';
import type { MessageId } from '../../protocol/message-id.ts';
import { BATCH_HEADER_BYTES, batchCount, batchPropertiesBytes, unitAt } from '../../protocol/record-batch.ts';
import { EntryType } from '../../replica/types.ts';
import type { BrokerContext } from '../context.ts';
import { messageIndex, type StoredEntries } from '../storage/search/stored-entries.ts';

/** The heads of about 100,000 jobs with a key each. */
export const MAX_HEAD_BYTES = 8 * 1024 * 1024;
const MAX_HEADS = 8_192;

interface Parts {
  readonly context: {
    readonly replica: Pick<BrokerContext['replica'], 'readHot'>;
    readonly state: Pick<BrokerContext['state'], 'startPosition'>;
  };
  readonly entries: Pick<StoredEntries, 'at'>;
}

/**
 * Reads the batches in which lookups expect a job. A lookup needs only the *head* of an entry: everything before the
 * bodies. A batch has one checksum, so without this cache each job of a bulk would cost the read of the whole bulk.
 */
export class BatchHeads {
  readonly #parts: Parts;
  /** By log position. Committed entries never change. */
  readonly #heads = new Map<number, Uint8Array>();
  #sizeBytes = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Answers from memory alone. The index finds up to 64 neighbours of an id, and most of them need no read.
   * @returns false only if the entry does not have the id
   */
  mayHave(position: number, id: MessageId): boolean {
    const { replica } = this.#parts.context;
    const header = this.#heads.get(position) ?? replica.readHot(position, ENTRY_HEADER_BYTES + BATCH_HEADER_BYTES);
    return header === null || messageIndex(header, id) >= 0;
  }

  /** As StoredEntries.at(), without the bodies. The caller must not change the result. */
  async at(position: number): Promise<Uint8Array | null> {
    const { context, entries } = this.#parts;
    if (position < context.state.startPosition()) return null;

    const known = this.#heads.get(position);
    // The header of a moved copy depends on the state, which says whether that copy counts.
    if (known !== undefined && known[Entry.type] !== EntryType.relocated) return known;

    const entry = await entries.at(position);
    if (entry === null) return null;

    const head = headOf(entry);
    if (!this.#heads.has(position)) this.#keep(position, head);
    return head;
  }

  #keep(position: number, head: Uint8Array): void {
    if (this.#heads.size >= MAX_HEADS || this.#sizeBytes + head.length > MAX_HEAD_BYTES) {
      this.#heads.clear();
      this.#sizeBytes = 0;
    }

    this.#heads.set(position, head);
    this.#sizeBytes += head.length;
  }
}

/** A copy, because a view would keep the bodies in memory. */
function headOf(entry: Uint8Array): Uint8Array {
  const propertiesAt = unitAt(ENTRY_HEADER_BYTES, batchCount(entry, ENTRY_HEADER_BYTES));
  return new Uint8Array(entry.subarray(0, propertiesAt + batchPropertiesBytes(entry, ENTRY_HEADER_BYTES)));
}
