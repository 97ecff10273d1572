import { readU32, readU53 } from '../../../base/bytes.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { messagesWithKey } from '../../../protocol/batch-keys.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC, topicNotFound } from '../../../protocol/names.ts';
import type { QueriedBatch, QueryCursor } from '../../../protocol/operations/messages.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import { checkKey } from '../../../protocol/properties.ts';
import { keyHash } from '../../../protocol/record-batch-encoder.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { MessageIdIndex } from '../../ports.ts';
import { type Answer, type ReadyAnswer, withBytes } from '../../requests/answers.ts';
import type { Session } from '../../requests/session.ts';
import type { DelayService } from '../../sending/delay/service.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { topicsWithKey } from './key-topics.ts';
import { pendingUntilMsOf } from './message-get.ts';
import type { StoredEntries } from './stored-entries.ts';

const NEWEST: QueryCursor = { position: Number.MAX_SAFE_INTEGER, messageIndex: 0 };

/** The messages of one entry that lie together in a queue, or that wait for their due time. */
type Placed = Omit<QueriedBatch, 'position' | 'sizeBytes' | 'part'>;

interface Page {
  readonly found: QueriedBatch[];
  readonly batches: Uint8Array[];
  messages: number;
  sizeBytes: number;
  next: QueryCursor | null;
}

/**
 * Finds messages by topic, key and log time, newest first, for `ledgermq message query` and other `messageQuery`
 * requests. The index has only hashes of keys, so each hit is compared with the key in the stored message. A page is
 * limited in messages, bytes and entries read. A page that ends at a limit always has a cursor for the next one.
 */
