import { readU32, writeU32 } from '../base/bytes.ts';
import { shortLivedBytes } from '../base/slab.ts';
import { ERRORS, type ErrorCode, LedgerError } from './errors.ts';
import { copyPacked, type PackedInPlace, packInPlace, unpack } from './msgpack.ts';
import type { BodyCodec, Operation } from './operations/operation.ts';
import {
  isSend,
  Op,
  operationOf,
  PUSHES,
  type Pushes,
  type PushKindNumber,
  type RequestOp,
  type Requests,
  type Responses,
  type SendOp,
} from './operations.ts';
import { encodeCounts, encodeReferences, withReferences } from './pull-references.ts';
import { decodeKey, encodeKey, type RequestKey } from './request-key.ts';
import { int, list, MAX_TEXT, text, u16, u32 } from './schema.ts';

/** Size of the field at the start of a frame that holds the header's size. */
export const FRAME_PREFIX_BYTES = 4;
/**
 * Limit for the header of a request. Headers from a broker grow with its state, so only the client's maxFrameBytes
 * limits them.
 */
const MAX_REQUEST_HEADER_BYTES = 4 * 1024 * 1024;

/** A decoded request. `switch (request.op)` narrows `body`. */
export type Request = {
  readonly [O in RequestOp]: {
    readonly op: O;
    /** 32 bits, chosen by the client, unique among its unanswered requests. */
    readonly requestId: number;
    /**
     * Time that the client still waits, ms from arrival; 0 = not given. The broker does not use it: the client ends its
     * wait itself.
     */
    readonly deadlineMs: number;
    readonly body: Requests[O];
    /** Owned by the receiver, which may retain views of it. Empty except for sends. */
    readonly raw: Uint8Array;
    /**
     * Present for operations whose answers are remembered (request-key.ts). Missing: the client is of an earlier
     * release.
     */
    readonly key?: RequestKey | undefined;
  };
}[RequestOp];

/** A decoded frame from the broker, as a client receives it. */
export type BrokerFrame =
  /** `body` is that of the operation that `opOf` returned for this request. */
  | {
      readonly kind: 'response';
      readonly requestId: number;
      readonly body: Responses[RequestOp];
      readonly raw: Uint8Array;
    }
  | { readonly kind: 'error'; readonly requestId: number; readonly error: number; readonly detail: string }
  | { readonly kind: 'push'; readonly push: PushBody }
  /** Answers to sends; read with forEachSendAck(). */
  | { readonly kind: 'sendAcks'; readonly raw: Uint8Array; readonly causes?: readonly string[] }
  /** A late response to an abandoned request, or a push that this version does not know. */
  | { readonly kind: 'ignored' };

export type PushBody = {
  readonly [K in PushKindNumber]: { readonly kind: K; readonly body: Pushes[K] };
}[PushKindNumber];

const NO_BYTES = new Uint8Array(0);

type Answered = Exclude<RequestOp, SendOp>;

/** Free bytes to reserve before the batches of a send, so that its header fits there and nothing is copied. */
export function sendHeadroomBytes(parts: number, topicBytes: number): number {
  return 32 + parts * (22 + topicBytes);
}
/** Free bytes to reserve before the batches of a pull's response. */
export function pullHeadroomBytes(batches: number): number {
  return 64 + batches * 32;
}
/**
 * The same for the batches of one queue in a pop's response, unless they have references. Its header names each field.
 */
export function popHeadroomBytes(batches: number): number {
  return 224 + batches * 80;
}

/**
 * @param raw `headroomBytes` free bytes, then the raw region. If the header fits into the free bytes, the frame is a
 *   view of `raw`: nothing is copied, and `raw` must not be used again. Otherwise header and region are copied once
 *   into a new frame
 */
export function encodeFrame(header: readonly unknown[], raw: Uint8Array = NO_BYTES, headroomBytes = 0): Uint8Array {
  const packed = packInPlace(header);
  const rawAt = rawAtBehind(packed);
  if (rawAt <= headroomBytes) return withHeader(raw.subarray(headroomBytes - rawAt), packed);

  const frame = shortLivedBytes(rawAt + raw.length - headroomBytes);
  if (raw.length > headroomBytes) frame.set(headroomBytes === 0 ? raw : raw.subarray(headroomBytes), rawAt);
  return withHeader(frame, packed);
}

/** Returns a frame whose last `rawBytes` bytes are zero, for a caller that writes the raw region itself. */
export function blankFrame(header: readonly unknown[], rawBytes: number): Uint8Array {
  const packed = packInPlace(header);
  return withHeader(shortLivedBytes(rawAtBehind(packed) + rawBytes), packed);
}

const rawAtBehind = (header: PackedInPlace): number => FRAME_PREFIX_BYTES + header.end - header.start;

function withHeader(frame: Uint8Array, header: PackedInPlace): Uint8Array {
  writeU32(frame, 0, header.end - header.start);
  copyPacked(header, frame, FRAME_PREFIX_BYTES);
  return frame;
}

const requestCodec = <O extends RequestOp>(op: O): BodyCodec<Requests[O]> =>
  (operationOf(op) as Operation<O, Requests[O], unknown>).request;

