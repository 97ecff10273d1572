import { equalBytes, readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { MAX_DELAY_MS } from '../../../base/delay-table.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { halfDelayOf } from '../../../protocol/half-delay.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { topicNotFound } from '../../../protocol/names.ts';
import type { DelayListResponse } from '../../../protocol/operations/delays.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import {
  BatchFlag,
  batchCount,
  batchDelay,
  batchFlags,
  batchIdHigh,
  batchIdLow,
  DEFERRED_FLAGS,
  tagBloom,
} from '../../../protocol/record-batch.ts';
import { EntryType } from '../../../replica/types.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { MAX_CANCELLABLE_MESSAGES, StateLimits } from '../../limits.ts';
import type { MessageIdIndex } from '../../ports.ts';
import type { Asked, PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import { checkMayRunEarly } from '../../rescaling/moves/held-timers.ts';
import { checkNotInParcel } from '../../rescaling/moves/remains.ts';
import { WaitingBatch } from '../../rescaling/moves/waiting-batch.ts';
import type { CommandOf, PlainCommand } from '../../state/commands.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { baseOffsetOf, type StoredEntries, unitAt } from '../../storage/search/stored-entries.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../references/state/delivery.ts';
import { BUCKET_MS, bucketOf } from './state/timer-wheel.ts';
import { DELAY_FLAGS, dueOf } from './state/timers.ts';
import type { TimerDelivery } from './timer-delivery.ts';

/** Where a delayed message waits. */
export interface WaitingPlace {
  /** 0: the message has a due time of its own. */
  readonly level: number;
  /** ms of log time. */
  readonly dueMs: number;
  /** The log position that the timer's unit names: that of the batch, or of a reference to the batch. */
  readonly timerPosition: number;
}

/** One message of a delayed batch. */
export interface DelayedMessage extends WaitingPlace {
  /** Position at which the batch was stored first. */
  readonly stored: number;
  readonly messageIndex: number;
}

interface Waiting extends DelayedMessage {
  /** Places the message in its queue. */
  readonly reference: DeliveryReference;
  /** The entry that has its batch, header and body. */
  readonly entry: Uint8Array;
}

/**
 * Serves the requests about delayed messages: it lists timers, cancels a message, or delivers it early. Lookups of jobs
 * also ask it whether a message still waits. `timer-delivery.ts` has the overview.
 */
export class DelayService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #entries: StoredEntries;
  readonly #ids: MessageIdIndex;
  readonly #delivery: TimerDelivery;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    entries: StoredEntries,
    ids: MessageIdIndex,
    delivery: TimerDelivery,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#entries = entries;
    this.#ids = ids;
    this.#delivery = delivery;
  }

  /**
   * Finds the timer of a stored batch. The timer points at the batch itself, or at a reference if the batch was
   * relocated, postponed or committed by a transaction.
   * @param entry of a batch, header and body
   * @returns null if the batch is not delayed, or not any more
   */
  async placeOf(entry: Uint8Array): Promise<WaitingPlace | null> {
    const flag = batchFlags(entry, ENTRY_HEADER_BYTES) & DEFERRED_FLAGS;
    const position = readU53(entry, Entry.position);
    // A delayed half message waits as a reference from its commit on.
    if (halfDelayOf(entry.subarray(ENTRY_HEADER_BYTES)) !== null) return this.#referencePlaceOf(position);
    if ((flag & DELAY_FLAGS) === 0) return null;
    if (entry[Entry.type] === EntryType.relocated) return this.#referencePlaceOf(position);
    if (this.#context.state.relocated.isMoved(position)) return null;
    const delay = batchDelay(entry, ENTRY_HEADER_BYTES);
    const logTimeMs = readU53(entry, Entry.logTimeMs);
    const { levels, wheel } = this.#context.state.timers;
    if (flag !== BatchFlag.delayLevel) {
      const dueMs = dueOf(flag, delay, logTimeMs);
      // A batch behind a `timerHold` has a timer for the next ms.
      const timerMs = Math.max(dueMs, logTimeMs + 1);
      if (wheel.isRelocated(timerMs, position)) return null;
      if (wheel.isPending(timerMs, position))
        return (await hasUnitAt(wheel.known(bucketOf(timerMs)), position))
          ? { level: 0, dueMs: timerMs, timerPosition: position }
          : null;
      // The first timer is over, but it may have been postponed: for the clocks, or by a hold.
      return flag === BatchFlag.deliverAt ? this.#referencePlaceOf(position) : this.#heldPlaceOf(entry);
    }
    // The delay levels may have been different when the message was stored.
    const likely = levels.clamp(delay);
    const others = Array.from({ length: levels.count }, (_, i) => i + 1).filter((level) => level !== likely);
    for (const level of [likely, ...others]) {
      if (!levels.isPending(level, position) || !(await hasUnitAt(levels.known(level), position))) continue;
      return { level, dueMs: logTimeMs + levels.waitMs(level), timerPosition: position };
    }
    return (await this.#waitingTimerAt(position)) ?? this.#heldPlaceOf(entry);
  }

  /**
   * Finds the timer of a batch that a hold has postponed. Nothing else postpones a batch that is not for a time of day.
   * The search is long, so it is made only for topics whose keys have moved.
   */
  async #heldPlaceOf(entry: Uint8Array): Promise<WaitingPlace | null> {
    const hasMovedKeys = this.#context.state.keyMoves.formerLayouts(readU32(entry, Entry.topicId)).length > 0;
    return hasMovedKeys ? this.#referencePlaceOf(readU53(entry, Entry.position)) : null;
  }

  /**
   * Searches the buckets for the timer with this position. That is needed when only the timer has the due time: for a
   * reference, and for a batch that was stored while the delay of its level was being changed.
   * @param bucket the first one to search, if the reference names it. Without it, the search covers 40 days, the
   * longest wait of such a timer. An overdue timer may have been postponed, so the search reaches at least the next
   * hour
   */
  async #timerAt(position: number, bucket?: number): Promise<WaitingPlace | null> {
    const { logTimeMs, timers } = this.#context.state;
    const { wheel } = timers;
    const last = bucket === undefined ? bucketOf(logTimeMs + MAX_DELAY_MS) : Math.max(bucket, bucketOf(logTimeMs) + 1);

    for (const each of wheel.buckets(bucket, last)) {
      const queue = wheel.known(each);
      const dueMs = queue === undefined ? null : await timeOf(queue, position);
      if (dueMs !== null && wheel.isPending(dueMs, position)) return { level: 0, dueMs, timerPosition: position };
    }
    return null;
  }

  /** Like #timerAt(), but null for a timer that retention has replaced by one at the log's end. */
  async #waitingTimerAt(position: number, bucket?: number): Promise<WaitingPlace | null> {
    const place = await this.#timerAt(position, bucket);
    return place !== null && this.#context.state.timers.isWaiting(place.dueMs, position) ? place : null;
  }

  /**
   * When the retry of a stream's message is due.
   * @param position of the reference that a send-back has written
   * @returns null if the retry does not wait any more
   */
  async retryDueMs(position: number): Promise<number | null> {
    const { levels } = this.#context.state.timers;
    for (let level = 1; level <= levels.count; level++) {
      const queue = levels.isPending(level, position) ? levels.known(level) : undefined;
      const sinceMs = queue === undefined ? null : await timeOf(queue, position);
      if (sinceMs !== null) return sinceMs + levels.waitMs(level);
    }
    return (await this.#timerAt(position))?.dueMs ?? null;
  }

  /**
   * A batch that was copied to the log's head, or postponed, waits as a reference. Only the reference's index unit has
   * the due time.
   */
  async #referencePlaceOf(position: number): Promise<WaitingPlace | null> {
    for (const { referencePosition, reference } of await this.#entries.referencesOf(position)) {
      if (reference.attempts > 0 || this.#context.state.relocated.isMoved(referencePosition)) continue;
      const place = await this.#waitingTimerAt(referencePosition, reference.bucket);
      if (place !== null) return place;
    }
    return null;
  }

  /**
   * Cancels a delayed message. `asked` recognises a repeated request, which gets the first answer, unless that
   * cancellation has missed its message.
   * @throws LedgerError MESSAGE_NOT_FOUND, ALREADY_DELIVERED, TOO_MANY, TOPIC_NOT_FOUND, BAD_REQUEST, and any error of
   * a command
   */
  async cancel({ id, topic: name }: RequestBody<'delayCancel'>, asked: Asked): Promise<void> {
    const before = this.#commands.answerOf(asked.key);
    if (before !== null && !this.#hasMissed(before.note, null)) return;
    const { high, low } = parseMessageId(id);
    const topic = this.#context.state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    const { relocated } = this.#context.state;
    for (let redo = before !== null; ; redo = true) {
      const { changes } = relocated;
      const found = await this.#entries.steadily(
        () => this.#waitingAt(high, low, topic),
        (one) => typeof one === 'object',
      );
      if (typeof found === 'string') throw refusalError(this.#context, found, { messageId: id });
      const error = await this.#cancelAt(found, topic, { ...asked, note: [found.stored, found.messageIndex], redo });
      // The message was relocated after the search, so the command missed it: searches again.
      if (relocated.changes !== changes && this.#hasMissed([found.stored, found.messageIndex], error)) continue;
      if (error === null) return;
      checkNotInParcel(this.#context.state, topic, { high, low });
      throw error === 'TOO_MANY' ? this.#tooMany(topic) : refusalError(this.#context, error, { messageId: id });
    }
  }

  /**
   * Puts a delayed message into its queue now.
   * @returns false if it waits no longer
   * @throws LedgerError TOO_MANY, BAD_REQUEST, BUSY, and any error of a command
   */
  async runEarly(id: string, topic: TopicState, asked: Asked): Promise<boolean> {
    const { high, low } = parseMessageId(id);
    const { state } = this.#context;
    const { relocated } = state;
    for (;;) {
      const { changes } = relocated;
      const found = await this.#entries.steadily(
        () => this.#waitingAt(high, low, topic),
        (one) => typeof one === 'object',
      );
      if (typeof found === 'string') return false;
      checkMayRunEarly(state, topic, new WaitingBatch(state.timers, found.reference, found.entry));

      const command = {
        type: 'delayRun',
        ...fieldsOf(found),
        topicId: topic.id,
        timerPosition: found.timerPosition,
      } as const;
      const error = await new Promise<ErrorCode | null>((done) =>
        this.#commands.propose(command, done, [found.reference], asked),
      );
      // As in cancel(), the message may have been relocated after the search.
      if (error === 'ALREADY_DELIVERED' && relocated.changes !== changes) continue;
      if (error !== null) checkNotInParcel(this.#context.state, topic, { high, low });
      if (error === null || error === 'ALREADY_DELIVERED' || error === 'MESSAGE_NOT_FOUND') return error === null;
      throw error === 'TOO_MANY' ? this.#tooMany(topic) : refusalError(this.#context, error, { messageId: id });
    }
  }

  #tooMany({ name }: TopicState): LedgerError {
    return new LedgerError('TOO_MANY', tooManyCancelled(this.#context.state, name));
  }

  #cancelAt(waiting: Waiting, topic: TopicState, asked: Asked): Promise<ErrorCode | null> {
    return new Promise((resolve) => {
      const { timerPosition } = waiting;
      const command: PlainCommand = { type: 'delayCancelIn', ...fieldsOf(waiting), topicId: topic.id, timerPosition };
      this.#commands.propose(command, resolve, [], asked);
    });
  }

  /**
   * Whether a cancellation missed its message because retention relocated the batch. A relocation takes earlier
   * cancellations along, and a later one is refused. But one from before feature level 10, whose answer may still be
   * remembered, was accepted and recorded at the old position, where nothing waits any more.
   */
  #hasMissed([stored = 0, messageIndex = 0]: readonly number[], error: ErrorCode | null): boolean {
    const { relocated, timers } = this.#context.state;
    if (error !== null) return error === 'ALREADY_DELIVERED';
    // Below level 10, a batch that waits as a reference keeps the position under which its cancellations are recorded.
    return (
      relocated.isMoved(stored) && relocated.placeOf(stored) === stored && timers.cancelled.has(stored, messageIndex)
    );
  }

  /**
   * Finds a delayed message by its id. The id index can name several entries, because relocations and moves copy a
   * batch.
   * @returns where the message waits, or why it cannot be cancelled
   */
  async #waitingAt(
    high: Uint8Array,
    low: number,
    topic: TopicState,
  ): Promise<Waiting | 'ALREADY_DELIVERED' | 'MESSAGE_NOT_FOUND'> {
    let found = false;
    for (const position of await this.#ids.findId(high, low)) {
      const entry = await this.#entries.at(position);
      if (entry === null || !equalBytes(batchIdHigh(entry, ENTRY_HEADER_BYTES), high)) continue;
      const count = batchCount(entry, ENTRY_HEADER_BYTES);
      const messageIndex = low - batchIdLow(entry, ENTRY_HEADER_BYTES);
      if (!(messageIndex >= 0 && messageIndex < count) || readU32(entry, Entry.topicId) !== topic.id) continue;
      const isDelayedHalf = halfDelayOf(entry.subarray(ENTRY_HEADER_BYTES)) !== null;
      if (isDelayedHalf && this.#context.state.transactions.halfMessages.isOpenAt(position))
        throw new LedgerError(
          'BAD_REQUEST',
          'the transaction of this message is open: roll it back, or cancel the message after its commit',
        );
      const place = await this.placeOf(entry);
      found ||= place !== null || !(await this.#isReplaced(entry, messageIndex));
      // This may be an unused copy, to which nothing refers.
      if (place === null) continue;
      // A job that has moved away and back waits in a later entry.
      if (this.hasRunEarly(entry, messageIndex)) continue;
      // At delivery, each other message of the batch will need a reference of its own, and all must fit into one entry.
      if (count > MAX_CANCELLABLE_MESSAGES)
        throw new LedgerError(
          'BAD_REQUEST',
          `the message was sent in a batch of ${count}; messages can be cancelled or run early in batches of at most ${MAX_CANCELLABLE_MESSAGES}`,
        );
      return {
        ...place,
        stored: readU53(entry, Entry.position),
        messageIndex,
        reference: referenceTo(entry, messageIndex),
        entry,
      };
    }
    checkNotInParcel(this.#context.state, topic, { high, low });
    return found ? 'ALREADY_DELIVERED' : 'MESSAGE_NOT_FOUND';
  }

  /**
   * For a batch without a timer: whether retention has copied a delayed message, or has left it out because it was
   * cancelled. Either way, this entry must not make it pass for delivered.
   */
  async #isReplaced(entry: Uint8Array, messageIndex: number): Promise<boolean> {
    const batch = entry.subarray(ENTRY_HEADER_BYTES);
    const isDelayed = (batchFlags(batch, 0) & DELAY_FLAGS) !== 0 || halfDelayOf(batch) !== null;
    if (!isDelayed) return false;

    const places = await this.#entries.placesOf(entry);
    return !places.some(
      ({ reference }) => reference === null || [WHOLE_BATCH, messageIndex].includes(reference.messageIndex),
    );
  }

  /**
   * Whether a message that was found earlier is neither delivered, cancelled nor relocated. It reads only the state.
   */
  stillWaits({ level, dueMs, timerPosition, stored, messageIndex }: DelayedMessage): boolean {
    const { relocated, timers } = this.#context.state;
    if (timers.cancelled.has(stored, messageIndex) || relocated.isMoved(timerPosition)) return false;
    return level === 0 ? timers.isWaiting(dueMs, timerPosition) : timers.levels.isPending(level, timerPosition);
  }

  /** Whether this message of a waiting batch was cancelled. */
  isCancelled(entry: Uint8Array, messageIndex: number): boolean {
    return this.#context.state.timers.cancelled.has(readU53(entry, Entry.position), messageIndex);
  }

  /**
   * Whether this message has left its waiting batch: it was run early, split off, or taken out for a parcel.
   * isCancelled() is true for it, too.
   */
  hasRunEarly(entry: Uint8Array, messageIndex: number): boolean {
    return this.#context.state.timers.cancelled.hasRunEarly(readU53(entry, Entry.position), messageIndex);
  }

  queueOf(entry: Uint8Array): QueueState | undefined {
    return this.#context.state.topics.queue(readU32(entry, Entry.topicId), readU16(entry, Entry.queueId));
  }

  async list({ maxBuckets }: RequestBody<'delayList'>): Promise<DelayListResponse> {
    const { state, replica } = this.#context;
    const { levels, wheel, cancelled } = state.timers;
    const rows: DelayListResponse['levels'][number][] = [];
    const unit = new UnitBatch(1);
    for (let level = 1; level <= levels.count; level++) {
      const queue = levels.known(level);
      const delayMs = levels.waitMs(level);
      const found = queue === undefined ? 0 : await queue.index.readUnits(levels.delivered(level), 1, unit);
      const nextDueMs = found === 0 ? -1 : (unit.logTimeMs[0] as number) + delayMs;
      rows.push({ level, delayMs, pending: levels.pending(level), nextDueMs });
    }
    const buckets = wheel.buckets().filter((bucket) => wheel.pendingIn(bucket) > 0);
    const { timers: nearTimers, nextDueMs } = this.#delivery.near;
    return {
      logTimeMs: replica.logTimeMs(),
      levels: rows,
      timers: wheel.pending + wheel.joinedRetries,
      nextDueMs,
      nearTimers,
      cancelledMessages: cancelled.messages,
      buckets: buckets.slice(0, maxBuckets).map((bucket) => ({
        fromMs: bucket * BUCKET_MS,
        toMs: (bucket + 1) * BUCKET_MS,
        timers: wheel.pendingIn(bucket),
      })),
      bucketCount: buckets.length,
    };
  }
}

export function tooManyCancelled({ timers }: BrokerStateMachine, topic: string): string {
  const cause = `topic ${topic} has used up its share of cancelled messages, which includes those that were replaced or run early`;
  const kept = `${timers.cancelled.messages} of at most ${StateLimits.maxCancelledMessagesSinceV10}`;
  return `${cause}. The broker group keeps ${kept}, each until it is due, or until retention has deleted it: try again later`;
}

function fieldsOf({ stored, messageIndex, level, dueMs }: Waiting): Omit<CommandOf<'delayCancel'>, 'type'> {
  return { position: stored, messageIndex, level, dueMs: level > 0 ? 0 : dueMs };
}

/** The reference that the timer would write for this message alone. */
function referenceTo(entry: Uint8Array, messageIndex: number): DeliveryReference {
  return {
    position: readU53(entry, Entry.position),
    sizeBytes: entry.length,
    messageIndex,
    count: 1,
    topicId: readU32(entry, Entry.topicId),
    queueId: readU16(entry, Entry.queueId),
    attempts: 0,
    originTopicId: 0,
    originQueueId: 0,
    originOffset: 0,
    tagBloom: tagBloom(entry, ENTRY_HEADER_BYTES),
  };
}

async function hasUnitAt(queue: QueueState | undefined, position: number): Promise<boolean> {
  return queue !== undefined && (await baseOffsetOf(queue, position)) !== null;
}

/**
 * @returns the time in the unit of that position: in a bucket the due time, in a level the time at which it was stored;
 * null if the queue has no such unit
 */
async function timeOf(queue: QueueState, position: number): Promise<number | null> {
  const unit = await unitAt(queue, position);
  return unit === null ? null : (unit.logTimeMs[0] as number);
}
