import { readU16, readU32, writeU16, writeU32 } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/crc.ts';

/** Why a message became a dead letter: the error of its last attempt, and the client that reported it. */
export interface Reason {
  readonly member: string;
  readonly reason: string;
}

/** "LMQW". */
export const REASON_MAGIC = 0x57514d4c;
/** The checksum covers all that follows it. Member and reason are UTF-8. */
const Layout = { magic: 0, checksum: 4, memberBytes: 8, texts: 10 } as const;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

export function encodeReason({ member, reason }: Reason): Uint8Array {
  const name = encoder.encode(member);
  const text = encoder.encode(reason);
  const bytes = new Uint8Array(Layout.texts + name.length + text.length);
  writeU32(bytes, Layout.magic, REASON_MAGIC);
  writeU16(bytes, Layout.memberBytes, name.length);
  bytes.set(name, Layout.texts);
  bytes.set(text, Layout.texts + name.length);
  writeU32(bytes, Layout.checksum, crc32(bytes.subarray(Layout.memberBytes)));
  return bytes;
}

/** @returns null if the bytes are not exactly one intact reason */
export function decodeReason(bytes: Uint8Array): Reason | null {
  if (bytes.length < Layout.texts || readU32(bytes, Layout.magic) !== REASON_MAGIC) return null;
  if (readU32(bytes, Layout.checksum) !== crc32(bytes.subarray(Layout.memberBytes))) return null;
  const end = Layout.texts + readU16(bytes, Layout.memberBytes);
  return { member: decoder.decode(bytes.subarray(Layout.texts, end)), reason: decoder.decode(bytes.subarray(end)) };
}
