import { readU16, readU32, writeU16, writeU32 } from '../../../../base/bytes.ts';
import { crc32 } from '../../../../base/crc.ts';

/**
 * Why a message became a dead letter: the error of its last attempt, and the client that reported it. It is stored
 * behind the references of the entry that makes the dead letter (delivery.ts), and lists of dead letters show it.
 */
export interface Reason {
  readonly member: string;
  readonly reason: string;
  /** From feature level 15 on. */
  readonly stack?: string | undefined;
}

/** Separates the reason from the stack. UTF-8 never has this byte. */
const BEFORE_STACK = 0xff;

/** "LMQW". */
export const REASON_MAGIC = 0x57514d4c;
/** The checksum covers all that follows it. Member and reason are UTF-8. */
const Layout = { magic: 0, checksum: 4, memberBytes: 8, texts: 10 } as const;

/**
 * Retention copies up to 1,024 dead letters with one entry, which must hold all their reasons. Member and reason always
 * fit into this size, and the stack gets the rest.
 */
const MAX_STORED_BYTES = 4_096;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const GAP = encoder.encode(' … ');

export function encodeReason({ member, reason, stack }: Reason): Uint8Array {
  const name = encoder.encode(member);
  const error = encoder.encode(reason);
  const roomBytes = MAX_STORED_BYTES - Layout.texts - name.length - error.length;
  const text = stack === undefined ? error : Buffer.concat([error, encodeStack(stack, roomBytes)]);

  const bytes = new Uint8Array(Layout.texts + name.length + text.length);
  writeU32(bytes, Layout.magic, REASON_MAGIC);
  writeU16(bytes, Layout.memberBytes, name.length);
  bytes.set(name, Layout.texts);
  bytes.set(text, Layout.texts + name.length);
  writeU32(bytes, Layout.checksum, crc32(bytes.subarray(Layout.memberBytes)));
  return bytes;
}

/** A stack that exceeds the room loses its middle, because the place of the error is at its start or at its end. */
function encodeStack(stack: string, roomBytes: number): Uint8Array {
  const mark = Uint8Array.of(BEFORE_STACK);
  const whole = encoder.encode(stack);
  if (mark.length + whole.length <= roomBytes) return Buffer.concat([mark, whole]);

  const halfBytes = Math.floor((roomBytes - mark.length - GAP.length) / 2);
  let headEnd = halfBytes;
  let tailStart = whole.length - halfBytes;
  while (isInsideCharacter(whole, headEnd)) headEnd--;
  while (isInsideCharacter(whole, tailStart)) tailStart++;
  return Buffer.concat([mark, whole.subarray(0, headEnd), GAP, whole.subarray(tailStart)]);
}

const isInsideCharacter = (utf8: Uint8Array, at: number): boolean => ((utf8[at] ?? 0) & 0xc0) === 0x80;

/** @returns null if the bytes are not exactly one intact reason */
export function decodeReason(bytes: Uint8Array): Reason | null {
  if (bytes.length < Layout.texts || readU32(bytes, Layout.magic) !== REASON_MAGIC) return null;
  if (readU32(bytes, Layout.checksum) !== crc32(bytes.subarray(Layout.memberBytes))) return null;
  const end = Layout.texts + readU16(bytes, Layout.memberBytes);
  const member = decoder.decode(bytes.subarray(Layout.texts, end));

  const mark = bytes.indexOf(BEFORE_STACK, end);
  if (mark < 0) return { member, reason: decoder.decode(bytes.subarray(end)) };
  return { member, reason: decoder.decode(bytes.subarray(end, mark)), stack: decoder.decode(bytes.subarray(mark + 1)) };
}
