import { readU53, writeU53 } from '../../base/bytes.ts';
import { PeerFrameError, PeerFrameType } from '../../protocol/peer-frame.ts';
import type { Message, ReplicaId } from '../../raft/types.ts';

/**
 * Raft messages as heads of peer frames: the term, the sender's wall clock, then the fields of the type in the order of
 * fieldsOf(). Each takes 64 bits, and booleans are 0 or 1. The link identifies sender and receiver. The groups of an
 * appendRequest are its payload.
 */
const TERM_AT = 0;
const WALL_AT = 8;
const FIELDS_AT = 16;
const FIELD_BYTES = 8;
/** Maximum size of the head of a Raft message. */
export const MAX_MESSAGE_HEAD_BYTES = 64;

/** Whether a frame of this type is a Raft message. */
export function isRaftMessage(type: PeerFrameType): boolean {
  return type >= PeerFrameType.preVoteRequest && type <= PeerFrameType.snapshotResponse;
}

/** @param wallMs the sender's wall clock, for the median that log time follows. @returns size of the head */
export function encodeMessage(message: Message, wallMs: number, into: Uint8Array, at: number): number {
  writeU53(into, at + TERM_AT, message.term);
  writeU53(into, at + WALL_AT, wallMs);

  let end = at + FIELDS_AT;
  for (const value of fieldsOf(message)) {
    writeU53(into, end, value);
    end += FIELD_BYTES;
  }
  return end - at;
}

function fieldsOf(message: Message): number[] {
  switch (message.type) {
    case 'appendRequest':
      return [message.prevIndex, message.prevTerm, message.firstIndex, message.lastIndex, message.commitIndex];
    case 'appendResponse':
      return [Number(message.success), message.lastIndex, message.hintTerm, message.rejectedIndex];
    case 'heartbeatRequest':
      return [message.commitIndex, message.readContext];
    case 'heartbeatResponse':
      return [message.readContext];
    case 'preVoteRequest':
      return [message.lastIndex, message.lastTerm];
    case 'voteRequest':
      return [message.lastIndex, message.lastTerm, Number(message.transfer)];
    case 'preVoteResponse':
    case 'voteResponse':
      return [Number(message.granted)];
    case 'timeoutNow':
      return [];
    case 'snapshotRequest':
      return [message.index, message.lastTerm];
    case 'snapshotResponse':
      return [message.index, Number(message.success)];
  }
}

/** The sender's wall clock, ms since 1970, of any Raft message's head that decodeMessage() accepted. */
export function messageWallMs(head: Uint8Array): number {
  return readU53(head, WALL_AT);
}

/**
 * @returns the message; an appendRequest's `groups` are empty: the caller reads them from the payload
 * @throws PeerFrameError badHead
 */
export function decodeMessage(frameType: PeerFrameType, head: Uint8Array, from: ReplicaId, to: ReplicaId): Message {
  const fields = new HeadReader(frameType, head);
  const term = fields.number();
  // Only validates the wall clock, which messageWallMs() reads.
  fields.number();

  const message = readMessage(frameType, from, to, term, fields);
  fields.end();
  return message;
}

