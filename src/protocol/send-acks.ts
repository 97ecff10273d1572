import { readU32, readU53, writeU32, writeU53 } from '../base/bytes.ts';
import { LedgerError } from './errors.ts';
import { blankFrame } from './frame.ts';
import type { SendResult } from './operations/send.ts';
import { droppedOfOffset, MAX_SEND_PARTS, offsetOfDropped } from './operations/send.ts';
import { Op } from './operations.ts';
import { MAX_TEXT } from './schema.ts';

/**
 * The responses to all sends of one connection in one turn of the event loop, in one frame: header [SEND_ACKS, 0, 0,
 * count], raw region in a fixed binary format: requestId u32, parts u32, then for each part error u32, cause u32,
 * baseOffset u64 (all ones: unknown), logTimeMs u64. Encoding these as MessagePack would cost more than the rest of an
 * acknowledgement.
 *
 * The texts of errors are a list in a fifth element of the header. `cause` is a position in it, from 1; 0: none. A part
 * without an error has no text, so there `cause` is the bitmap of its dropped messages. A part with dropped messages
 * has no offset, so there `baseOffset` may be the position of a text: the ids of the messages that have their keys,
 * with a space between them.
 */
const ACK_BYTES = 8;
const PART_BYTES = 24;
/** Maximum number of different texts in a frame. Parts with further ones have only their error number. */
const MAX_CAUSES = 1_024;
const NO_CAUSES: readonly string[] = [];

/** Gathers acknowledgements; take() returns the frame and starts a new one. */
export class SendAckWriter {
  /**
   * For each send its request id and its number of parts, then error, cause, baseOffset and logTimeMs of each part. The
   * bytes are written when their size is known, straight into the frame.
   */
  #fields: number[] = [];
  #rawBytes = 0;
  #count = 0;
  /** The position of each text; null until there is one. */
  #causes: Map<string, number> | null = null;

  get empty(): boolean {
    return this.#count === 0;
  }

  /** One part. `baseOffset` −1 = unknown. */
  add(requestId: number, error: number, baseOffset: number, logTimeMs: number): void {
    this.#begin(requestId, 1);
    this.#fields.push(error, 0, baseOffset, logTimeMs);
  }

  /** @param results error, baseOffset, logTimeMs of each part, flat @param causes by part, the text of its error */
  addParts(requestId: number, results: ArrayLike<number>, causes?: readonly (string | undefined)[]): void {
    this.#begin(requestId, results.length / 3);
    for (let i = 0; i < results.length; i += 3) {
      const cause = this.#positionOf(causes?.[i / 3]);
      this.#fields.push(results[i] as number, cause, results[i + 1] as number, results[i + 2] as number);
    }
  }

  /** @returns the frame of everything added since the last call. The caller owns it */
  take(): Uint8Array {
    const header: unknown[] = [Op.sendAcks, 0, 0, this.#count];
    if (this.#causes !== null) header.push([...this.#causes.keys()].map((cause) => cause.slice(0, MAX_TEXT)));
    const frame = blankFrame(header, this.#rawBytes);
    writeAcks(frame, frame.length - this.#rawBytes, this.#fields);

    this.#fields = [];
    this.#rawBytes = 0;
    this.#count = 0;
    this.#causes = null;
    return frame;
  }

  #begin(requestId: number, parts: number): void {
    this.#fields.push(requestId, parts);
    this.#rawBytes += ACK_BYTES + parts * PART_BYTES;
    this.#count += 1;
  }

  #positionOf(cause: string | undefined): number {
    if (cause === undefined) return 0;
    this.#causes ??= new Map();
    if (!this.#causes.has(cause) && this.#causes.size < MAX_CAUSES) this.#causes.set(cause, this.#causes.size + 1);
    return this.#causes.get(cause) ?? 0;
  }
}

function writeAcks(frame: Uint8Array, rawAt: number, fields: readonly number[]): void {
  let read = 0;
  const next = (): number => fields[read++] as number;

  for (let at = rawAt; at < frame.length;) {
    const requestId = next();
    const parts = next();
    writeU32(frame, at, requestId);
    writeU32(frame, at + 4, parts);
    at += ACK_BYTES;
    for (let i = 0; i < parts; i++, at += PART_BYTES) writePart(frame, at, next(), next(), next(), next());
  }
}

function writePart(
  frame: Uint8Array,
  at: number,
  error: number,
  cause: number,
  baseOffset: number,
  logTimeMs: number,
): void {
  writeU32(frame, at, error);
  writeU32(frame, at + 4, error === 0 ? droppedOfOffset(baseOffset) : cause);
  if (baseOffset >= 0 || (error === 0 && cause > 0)) {
    writeU53(frame, at + 8, baseOffset >= 0 ? baseOffset : cause);
  } else {
    writeU32(frame, at + 8, 0xffff_ffff);
    writeU32(frame, at + 12, 0xffff_ffff);
  }
  writeU53(frame, at + 16, logTimeMs);
}

/**
 * Calls `visit` for each answered send.
 * @throws LedgerError BAD_REQUEST when `raw` is malformed; `visit` was called for the sends before the malformed one
 */
export function forEachSendAck(
  raw: Uint8Array,
  visit: (requestId: number, results: readonly SendResult[]) => void,
  causes: readonly string[] = NO_CAUSES,
): void {
  let at = 0;
  while (at < raw.length) {
    if (at + ACK_BYTES > raw.length) throw truncated();
    const requestId = readU32(raw, at);
    const parts = readU32(raw, at + 4);
    at += ACK_BYTES;
    if (parts > MAX_SEND_PARTS || at + parts * PART_BYTES > raw.length) throw truncated();
    const results = new Array<SendResult>(parts);
    for (let i = 0; i < parts; i++, at += PART_BYTES) results[i] = readResult(raw, at, causes);
    visit(requestId, results);
  }
}

function readResult(raw: Uint8Array, at: number, causes: readonly string[]): SendResult {
  const unknown = readU32(raw, at + 8) === 0xffff_ffff && readU32(raw, at + 12) === 0xffff_ffff;
  const baseOffset = unknown ? -1 : readU53(raw, at + 8);
  const logTimeMs = readU53(raw, at + 16);
  if (Number.isNaN(baseOffset) || Number.isNaN(logTimeMs))
    throw new LedgerError('BAD_REQUEST', 'the answer to a send has a number that is not below 2^53');
  const error = readU32(raw, at);
  const position = readU32(raw, at + 4);
  if (error === 0 && position === 0) return { error, baseOffset, logTimeMs };
  if (error === 0) {
    const holders = causes[baseOffset - 1]?.split(' ');
    return { error, baseOffset: offsetOfDropped(position), logTimeMs, ...(holders && { holders }) };
  }
  const cause = causes[position - 1];
  return cause === undefined ? { error, baseOffset, logTimeMs } : { error, baseOffset, logTimeMs, cause };
}

function truncated(): LedgerError {
  return new LedgerError('BAD_REQUEST', 'the answer to a send is truncated');
}