export class MessageQuery {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  readonly #entries: StoredEntries;
  readonly #ids: MessageIdIndex;
  readonly #delays: DelayService;
  #running = 0;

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
   * Call it behind a read barrier. Rejects with TOPIC_NOT_FOUND, BAD_NAME (key), TOO_MANY, REPAIRING (damage), INTERNAL
   * (the index is damaged).
   */
  query(request: RequestBody<'messageQuery'>): Answer<'messageQuery'> {
    return this.#run(async (): Promise<ReadyAnswer<'messageQuery'>> => {
      const { found, batches, sizeBytes, next } = await this.#entries.steadily(
        () => this.#page(request),
        () => false,
      );
      return withBytes({ found, next }, joined(batches, sizeBytes));
    });
  }

  /**
   * The first step of a search without a topic. Call it behind a read barrier. Rejects with BAD_NAME (key), TOO_MANY,
   * INTERNAL.
   */
  topics(request: RequestBody<'keyTopics'>, session: Session): Answer<'keyTopics'> {
    return this.#run(() => topicsWithKey(this.#context, this.#ids, this.#context.access.pinned(session), request));
  }

  #run<T>(search: () => Promise<T>): Promise<T> {
    const { maxQueries } = this.#context.limits;
    if (this.#running >= maxQueries)
      throw new LedgerError('TOO_MANY', `${maxQueries} searches are running, the maximum; try again`);
    this.#running++;
    return search().finally(() => this.#running--);
  }

  async #page(request: RequestBody<'messageQuery'>): Promise<Page> {
    const { fromTimeMs, toTimeMs, key, before = NEWEST } = request;
    checkKey(key);
    const topic = this.#context.state.topics.named(request.topic);
    if (topic === undefined) throw topicNotFound(request.topic);
    const { maxQueryEntries, maxQueryMessages } = this.#context.limits;
    const max = Math.max(1, Math.min(request.max, maxQueryMessages));
    if (topic.name === DISCARDED_HALF_MESSAGES_TOPIC) return this.#discarded(topic, request, before.position, max);
    const beforePosition = Math.min(
      Number.MAX_SAFE_INTEGER,
      before.messageIndex > 0 ? before.position + 1 : before.position,
    );
    const hits = await this.#ids.findKey(topic.id, keyHash(key), {
      fromTimeMs,
      toTimeMs,
      beforePosition,
      max: maxQueryEntries,
    });
    const page: Page = { found: [], batches: [], messages: 0, sizeBytes: 0, next: null };
    for (const position of hits.positions) {
      const below = position === before.position ? before.messageIndex : Number.MAX_SAFE_INTEGER;
      await this.#take(page, topic, request, position, below, max);
      if (page.next !== null) return page;
    }
    page.next = hits.restBefore === null ? null : { position: hits.restBefore, messageIndex: 0 };
    return page;
  }

  /**
   * Searches the half messages that the broker rolled back because their transactions were still open after the last
   * check. The index has their keys under the original topics, so this reads the queue itself, from the newest message
   * on; there are few.
   * @param before an offset, which is the cursor in this topic
   */
  async #discarded(
    topic: TopicState,
    { key, fromTimeMs, toTimeMs }: RequestBody<'messageQuery'>,
    before: number,
    max: number,
  ): Promise<Page> {
    const { maxQueryEntries, maxPullBytes } = this.#context.limits;
    const queue = topic.queues[0] as QueueState;
    const page: Page = { found: [], batches: [], messages: 0, sizeBytes: 0, next: null };
    const units = new UnitBatch(1);
    let read = 0;
    for (let offset = Math.min(before, queue.nextOffset) - 1; offset >= queue.minOffset; offset--) {
      if (read++ === maxQueryEntries || page.messages === max || page.sizeBytes >= maxPullBytes) {
        page.next = { position: offset + 1, messageIndex: 0 };
        break;
      }
      if ((await queue.readUnits(offset, 1, units)) === 0) continue;
      const logTimeMs = units.logTimeMs[0] as number;
      if (logTimeMs < fromTimeMs) break;
      if (logTimeMs > toTimeMs) continue;
      const { entry, reference } = await this.#reader.unit(units.position[0] as number, units.sizeBytes[0] as number);
      const pulled = this.#reader.pulledReference(reference);
      const batch = entry.subarray(ENTRY_HEADER_BYTES);
      const messageIndex = pulled?.messageIndex ?? 0;
      if (!messagesWithKey(batch, key, Number.MAX_SAFE_INTEGER).includes(messageIndex)) continue;
      const found = {
        queueId: 0,
        baseOffset: offset,
        logTimeMs,
        position: offset,
        sizeBytes: batch.length,
        messageIndexes: [messageIndex],
      };
      page.found.push(pulled === undefined ? found : { ...found, reference: pulled });
      page.messages += 1;
      page.batches.push(batch);
      page.sizeBytes += batch.length;
    }
    return page;
  }

  /**
   * Adds the messages with the key from the entry at `position`. Sets `next` if the page is full before the entry or
   * within it.
   * @param below only messages with a lower index in the batch count: the previous page had the others
   */
  async #take(
    page: Page,
    topic: TopicState,
    { key, parts, delayed }: RequestBody<'messageQuery'>,
    position: number,
    below: number,
    max: number,
  ): Promise<void> {
    const from = { position, messageIndex: Math.min(below, 0xffff) };
    if (page.messages >= max) {
      page.next = from;
      return;
    }
    const entry = await this.#entries.at(position);
    if (entry === null || readU32(entry, Entry.topicId) !== topic.id) return;
    const batch = entry.subarray(ENTRY_HEADER_BYTES);
    const matches = messagesWithKey(batch, key, below);
    if (matches.length === 0) return;
    if (page.found.length > 0 && page.sizeBytes + batch.length > this.#context.limits.maxPullBytes) {
      page.next = from;
      return;
    }
    const shown = matches.slice(0, max - page.messages);
    const places = await this.#placesOf(entry, shown, delayed === true);
    const singles = parts === true ? this.#reader.singles(entry, shown) : null;
    if (singles === null) this.#add(page, places, position, batch, shown, null);
    for (const [i, single] of (singles ?? []).entries()) {
      const index = shown[i] as number;
      this.#add(page, places, position, single, [index], index);
    }
    if (shown.length < matches.length) page.next = { position, messageIndex: shown.at(-1) as number };
  }

  /** Leaves out messages that are nowhere: duplicates, removed and cancelled ones, and those of an open transaction. */
  async #placesOf(entry: Uint8Array, messages: readonly number[], findsDelayed: boolean): Promise<Placed[]> {
    // The timer is looked up first, so that a message that becomes due between the two reads is found by one of them.
    const timer = findsDelayed ? await this.#delays.placeOf(entry) : null;
    const waiting = timer === null ? [] : messages.filter((index) => !this.#delays.isCancelled(entry, index));
    const places = (await this.#entries.placesOf(entry)).map((place): Placed => {
      const { baseOffset, logTimeMs } = place;
      const pulled = this.#reader.pulledReference(place.reference);
      const messageIndexes = this.#entries.readableAt(entry, place, messages);
      return {
        queueId: place.queue.queueId,
        baseOffset,
        logTimeMs,
        messageIndexes,
        ...(pulled === undefined ? {} : { reference: pulled }),
      };
    });
    const queue = this.#delays.queueOf(entry);
    if (timer === null || queue === undefined) return places;
    const placed = new Set(places.flatMap(({ messageIndexes }) => messageIndexes));
    const messageIndexes = waiting.filter((index) => !placed.has(index));
    const logTimeMs = readU53(entry, Entry.logTimeMs);
    const pendingUntilMs = pendingUntilMsOf(entry, timer);
    return [...places, { queueId: queue.queueId, baseOffset: 0, logTimeMs, messageIndexes, pendingUntilMs }];
  }

  /** @param part index of the only message that `batch` contains; null if it is the whole stored batch */
  #add(
    page: Page,
    places: readonly Placed[],
    position: number,
    batch: Uint8Array,
    shown: readonly number[],
    part: number | null,
  ): void {
    const before = page.found.length;
    for (const place of places) {
      const messageIndexes = place.messageIndexes.filter((index) => shown.includes(index));
      if (messageIndexes.length === 0) continue;
      // The bytes are sent only once, with the first place.
      const sizeBytes = page.found.length === before ? batch.length : 0;
      page.found.push({ ...place, position, sizeBytes, messageIndexes, ...(part === null ? {} : { part }) });
      page.messages += messageIndexes.length;
    }
    if (page.found.length === before) return;
    page.batches.push(batch);
    page.sizeBytes += batch.length;
  }
}

function joined(batches: readonly Uint8Array[], sizeBytes: number): Uint8Array {
  const all = new Uint8Array(sizeBytes);
  let at = 0;
  for (const batch of batches) {
    all.set(batch, at);
    at += batch.length;
  }
  return all;
}
