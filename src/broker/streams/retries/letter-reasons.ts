import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { DLQ_TOPIC_PREFIX, dlqTopicOf, isDlqTopic } from '../../../protocol/names.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { type DeliveryReference, decodeReference, REFERENCE_BYTES } from '../../sending/references/state/delivery.ts';
import { decodeReason, type Reason } from '../../sending/references/state/stored-reason.ts';
import type { LogRanges, Range } from '../pull/log-ranges.ts';

/** Letters whose reasons are read in one turn. */
const UNITS_PER_READ = 256;

/**
 * Reads why messages became dead letters. From feature level 11 on, a reason lies in the entry that has the letter's
 * reference, and is copied with it. So it lasts as long as the letter, and costs the state nothing. Older letters have
 * theirs in `state/dead-letter-reasons.ts`.
 */
export class LetterReasons {
  readonly #context: BrokerContext;
  readonly #ranges: LogRanges;

  constructor(context: BrokerContext, ranges: LogRanges) {
    this.#context = context;
    this.#ranges = ranges;
  }

  /**
   * @returns the known reasons of the group's letters at the offsets [from, to), by offset
   * @throws LedgerError REPAIRING
   */
  async between(group: string, from: number, to: number): Promise<Map<number, Reason>> {
    const { scheduler, state } = this.#context;
    const reasons = new Map<number, Reason>(
      state.deadLetterReasons.of(group, from, to).map(({ offset, ...why }) => [offset, why]),
    );
    const queue = state.topics.named(dlqTopicOf(group))?.queues[0];
    if (queue === undefined) return reasons;
    for (let offset = Math.max(from, queue.minOffset); offset < Math.min(to, queue.nextOffset);) {
      if (scheduler.shouldYield()) await scheduler.pause('request');
      if (state.topics.withId(queue.topic.id) === undefined) break;
      const start = state.startPosition();
      const { logMinOffset } = queue;
      // After a trim, the letters are gone or have new references, so they are read again.
      const isTrimmed = (): boolean => state.startPosition() !== start || queue.logMinOffset !== logMinOffset;
      const next = await this.#readSome(queue, offset, to, reasons).catch((error: unknown) => {
        if (!isTrimmed()) throw error;
        return to;
      });
      offset = Math.max(isTrimmed() ? offset : next, queue.minOffset);
    }
    return reasons;
  }

  /**
   * Gives their reasons to the references with which retention copies a queue's messages.
   * @param copied ascending by offset
   * @throws as between()
   */
  async addTo<T extends { readonly offset: number; readonly reference: DeliveryReference }>(
    { topic }: QueueState,
    copied: readonly T[],
  ): Promise<readonly T[]> {
    if (!isDlqTopic(topic.name) || copied.length === 0) return copied;

    const group = topic.name.slice(DLQ_TOPIC_PREFIX.length);
    const reasons = await this.between(group, (copied[0] as T).offset, (copied.at(-1) as T).offset + 1);
    return copied.map((letter) => {
      const why = reasons.get(letter.offset);
      return why === undefined ? letter : { ...letter, reference: { ...letter.reference, why } };
    });
  }

  /** @returns the offset behind the letters that it has read */
  async #readSome(queue: QueueState, from: number, to: number, into: Map<number, Reason>): Promise<number> {
    const units = new UnitBatch(Math.min(UNITS_PER_READ, to - from));
    const length = await queue.readUnits(from, units.capacity, units);
    if (length === 0) return to;
    const references: Range[] = [];
    for (let i = 0; i < length && (units.baseOffset[i] as number) < to; i++)
      if (units.sizeBytes[i] === REFERENCE_BYTES && !queue.gaps.has(units.baseOffset[i] as number))
        references.push({ i, position: units.position[i] as number, sizeBytes: REFERENCE_BYTES });
    const places = new Map<number, Range>();
    await this.#ranges.read(references, (i, bytes) => {
      const position = units.position[i] as number;
      const { storedReason } = decodeReference(bytes, 0) ?? this.#damaged(position);
      if (storedReason !== undefined)
        places.set(i, { i, position: position + storedReason.distance, sizeBytes: storedReason.sizeBytes });
    });
    await this.#ranges.read([...places.values()], (i, bytes) => {
      into.set(units.baseOffset[i] as number, decodeReason(bytes) ?? this.#damaged((places.get(i) as Range).position));
    });
    return (units.baseOffset[length - 1] as number) + (units.count[length - 1] as number);
  }

  #damaged(position: number): never {
    this.#context.metrics.damagedRead(position);
    this.#context.replica.damagedRead?.(position);
    const what = `the dead letter at log position ${position}`;
    throw new LedgerError('REPAIRING', `${what} is damaged on this replica and is being fetched from another one`);
  }
}
