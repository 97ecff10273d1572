import { readU53 } from '../../../base/bytes.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { onTopic } from '../../../protocol/access/actions.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { MessageId } from '../../../protocol/message-id.ts';
import { formatMessageId, parseMessageId } from '../../../protocol/message-id.ts';
import { ownerOfTopic, topicNotFound } from '../../../protocol/names.ts';
import type { MessageGetResponse } from '../../../protocol/operations/messages.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import { Property } from '../../../protocol/properties.ts';
import type { PulledReference } from '../../../protocol/pulled-batch.ts';
import { GroupAccess } from '../../admin/access/group-access.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { hiddenIn } from '../../jobs/removal/hidden-messages.ts';
import { propertyOf } from '../../jobs/trace.ts';
import type { MessageIdIndex } from '../../ports.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { checkNotInParcel } from '../../rescaling/moves/remains.ts';
import { timeOfDayOf } from '../../sending/delay/clock-wait.ts';
import type { DelayService, WaitingPlace } from '../../sending/delay/service.ts';
import { partOfSeries, placesSeries } from '../../sending/references/state/reference-series.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { StoredEntries, StoredPlace } from './stored-entries.ts';
import { messageIndex } from './stored-entries.ts';

export interface FoundMessage {
  readonly response: MessageGetResponse;
  readonly batch: Uint8Array;
}

/**
 * Finds one message, by its id or by its queue and offset, for `ledgermq message get` and other `messageGet` requests.
 * The index has only hashes of ids, so each hit is verified in the stored batch.
 */
export class MessageGet {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  readonly #entries: StoredEntries;
  readonly #ids: MessageIdIndex;
  readonly #delays: DelayService;

  constructor(
    context: BrokerContext,
    reader: Reader,
    entries: StoredEntries,
    ids: MessageIdIndex,
    delays: DelayService,
  ) {
    this.#context = context;
    this.#reader = reader;
    this.#entries = entries;
    this.#ids = ids;
    this.#delays = delays;
  }

  /**
   * @throws LedgerError NO_PERMISSION, MESSAGE_NOT_FOUND, TOPIC_NOT_FOUND, QUEUE_NOT_FOUND, BAD_REQUEST, BUSY,
   * REPAIRING, INTERNAL
   */
  async get(request: RequestBody<'messageGet'>, session: Session): Promise<FoundMessage> {
    const isById = request.id !== '';
    // Otherwise the kind of a refusal would tell whether an id belongs to a topic that the user may not read.
    const namesTopic = !isById || request.group !== undefined;
    if (namesTopic) this.#context.access.check(session, 'messageGet', [onTopic(request.topic, 'Sub')]);
    const found = await (isById ? this.#byId(request, session) : this.#byOffset(request));

    // Checked after the search, too: the topic of an id is known only now, and a permission can be withdrawn meanwhile.
    const refusal = this.#refusal(session, found.response);
    if (refusal !== null) throw isById ? unreadable() : new LedgerError('NO_PERMISSION', refusal);
    return found;
  }

  /** @returns why the session may not read a message there; null if it may */
  #refusal(session: Session, { topic, reference }: Pick<MessageGetResponse, 'topic' | 'reference'>): string | null {
    const { access } = this.#context;
    const refusal = access.refusalOf(session, 'messageGet', [onTopic(topic, 'Sub')]);
    if (refusal !== null || ownerOfTopic(topic) === null || access.isUnrestricted(session)) return refusal;

    return new GroupAccess(this.#context, session, 'messageGet').letterRefusal(
      topic,
      reference?.originTopic || undefined,
    );
  }

