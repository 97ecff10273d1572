import { Packr, RESET_BUFFER_MODE, REUSE_BUFFER_MODE } from 'msgpackr';
import { LedgerError } from './errors.ts';

/** Maximum nesting of a header; this protocol's deepest one has 5 levels. */
const MAX_DEPTH = 16;
/** A loop copies this many bytes faster than the view that set() needs can be made. */
const MAX_LOOPED_BYTES = 128;

// No records and no extensions: the header is plain MessagePack, which any language can read. 64-bit integers from
// other libraries become numbers.
const packr = new Packr({ useRecords: false, moreTypes: false, int64AsType: 'number', largeBigIntToFloat: true });

/**
 * Small values are decoded from a copy in here. msgpackr makes a DataView for each array that is new to it, which costs
 * more than decoding a short header. Nothing that is decoded refers to these bytes.
 */
const smallValue = Buffer.alloc(1_024);

/** The result is a view of the packer's buffer: copy it before the current turn of the event loop ends. */
export function pack(value: unknown): Uint8Array {
  return packr.pack(value);
}

/** The packer's whole buffer, with a value at [start, end). */
export interface PackedInPlace extends Uint8Array {
  readonly start: number;
  readonly end: number;
}

/** Like pack(), but it makes no view and uses up no memory: the next value that is packed overwrites this one. */
export function packInPlace(value: unknown): PackedInPlace {
  return packr.pack(value, REUSE_BUFFER_MODE | RESET_BUFFER_MODE) as Uint8Array as PackedInPlace;
}

export function copyPacked(packed: PackedInPlace, target: Uint8Array, at: number): void {
  copy(packed, packed.start, packed.end, target, at);
}

/**
 * Decodes bytes[from…to), which must be exactly one msgpack value.
 * @throws LedgerError BAD_REQUEST for anything else
 */
export function unpack(bytes: Uint8Array, from = 0, to = bytes.length): unknown {
  if (skip(bytes, from, to, 0) !== to) throw malformed('bytes behind the value');

  const sizeBytes = to - from;
  const isSmall = sizeBytes <= smallValue.length;
  if (isSmall) copy(bytes, from, to, smallValue, 0);
  try {
    return packr.unpack(isSmall ? smallValue : bytes.subarray(from, to), sizeBytes);
  } catch (error) {
    throw malformed(error instanceof Error ? error.message : 'not msgpack');
  }
}

function copy(source: Uint8Array, from: number, to: number, target: Uint8Array, at: number): void {
  if (to - from > MAX_LOOPED_BYTES) target.set(source.subarray(from, to), at);
  else for (let i = 0; i < to - from; i++) target[at + i] = source[from + i] as number;
}

function malformed(detail: string): LedgerError {
  return new LedgerError('BAD_REQUEST', `the frame header is malformed: ${detail}`);
}

/**
 * Checks one value before it is decoded. Five bytes can announce 2^32 elements, for which a decoder reserves memory,
 * and deep nesting can exhaust its stack. Extensions and binary values are not part of the protocol.
 * @param limit the value must end here or before
 * @returns the end of the value
 */
function skip(bytes: Uint8Array, at: number, limit: number, depth: number): number {
  if (at >= limit) throw malformed('truncated');
  const type = bytes[at] as number;
  if (type < 0x80 || type >= 0xe0) return at + 1;
  if (type < 0x90) return skipItems(bytes, at + 1, limit, (type & 0x0f) * 2, depth);
  if (type < 0xa0) return skipItems(bytes, at + 1, limit, type & 0x0f, depth);
  if (type < 0xc0) return within(limit, at + 1 + (type & 0x1f));
  switch (type) {
    case 0xc0:
    case 0xc2:
    case 0xc3:
      return at + 1;
    case 0xcc:
    case 0xd0:
      return within(limit, at + 2);
    case 0xcd:
    case 0xd1:
      return within(limit, at + 3);
    case 0xca:
    case 0xce:
    case 0xd2:
      return within(limit, at + 5);
    case 0xcb:
    case 0xcf:
    case 0xd3:
      return within(limit, at + 9);
    case 0xd9:
      return within(limit, at + 2 + size(bytes, at + 1, limit, 1));
    case 0xda:
      return within(limit, at + 3 + size(bytes, at + 1, limit, 2));
    case 0xdb:
      return within(limit, at + 5 + size(bytes, at + 1, limit, 4));
    case 0xdc:
      return skipItems(bytes, at + 3, limit, size(bytes, at + 1, limit, 2), depth);
    case 0xdd:
      return skipItems(bytes, at + 5, limit, size(bytes, at + 1, limit, 4), depth);
    case 0xde:
      return skipItems(bytes, at + 3, limit, size(bytes, at + 1, limit, 2) * 2, depth);
    case 0xdf:
      return skipItems(bytes, at + 5, limit, size(bytes, at + 1, limit, 4) * 2, depth);
    default:
      throw malformed(`type 0x${type.toString(16)}`);
  }
}

function skipItems(bytes: Uint8Array, at: number, limit: number, count: number, depth: number): number {
  if (depth >= MAX_DEPTH) throw malformed('nested too deep');
  // Each item takes at least one byte.
  if (count > limit - at) throw malformed('truncated');
  let end = at;
  for (let i = 0; i < count; i++) end = skip(bytes, end, limit, depth + 1);
  return end;
}

/** Reads a size; MessagePack is big-endian. */
function size(bytes: Uint8Array, at: number, limit: number, width: number): number {
  within(limit, at + width);
  let value = 0;
  for (let i = 0; i < width; i++) value = value * 256 + (bytes[at + i] as number);
  return value;
}

function within(limit: number, end: number): number {
  if (end > limit) throw malformed('truncated');
  return end;
}
