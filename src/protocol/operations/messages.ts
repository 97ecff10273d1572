import { messageOffset, messageOffsetOrNone } from '../offset-fields.ts';
import type { PulledBatch, PulledReference } from '../pulled-batch.ts';
import { bool, list, map, nullable, optional, type Schema, textUpTo, u16, u32, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

const pulledReference: Schema<PulledReference> = map({
  messageIndex: u32,
  attempts: u16,
  originTopic: name,
  originQueueId: u16,
  originOffset: messageOffsetOrNone,
});

export const namedBatches: Schema<readonly PulledBatch[]> = list(
  map({
    baseOffset: messageOffset,
    logTimeMs: u53,
    position: u53,
    sizeBytes: u32,
    reference: optional(pulledReference),
  }),
);

const messageGetResponse = map({
  topic: name,
  queueId: u16,
  baseOffset: messageOffset,
  logTimeMs: u53,
  position: u53,
  /** Index of the message in the batch. */
  messageIndex: u16,
  /** Present when `baseOffset` is the offset of this single message, which was stored earlier. */
  reference: optional(pulledReference),
  /** The message is delayed until this log time, ms, and is in no queue yet; `baseOffset` has no meaning. */
  pendingUntilMs: optional(u53),
});
export type MessageGetResponse = Value<typeof messageGetResponse>;

/**
 * Gets a message by its id of 32 hex digits, or by queue and offset if the id is empty. Raw region of the response: the
 * batch; by offset and with a `reference`, only that part of it.
 */
export const messageGet = operation(37, {
  needs: 'handler',
  answeredBy: 'currentLeader',
  request: map({
    id: name,
    topic: name,
    queueId: u16,
    offset: messageOffset,
    /** With an id: only a message in `topic` that this consumer group gets. Replays of dead letters share their ids. */
    group: optional(name),
  }),
  response: messageGetResponse,
});

/**
 * Where a search continues: entries before `position`, and in the entry at `position` the messages before
 * `messageIndex`.
 */
const queryCursor = map({ position: u53, messageIndex: u16 });
export type QueryCursor = Value<typeof queryCursor>;

const queriedBatch = map({
  queueId: u16,
  baseOffset: messageOffset,
  logTimeMs: u53,
  /** Position of the batch's entry, as used in cursors. */
  position: u53,
  /** 0: this is another place of the previous batch in the response, whose bytes are not repeated. */
  sizeBytes: u32,
  /** Indexes of the found messages in the batch, highest first. */
  messageIndexes: list(u16),
  /** Present when the bytes contain only this message of the batch; `messageIndexes` has no other one. */
  part: optional(u16),
  /** Present when a single message was placed in the queue: it has the offset `baseOffset`. */
  reference: optional(pulledReference),
  /** The messages are delayed until this log time, ms, and are in no queue yet; `baseOffset` has no meaning. */
  pendingUntilMs: optional(u53),
});
export type QueriedBatch = Value<typeof queriedBatch>;

/**
 * Finds messages of a topic by a key, newest first. Raw region of the response: the batches, back to back, each once.
 */
export const messageQuery = operation(90, {
  needs: { topic: 'Sub' },
  answeredBy: 'currentLeader',
  request: map({
    topic: name,
    key: textUpTo(0xffff),
    /** Log times in ms, both included. */
    fromTimeMs: u53,
    toTimeMs: u53,
    /** Maximum number of messages. The broker's own limit applies as well. */
    max: u16,
    /** `next` of an earlier response. Missing: start with the newest message. */
    before: optional(queryCursor),
    /** The client supports QueriedBatch.part. */
    parts: optional(bool),
    /** Also finds delayed messages that still wait. */
    delayed: optional(bool),
  }),
  response: map({
    found: list(queriedBatch),
    /** Where to continue an incomplete search; null: the search is complete. */
    next: nullable(queryCursor),
  }),
});

/** A key is searched in at most this many topics of a broker group. */
export const MAX_KEY_TOPICS = 64;

const keyTopicsRequest = map({
  key: textUpTo(0xffff),
  /** Looks among the deduplication keys, taken or free again, instead of among `keys`. The times do not apply. */
  isDedupKey: bool,
  /** Log times in ms, both included. */
  fromTimeMs: u53,
  toTimeMs: u53,
  /** 0, then `next` of each response. */
  from: u53,
});
export type KeyTopicsRequest = Value<typeof keyTopicsRequest>;

/** The topics that may have messages with a key, among those on which the user has Sub. */
export const keyTopics = operation(205, {
  needs: 'login',
  answeredBy: 'currentLeader',
  request: keyTopicsRequest,
  response: map({
    topics: list(name, MAX_KEY_TOPICS),
    /** Missing: all topics were searched. */
    next: optional(u53),
  }),
});