  async #byOffset({ topic: name, queueId, offset }: RequestBody<'messageGet'>): Promise<FoundMessage> {
    const topic = this.#context.state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    const queue = topic.queues[queueId];
    if (queue === undefined) throw refusalError(this.#context, 'QUEUE_NOT_FOUND', { topic: name, queueId });
    if (!(offset >= queue.minOffset && offset < queue.nextOffset))
      throw refusalError(this.#context, 'MESSAGE_NOT_FOUND', { topic: name, queueId, offset });
    const units = new UnitBatch(1);
    const found = await queue.readStoredUnits(offset, 1, units);
    const baseOffset = units.baseOffset[0] as number;
    if (found === 0 || baseOffset > offset)
      throw refusalError(this.#context, 'MESSAGE_NOT_FOUND', { topic: name, queueId, offset });
    const { entry, reference } = await this.#reader.unit(units.position[0] as number, units.sizeBytes[0] as number);
    const skipped = reference !== null && placesSeries(reference) ? offset - baseOffset : 0;
    const pulled = this.#reader.pulledReference(reference === null ? null : partOfSeries(reference, skipped, 1));

    const hidden = hiddenIn(this.#context.state, queue);
    const isHidden =
      hidden?.hasUnit(baseOffset, units.position[0] as number, units.logTimeMs[0] as number) ||
      hidden?.has(offset, readU53(entry, Entry.position), pulled?.messageIndex ?? offset - baseOffset);
    if (isHidden)
      throw new LedgerError(
        'MESSAGE_NOT_FOUND',
        `the message at offset ${offset} of queue ${queueId} in ${name} was removed, or has left that queue`,
      );

    // The header of a copied entry has the log time of the copy, not of the original.
    const logTimeMs = offset < queue.logMinOffset ? (units.logTimeMs[0] as number) : readU53(entry, Entry.logTimeMs);
    const place = { baseOffset: baseOffset + skipped, logTimeMs };
    if (pulled === undefined) return describe(queue, entry, place, offset - baseOffset, pulled);

    // As in a pull, a retry or a dead letter comes without the other messages of its batch.
    const batch = this.#reader.only(entry, pulled.messageIndex);
    if (batch === null) return describe(queue, entry, place, pulled.messageIndex, pulled);
    return { ...describe(queue, entry, place, 0, { ...pulled, messageIndex: 0 }), batch };
  }

  async #byId(request: RequestBody<'messageGet'>, session: Session): Promise<FoundMessage> {
    const id = parseMessageId(request.id);
    const found = await this.#entries.steadily(
      () => this.#find(id, request, session),
      (one) => one !== null,
    );
    if (found === null) throw refusalError(this.#context, 'MESSAGE_NOT_FOUND', { messageId: formatMessageId(id) });
    return found;
  }

  /** One search by id. The message may be in a queue, be a discarded half message, or still wait for its due time. */
  async #find(id: MessageId, request: RequestBody<'messageGet'>, session: Session): Promise<FoundMessage | null> {
    for (const position of await this.#ids.findId(id.high, id.low)) {
      const entry = await this.#entries.at(position);
      const message = entry === null ? -1 : messageIndex(entry, id);
      if (entry === null || message < 0 || !this.#isWanted(entry, message, request)) continue;
      const places = await this.#entries.placesOf(entry);
      for (const place of places.length > 0 ? places : await this.#entries.discardedPlacesOf(entry)) {
        if (this.#entries.readableAt(entry, place, [message]).length > 0)
          return describe(place.queue, entry, place, message, this.#reader.pulledReference(place.reference));
      }
      const waiting = await this.#waiting(entry, message);
      if (waiting !== null) return waiting;
      const topic = this.#delays.queueOf(entry)?.topic;
      if (topic === undefined) continue;
      // The next check throws if the message is moving to another broker group or queue, and its error says where to.
      // Only a user who may read the topic must learn that.
      if (this.#refusal(session, { topic: topic.name }) !== null) throw unreadable();
      checkNotInParcel(this.#context.state, topic, id);
    }
    return null;
  }

  /**
   * A request with a group asks for a job of one job queue: the message must be in its topic, and not for another
   * group.
   */
  #isWanted(entry: Uint8Array, message: number, { topic, group }: RequestBody<'messageGet'>): boolean {
    if (group === undefined) return true;

    const onlyGroup = propertyOf(entry.subarray(ENTRY_HEADER_BYTES), message, Property.onlyGroup) ?? group;
    return onlyGroup === group && this.#delays.queueOf(entry)?.topic.name === topic;
  }

  /** Finds a delayed message that is in no queue yet. Cancelled messages are not found. */
  async #waiting(entry: Uint8Array, message: number): Promise<FoundMessage | null> {
    const place = await this.#delays.placeOf(entry);
    const queue = this.#delays.queueOf(entry);
    if (place === null || queue === undefined || this.#delays.isCancelled(entry, message)) return null;
    const found = describe(
      queue,
      entry,
      { baseOffset: 0, logTimeMs: readU53(entry, Entry.logTimeMs) },
      message,
      undefined,
    );
    return { ...found, response: { ...found.response, pendingUntilMs: pendingUntilMsOf(entry, place) } };
  }
}

/**
 * The refusal for an id. It does not name the topic, which the user must not learn. Nor does it name the id: the list
 * of the latest refusals would show the id under any topic that the request names.
 */
function unreadable(): LedgerError {
  const remedy = 'the line "access refused" in the broker\'s log names the topic';
  return new LedgerError('NO_PERMISSION', `this user has no permission Sub on the topic of this message; ${remedy}`);
}

/**
 * The due time of a delayed batch, as users see it. A batch for a time of day has that time itself. Its timer may be a
 * forced one, which only says when the clocks are checked again.
 */
export function pendingUntilMsOf(entry: Uint8Array, timer: WaitingPlace): number {
  return timeOfDayOf(entry.subarray(ENTRY_HEADER_BYTES)) || timer.dueMs;
}

/** The answer for the message with this `index` in the entry's batch. */
function describe(
  queue: QueueState,
  entry: Uint8Array,
  { baseOffset, logTimeMs }: Pick<StoredPlace, 'baseOffset' | 'logTimeMs'>,
  index: number,
  pulled: PulledReference | undefined,
): FoundMessage {
  return {
    response: {
      topic: queue.topic.name,
      queueId: queue.queueId,
      baseOffset,
      logTimeMs,
      position: readU53(entry, Entry.position) + ENTRY_HEADER_BYTES,
      messageIndex: index,
      ...(pulled === undefined ? {} : { reference: pulled }),
    },
    batch: entry.subarray(ENTRY_HEADER_BYTES),
  };
}