/**
 * For `raw` and `headroomBytes`, see encodeFrame().
 * @param deadlineMs time that the caller still waits; 0 = not given
 */
export function encodeRequest<O extends RequestOp>(
  op: O,
  requestId: number,
  deadlineMs: number,
  body: Requests[O],
  raw?: Uint8Array,
  headroomBytes?: number,
  key: RequestKey | null = null,
): Uint8Array {
  // The wire format has no fractions. A deadline that has nearly passed must not round down to 0, which means "not
  // given".
  const deadline = deadlineMs === 0 ? 0 : Math.max(1, Math.ceil(deadlineMs));
  const header = [op, requestId, deadline, requestCodec(op).encode(body)];
  if (op === Op.pull) pushPullOptions(header, body as Requests[typeof Op.pull]);
  else if (key !== null) header.push(encodeKey(key));
  return encodeFrame(header, raw, headroomBytes);
}

/**
 * Checks a request by decoding it as the broker will. The broker would reject a missing or malformed field only after
 * the round trip.
 * @throws LedgerError BAD_REQUEST naming the field
 */
export function checkRequest<O extends RequestOp>(op: O, body: Requests[O]): void {
  const codec = requestCodec(op);
  codec.decode(codec.encode(body));
}

/** @returns null unless a broker would close the connection because of the size of this request's header */
export function largeHeaderError(frame: Uint8Array): LedgerError | null {
  const headerBytes = readU32(frame, 0);
  if (headerBytes <= MAX_REQUEST_HEADER_BYTES) return null;

  const cause = `the arguments of a request have ${headerBytes} bytes, and the limit is ${MAX_REQUEST_HEADER_BYTES}`;
  return new LedgerError('BAD_REQUEST', `${cause}: name fewer topics, queues or messages in one call`);
}

/** Bits of a pull's fifth element. */
const PullFlag = { suggested: 1, series: 2 } as const;

/**
 * A flat body has no space for optional fields, so they are the header's fifth and sixth element. Releases that do not
 * know these ignore them.
 */
function pushPullOptions(header: unknown[], { suggested, series, filter }: Requests[typeof Op.pull]): void {
  const flags = (suggested === true ? PullFlag.suggested : 0) | (series === true ? PullFlag.series : 0);
  if (filter !== undefined) header.push(flags, filter);
  else if (flags !== 0) header.push(flags);
}

/** Header of a response, without the optional elements of a pull's. */
export function responseHeader<O extends Answered>(op: O, requestId: number, body: Responses[O]): unknown[] {
  return [
    Op.response,
    requestId,
    0,
    (operationOf(op) as Operation<O, Requests[O], Responses[O]>).response.encode(body),
  ];
}

export function encodeResponse<O extends Answered>(
  op: O,
  requestId: number,
  body: Responses[O],
  raw?: Uint8Array,
  headroomBytes?: number,
): Uint8Array {
  const header = responseHeader(op, requestId, body);
  if (op === Op.pull) {
    const { suggest = 0, batches } = body as Responses[typeof Op.pull];
    const references = encodeReferences(batches);
    if (suggest !== 0 || references !== null) header.push(suggest);
    if (references !== null) header.push(references);
    const counts = references === null ? null : encodeCounts(batches);
    if (counts !== null) header.push(counts);
  }
  return encodeFrame(header, raw, headroomBytes);
}

export function encodeRefusal(requestId: number, code: ErrorCode, detail: string = ERRORS[code].text): Uint8Array {
  return encodeFrame([Op.response, requestId, ERRORS[code].number, detail.slice(0, MAX_TEXT)]);
}

export function pushHeader<K extends PushKindNumber>(kind: K, body: Pushes[K]): unknown[] {
  return [Op.push, 0, kind, PUSHES[kind].encode(body)];
}

export function encodePush<K extends PushKindNumber>(kind: K, body: Pushes[K]): Uint8Array {
  return encodeFrame(pushHeader(kind, body));
}

interface Parts {
  readonly header: readonly unknown[];
  readonly raw: Uint8Array;
}

/** @throws LedgerError BAD_REQUEST. `raw` is a view of `frame`. */
function split(frame: Uint8Array, maxHeaderBytes = frame.length): Parts {
  if (frame.length < FRAME_PREFIX_BYTES) throw new LedgerError('BAD_REQUEST', 'the frame is shorter than its prefix');
  const headerBytes = readU32(frame, 0);
  const rawAt = FRAME_PREFIX_BYTES + headerBytes;
  if (headerBytes > maxHeaderBytes || rawAt > frame.length)
    throw new LedgerError('BAD_REQUEST', 'the frame header is larger than the frame or the limit');
  const header = unpack(frame, FRAME_PREFIX_BYTES, rawAt);
  // Further elements come from a newer version and are ignored.
  if (!Array.isArray(header) || header.length < 4)
    throw new LedgerError('BAD_REQUEST', 'the frame header is not an array of 4 values');
  return { header, raw: rawAt === frame.length ? NO_BYTES : frame.subarray(rawAt) };
}

