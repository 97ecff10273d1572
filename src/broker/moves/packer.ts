import { MAX_DELAY_MS } from '../../base/delay-table.ts';
import { ENTRY_HEADER_BYTES } from '../../log/layout.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { MAX_PARCEL_JOBS, type TimerCursor } from '../../protocol/operations/moves.ts';
import { BatchReader } from '../../protocol/record-batch-reader.ts';
import type { BrokerContext } from '../context.ts';
import { timeOfDayOf } from '../delay/clock-wait.ts';
import { type PendingTimer, pendingTimers } from '../delay/pending-timers.ts';
import type { WaitingReferences } from '../delay/waiting-references.ts';
import { MAX_CANCELLABLE_MESSAGES } from '../limits.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../references/state/delivery.ts';
import type { LeavingJob } from './state/commands.ts';
import { LEFT_TOPIC_ID, markAsMoved } from './state/moved-batch.ts';

/** A larger job gets a parcel of its own. */
const PARCEL_BYTES = 512 * 1024;
/** A request ends after so many timers, even if all were of other topics. */
const MAX_TIMERS = 32_768;

/** Reads the delayed jobs for one parcel. It changes nothing: apply decides which of them leave. */
export class Packer {
  readonly jobs: LeavingJob[] = [];
  readonly references: DeliveryReference[] = [];
  /** Jobs that were passed, and stay. */
  left = 0;
  readonly #context: BrokerContext;
  readonly #waiting: WaitingReferences;
  readonly #topicId: number;
  /** Jobs that are due later stay, because their addressee would refuse them. */
  readonly #lastDueMs: number;
  readonly #ids = new Set<string>();
  #sizeBytes = 0;

  constructor(context: BrokerContext, waiting: WaitingReferences, topicId: number, takesLongDelays: boolean) {
    this.#context = context;
    this.#waiting = waiting;
    this.#topicId = topicId;
    this.#lastDueMs = takesLongDelays ? Number.POSITIVE_INFINITY : context.replica.logTimeMs() + MAX_DELAY_MS;
  }

  /** @returns where the next parcel begins; undefined at the end of the timers */
  async fill(from: TimerCursor): Promise<TimerCursor | undefined> {
    let passed = 0;
    for await (const timers of pendingTimers(this.#context, this.#waiting, from)) {
      if (passed >= MAX_TIMERS && timers[0] !== undefined) return timers[0].cursor;
      passed += timers.length;

      const own = timers.filter(
        ({ reference, messages }) => reference.topicId === this.#topicId && reference.attempts === 0 && messages > 0,
      );
      while (own.length > 0) {
        const some = own.splice(0, countWithin(own, PARCEL_BYTES));
        const entries = await this.#waiting.entriesOf(some.map(({ reference }) => reference));
        for (const [i, timer] of some.entries())
          if (!this.#add(timer, (entries[i] as Uint8Array).subarray(ENTRY_HEADER_BYTES))) return timer.cursor;
      }
    }
    return undefined;
  }

  /** @returns false if the parcel has no room for all jobs of the batch */
  #add({ level, dueMs, timerPosition, reference }: PendingTimer, stored: Uint8Array): boolean {
    const { cancelled } = this.#context.state.timers;
    const mayLeave =
      dueMs <= this.#lastDueMs && reference.count <= MAX_CANCELLABLE_MESSAGES && cancelled.hasRoomFor(this.#topicId);
    const reader = mayLeave ? readerOf(stored) : null;
    const first = reference.messageIndex === WHOLE_BATCH ? 0 : reference.messageIndex;

    let left = 0;
    for (let i = first; i < first + reference.count; i++) {
      if (cancelled.has(reference.position, i)) continue;
      if (reader === null) {
        left++;
        continue;
      }

      const batch = reader.single(i) as Uint8Array;
      const isFull =
        this.jobs.length === MAX_PARCEL_JOBS || (this.jobs.length > 0 && this.#sizeBytes + batch.length > PARCEL_BYTES);
      // A repeated import stores an id twice, and the receiver awaits each id of a parcel once.
      if (isFull || this.#ids.has(reader.messageId(i))) return false;
      markAsMoved(batch, timeOfDayOf(stored) || dueMs);
      this.jobs.push([level, dueMs, timerPosition, batch]);
      this.references.push({ ...reference, messageIndex: i, count: 1, topicId: LEFT_TOPIC_ID });
      this.#ids.add(reader.messageId(i));
      this.#sizeBytes += batch.length;
    }
    this.left += left;
    return true;
  }
}

/** The number of leading timers whose batches fit into a size; at least one. */
function countWithin(timers: readonly PendingTimer[], maxBytes: number): number {
  let sizeBytes = 0;
  for (const [i, { reference }] of timers.entries()) {
    sizeBytes += reference.sizeBytes;
    if (i > 0 && sizeBytes > maxBytes) return i;
  }
  return timers.length;
}

/** @returns null if a client has stored bodies that cannot be decompressed */
function readerOf(batch: Uint8Array): BatchReader | null {
  try {
    const reader = new BatchReader(batch, 0);
    return reader.hasBodies ? reader : null;
  } catch (error) {
    if (error instanceof LedgerError) return null;
    throw error;
  }
}