/** The objects have their properties in the order in which the core creates them, so that V8 gives them one shape. */
function readMessage(type: PeerFrameType, from: ReplicaId, to: ReplicaId, term: number, fields: HeadReader): Message {
  switch (type) {
    case PeerFrameType.appendRequest:
      return {
        type: 'appendRequest',
        from,
        to,
        term,
        prevIndex: fields.number(),
        prevTerm: fields.number(),
        firstIndex: fields.number(),
        lastIndex: fields.number(),
        commitIndex: fields.number(),
        groups: [],
      };
    case PeerFrameType.appendResponse:
      return {
        type: 'appendResponse',
        from,
        to,
        term,
        success: fields.flag(),
        lastIndex: fields.number(),
        hintTerm: fields.number(),
        rejectedIndex: fields.number(),
      };
    case PeerFrameType.heartbeatRequest:
      return { type: 'heartbeatRequest', from, to, term, commitIndex: fields.number(), readContext: fields.number() };
    case PeerFrameType.heartbeatResponse:
      return { type: 'heartbeatResponse', from, to, term, readContext: fields.number() };
    case PeerFrameType.preVoteRequest:
      return { type: 'preVoteRequest', from, to, term, lastIndex: fields.number(), lastTerm: fields.number() };
    case PeerFrameType.preVoteResponse:
      return { type: 'preVoteResponse', from, to, term, granted: fields.flag() };
    case PeerFrameType.voteRequest:
      return {
        type: 'voteRequest',
        from,
        to,
        term,
        lastIndex: fields.number(),
        lastTerm: fields.number(),
        transfer: fields.flag(),
      };
    case PeerFrameType.voteResponse:
      return { type: 'voteResponse', from, to, term, granted: fields.flag() };
    case PeerFrameType.timeoutNow:
      return { type: 'timeoutNow', from, to, term };
    case PeerFrameType.snapshotRequest:
      return { type: 'snapshotRequest', from, to, term, index: fields.number(), lastTerm: fields.number() };
    case PeerFrameType.snapshotResponse:
      return { type: 'snapshotResponse', from, to, term, index: fields.number(), success: fields.flag() };
    default:
      throw new PeerFrameError('badType', `type ${type} is no Raft message`);
  }
}

/** Reads the fields of a head in their order. All methods throw PeerFrameError badHead. */
class HeadReader {
  readonly #type: PeerFrameType;
  readonly #head: Uint8Array;
  #at = 0;

  constructor(type: PeerFrameType, head: Uint8Array) {
    this.#type = type;
    this.#head = head;
  }

  number(): number {
    if (this.#at + FIELD_BYTES > this.#head.length) throw this.#refusal(`only ${this.#head.length} bytes`);

    const value = readU53(this.#head, this.#at);
    if (Number.isNaN(value)) throw this.#refusal('a field is not below 2^53');
    this.#at += FIELD_BYTES;
    return value;
  }

  flag(): boolean {
    const value = this.number();
    if (value > 1) throw this.#refusal(`a boolean is ${value}`);
    return value === 1;
  }

  /** Checks that no bytes are left. */
  end(): void {
    if (this.#at < this.#head.length) throw this.#refusal(`${this.#head.length} bytes instead of ${this.#at}`);
  }

  #refusal(reason: string): PeerFrameError {
    return new PeerFrameError('badHead', `frame of type ${this.#type}: ${reason}`);
  }
}

/** Head of a snapshotSlice; the payload is the part of the snapshot that begins at `offset`. */
export interface SnapshotSlice {
  /** Term of the leader that sends it. Slices of an older term are dropped. */
  readonly term: number;
  /** Last index that the snapshot covers, and its term. */
  readonly index: number;
  readonly lastTerm: number;
  /** CommitLog position behind that entry's group. */
  readonly position: number;
  readonly offset: number;
  readonly totalBytes: number;
  /** CRC-32 of the payload. */
  readonly checksum: number;
}
const SLICE_FIELDS = ['term', 'index', 'lastTerm', 'position', 'offset', 'totalBytes', 'checksum'] as const;
export const SNAPSHOT_SLICE_HEAD_BYTES = SLICE_FIELDS.length * FIELD_BYTES;

/** @returns size of the head */
export function encodeSnapshotSlice(slice: SnapshotSlice, into: Uint8Array, at: number): number {
  let end = at;
  for (const name of SLICE_FIELDS) {
    writeU53(into, end, slice[name]);
    end += FIELD_BYTES;
  }
  return end - at;
}

/** @throws PeerFrameError badHead */
export function decodeSnapshotSlice(head: Uint8Array): SnapshotSlice {
  const fields = new HeadReader(PeerFrameType.snapshotSlice, head);
  const slice = {
    term: fields.number(),
    index: fields.number(),
    lastTerm: fields.number(),
    position: fields.number(),
    offset: fields.number(),
    totalBytes: fields.number(),
    checksum: fields.number(),
  };
  fields.end();
  return slice;
}