const opNumber = int(0, 0xffff);
const causeList = list(text);

/** A rejected request whose id was readable, so that the error can be sent as its response. */
export interface BadRequest {
  readonly requestId: number;
  readonly error: LedgerError;
}

/**
 * @returns the request, or the error to respond with if only this request is wrong; the connection stays open then
 * @throws LedgerError BAD_REQUEST when the frame itself is malformed: the connection must be closed
 */
export function decodeRequest(frame: Uint8Array): Request | BadRequest {
  const { header, raw } = split(frame, MAX_REQUEST_HEADER_BYTES);
  const op = opNumber(header[0], 'op');
  const requestId = u32(header[1], 'requestId');
  const deadlineMs = u32(header[2], 'deadlineMs');
  const operation = operationOf(op);
  if (operation === undefined)
    return { requestId, error: new LedgerError('UNKNOWN_OPERATION', `operation ${op} is not known to this release`) };
  try {
    let body = operation.request.decode(header[3]);
    if (op === Op.pull && header.length > 4) body = withPullOptions(body as Requests[typeof Op.pull], header);
    if (isSend(op)) checkSendSizes(body as Requests[typeof Op.send], raw.length);
    const key = header.length > 4 && operation.isRemembered ? decodeKey(header[4]) : undefined;

    // Only sends and parcels carry batches; a parked pull must not keep a large frame alive.
    const hasBatches = isSend(op) || op === Op.moveJobsIn;
    return { op, requestId, deadlineMs, body, raw: hasBatches ? raw : NO_BYTES, key } as Request;
  } catch (error) {
    // Only this request is wrong, and the next frame's start is known: the other requests on the connection must not
    // fail.
    if (!(error instanceof LedgerError)) throw error;
    return { requestId, error };
  }
}

function withPullOptions(body: Requests[typeof Op.pull], header: readonly unknown[]): Requests[typeof Op.pull] {
  const flags = typeof header[4] === 'number' ? header[4] : 0;
  const suggested = (flags & PullFlag.suggested) !== 0 ? { suggested: true } : {};
  const series = (flags & PullFlag.series) !== 0 ? { series: true } : {};
  const filter = header[5] === undefined ? {} : { filter: text(header[5], 'filter') };
  return { ...body, ...suggested, ...series, ...filter };
}

/** The parts must cover the raw region exactly, because batches are read at these offsets. */
function checkSendSizes(body: Requests[typeof Op.send], rawBytes: number): void {
  let sum = 0;
  for (const part of body.parts) sum += part.sizeBytes;
  if (sum !== rawBytes)
    throw new LedgerError('BAD_REQUEST', 'the sizes of the parts do not add up to the data of the frame');
}

/**
 * Decodes a frame at the client.
 * @param opOf returns the operation of an unanswered request, undefined when no request has this id
 * @throws LedgerError BAD_REQUEST when the frame is malformed
 */
export function decodeBrokerFrame(frame: Uint8Array, opOf: (requestId: number) => RequestOp | undefined): BrokerFrame {
  const { header, raw } = split(frame);
  const kind = opNumber(header[0], 'op');
  const requestId = u32(header[1], 'requestId');
  const third = u16(header[2], 'error');
  switch (kind) {
    case Op.sendAcks:
      return header.length === 4
        ? { kind: 'sendAcks', raw }
        : { kind: 'sendAcks', raw, causes: causeList(header[4], 'causes') };
    case Op.push: {
      const codec = (PUSHES as Readonly<Record<number, BodyCodec<unknown>>>)[third];
      if (codec === undefined) return { kind: 'ignored' };
      return { kind: 'push', push: { kind: third, body: codec.decode(header[3]) } as PushBody };
    }
    case Op.response:
      break;
    default:
      return { kind: 'ignored' };
  }
  const op = opOf(requestId);
  if (op === undefined) return { kind: 'ignored' };
  if (third !== 0) return { kind: 'error', requestId, error: third, detail: text(header[3], 'detail') };
  let body = (operationOf(op) as Operation<RequestOp, unknown, Responses[RequestOp]>).response.decode(header[3]);
  if (op === Op.pull) body = withPullElements(body as Responses[typeof Op.pull], header, raw.length);
  return { kind: 'response', requestId, body, raw };
}

/** Adds the optional elements of a pull's response, for which its flat body has no space. */
function withPullElements(
  body: Responses[typeof Op.pull],
  header: readonly unknown[],
  rawBytes: number,
): Responses[typeof Op.pull] {
  checkPullSizes(body, rawBytes);
  if (header[4] === undefined) return body;
  const suggest = u16(header[4], 'suggest');
  const batches = header[5] === undefined ? body.batches : withReferences(body.batches, header[5], header[6]);
  return { ...body, batches, ...(suggest === 0 ? {} : { suggest }) };
}

function checkPullSizes(body: Responses[typeof Op.pull], rawBytes: number): void {
  let sum = 0;
  for (const batch of body.batches) sum += batch.sizeBytes;
  if (sum !== rawBytes)
    throw new LedgerError('BAD_REQUEST', 'the sizes of the batches do not add up to the data of the frame');
}
