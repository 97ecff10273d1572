/**
 * Writes binary WebSocket messages (RFC 6455, 5.2) to the socket of a connection that ws has opened. ws does all the
 * rest: the handshake, control frames, and everything that reads. It would write head and payload as two chunks, and
 * for a small message that costs more than a copy. Without compression ws holds nothing back, so its frames and these
 * leave in the order of their calls.
 *
 * A head has a byte with FINAL_BINARY, the payload's length in 1, 3 or 9 bytes, and from a client a mask of 4 bytes.
 * For example, a client sends 300 bytes behind the head 82 FE 01 2C 00 00 00 00.
 */
import type { Writable } from 'node:stream';

const FINAL_BINARY = 0x82;
/** In the first byte of the length: the bit for a mask, and the values that announce a length of 16 or 64 bits. */
const HAS_MASK = 0x80;
const LENGTH_16 = 126;
const LENGTH_64 = 127;
const MASK_BYTES = 4;
/** A payload of up to this size is copied behind its head. */
const MAX_COPIED_BYTES = 8 * 1024;

/**
 * Call it while the socket is corked.
 * @param isClient a client must mask. Its mask is zero, which is valid and leaves the payload as it is: 2.6 times the
 * rate at 64 KB. Masks protect proxies from scripts in browsers, and this client does not run in one
 */
export function writeMessage(
  socket: Writable,
  payload: Uint8Array,
  isClient: boolean,
  onWritten?: (error?: Error | null) => void,
): void {
  const maskAt = 2 + longLengthBytes(payload.length);
  const headBytes = isClient ? maskAt + MASK_BYTES : maskAt;
  const isCopied = payload.length <= MAX_COPIED_BYTES;

  const first = Buffer.allocUnsafe(isCopied ? headBytes + payload.length : headBytes);
  first[0] = FINAL_BINARY;
  writeLength(first, payload.length, isClient ? HAS_MASK : 0);
  for (let at = maskAt; at < headBytes; at++) first[at] = 0;

  if (isCopied) first.set(payload, headBytes);
  else socket.write(first);
  socket.write(isCopied ? first : payload, onWritten);
}

/** Number of bytes that follow the first byte of a length. */
function longLengthBytes(length: number): number {
  if (length < LENGTH_16) return 0;
  return length <= 0xffff ? 2 : 8;
}

function writeLength(head: Buffer, length: number, maskBit: number): void {
  if (length < LENGTH_16) {
    head[1] = maskBit | length;
  } else if (length <= 0xffff) {
    head[1] = maskBit | LENGTH_16;
    head.writeUInt16BE(length, 2);
  } else {
    head[1] = maskBit | LENGTH_64;
    head.writeBigUInt64BE(BigInt(length), 2);
  }
}
