/** Jobs and groups of jobs have the same frame: its size, a number and the checksum of its body, and then the body. */
import { crc32 } from 'node:zlib';

export const HEADER_BYTES = 12;

export const sizeOf = (frame: Buffer): number => frame.readUInt32LE(0);
export const numberOf = (frame: Buffer): number => frame.readUInt32LE(4);

/** Fills in the header, for which the caller has left room. */
export function seal(frame: Buffer, number: number): Buffer {
  frame.writeUInt32LE(frame.length, 0);
  frame.writeUInt32LE(number, 4);
  frame.writeUInt32LE(crc32(frame.subarray(HEADER_BYTES)), 8);
  return frame;
}

export function verify(frame: Buffer): void {
  if (crc32(frame.subarray(HEADER_BYTES)) !== frame.readUInt32LE(8)) throw new Error('a frame has a wrong checksum');
}

/** Verifies each whole frame, and passes it on. @returns the beginning of the next frame */
export function readFrames(bytes: Buffer, onFrame: (frame: Buffer) => void): Buffer {
  let rest = bytes;
  while (rest.length >= HEADER_BYTES && rest.length >= sizeOf(rest)) {
    const frame = rest.subarray(0, sizeOf(rest));
    verify(frame);
    onFrame(frame);
    rest = rest.subarray(frame.length);
  }
  return rest;
}
