import { AssertionError } from '../../../../base/assert.ts';
import { LedgerError } from '../../../../protocol/errors.ts';
import { popHeadroomBytes } from '../../../../protocol/frame.ts';
import type { PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { BatchFilter, SqlFilters } from '../../../streams/pull/batch-filter.ts';
import type { ReadRange, ReadResult } from '../../../streams/pull/pull-result.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { OpenPop } from '../waiting/open-pop.ts';
import { type Refusal, refusal, TAKEN } from './outcome.ts';

const NOT_READING = refusal(
  'BUSY',
  'the client is not reading its answers fast enough (setting maxConnectionBufferBytes); try again',
);
/** The reader opens no segment for a closed session, so this one confines a read to memory. */
const WITHOUT_FILES = { closed: true, congested: false } as const;

export interface Range extends Pick<ReadRange, 'offset' | 'maxMessages' | 'only'> {
  readonly endOffset: number;
  /** Missing: all that the pop may get. */
  readonly maxBytes?: number | undefined;
}

/**
 * Reads messages with the filter and the limits of a pop. A read may end before its range does: at its limits, or where
 * the messages in memory end and a file would have to be read.
 */
export class PopReads {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  readonly #sqlFilters: SqlFilters;

  constructor(context: BrokerContext, reader: Reader, sqlFilters: SqlFilters) {
    this.#context = context;
    this.#reader = reader;
    this.#sqlFilters = sqlFilters;
  }

  /** Calls either `failed` or `then`; at once if the messages are in memory. */
  read(
    pop: OpenPop,
    queue: QueueState,
    range: Range,
    failed: (why: Refusal) => void,
    then: (read: ReadResult) => void,
  ): void {
    const ended = (read: ReadResult | null): void => {
      if (read === null) failed(NOT_READING);
      else if (read.nextOffset <= range.offset) failed(TAKEN);
      else then(read);
    };
    const read = this.#begin(pop.request, queue, range, pop.session);
    if (read instanceof Promise) read.then(ended, failing(failed));
    else ended(read);
  }

  /** @returns null if the first message is not in memory, or exceeds `maxBytes` */
  inMemory({ request }: OpenPop, queue: QueueState, range: Range & { readonly maxBytes: number }): ReadResult | null {
    const read = this.#begin(request, queue, range, WITHOUT_FILES);
    if (!(read instanceof Promise))
      return read.nextOffset > range.offset && bytesOf(read) <= range.maxBytes ? read : null;
    // A later pop meets the error again.
    read.catch(failing(() => undefined));
    return null;
  }

  filterOf({ tagHashes, filter }: PopRequest): BatchFilter {
    return { tagHashes, sql: filter === undefined ? null : this.#sqlFilters.get(filter) };
  }

  #begin(
    request: PopRequest,
    queue: QueueState,
    range: Range,
    session: ReadRange['session'],
  ): ReturnType<Reader['read']> {
    const { offset, endOffset, maxMessages, only, maxBytes = maxBytesOf(this.#context, request) } = range;
    const { tagHashes, sql } = this.filterOf(request);
    const headroomBytes = popHeadroomBytes;
    return this.#reader.read(queue, {
      offset,
      endOffset,
      only,
      maxBytes,
      maxMessages,
      maxExcess: 1,
      sharesReads: true,
      tagHashes,
      sql,
      session,
      headroomBytes,
    });
  }
}

export const maxBytesOf = ({ limits }: BrokerContext, { maxBytes }: PopRequest): number =>
  Math.min(maxBytes, limits.maxPullBytes);
export const bytesOf = ({ raw, headroomBytes }: ReadResult): number => (raw === null ? 0 : raw.length - headroomBytes);

/** The messages [from, end) of a checkpoint. They are named one by one if most of its range are others. */
export function rangeIn(checkpoint: Checkpoint, from: number, end: number, maxBytes?: number): Range {
  const isSparse = 2 * checkpoint.left < checkpoint.endOffset - from;
  const only = isSparse ? checkpoint.offsetsLeft().filter((offset) => offset >= from) : undefined;
  return { offset: from, endOffset: end, maxMessages: end - from, only, maxBytes };
}

/** Turns the error of a rejected promise into a refusal. */
export function failing(failed: (why: Refusal) => void): (error: unknown) => void {
  return (error) => {
    if (error instanceof AssertionError) throw error;
    failed(refusal(error instanceof LedgerError ? error.code : 'INTERNAL'));
  };
}
