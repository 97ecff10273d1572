import { FRAME_PREFIX_BYTES } from '../../src/protocol/frame.ts';

/**
 * Reads the first two values of a frame's header, its operation and its request id, without decoding the rest. The
 * header is a MessagePack array.
 * @returns −1 if the value has an unexpected form: decode the frame then
 */
export function peekOp(frame: Uint8Array): number {
  return uintAt(frame, FRAME_PREFIX_BYTES + 1);
}

/** See peekOp(). */
export function peekRequestId(frame: Uint8Array): number {
  const at = FRAME_PREFIX_BYTES + 1;
  const width = widthOf(frame[at] as number);
  return width === 0 ? -1 : uintAt(frame, at + width);
}

function uintAt(bytes: Uint8Array, at: number): number {
  const width = widthOf(bytes[at] as number);
  if (width === 0 || at + width > bytes.length) return -1;
  if (width === 1) return bytes[at] as number;
  let value = 0;
  for (let i = at + 1; i < at + width; i++) value = value * 256 + (bytes[i] as number);
  return value;
}

/** Size of an unsigned integer with its type byte; 0 for any other value. */
function widthOf(type: number): number {
  if (type < 0x80) return 1;
  return type === 0xcc ? 2 : type === 0xcd ? 3 : type === 0xce ? 5 : 0;
}
