import { crc32 } from '../../../../../base/crc.ts';
import { shortCrc32 } from '../../../../../base/short-crc.ts';
import type { AssignableQueue } from './types.ts';

const encoder = new TextEncoder();
/** Space for a usual name. Allocating its bytes would cost more than hashing them. */
const scratch = new Uint8Array(512);

/** 32-bit hash of a text. Assignments in the log depend on it, so it must never change for an existing strategy. */
export function hashOf(text: string): number {
  const { read, written } = encoder.encodeInto(text, scratch);
  return finish(read === text.length ? shortCrc32(scratch, 0, written) : crc32(encoder.encode(text)));
}

/** The hash of each queue of a topic. */
export function queueHashesOf(topicHash: number, queues: readonly AssignableQueue[]): Uint32Array {
  const hashes = new Uint32Array(queues.length);
  let hashedName: string | null = null;
  let brokerHash = 0;
  for (let i = 0; i < queues.length; i++) {
    const { brokerName, queueId } = queues[i] as AssignableQueue;
    if (brokerName !== hashedName) brokerHash = finish(hashOf(brokerName) ^ topicHash);
    hashedName = brokerName;
    hashes[i] = finish(brokerHash + Math.imul(queueId, 0x9e3779b1));
  }
  return hashes;
}

/** Finaliser of MurmurHash3 (32 bits): every input bit reaches every output bit, which a bare CRC does not do. */
export function finish(value: number): number {
  let hash = value | 0;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
