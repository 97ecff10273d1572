import { formatMessageId, type MessageId } from '../../../../protocol/message-id.ts';
import { keyHash } from '../../../../protocol/record-batch-encoder.ts';

/**
 * Consecutive jobs of a queue, and the id of the first. An entry repeats them in its envelope, so that the jobs can be
 * found after retention has deleted their messages (`../former-places.ts`).
 * `expiresAtMs` is the time by which all of them have expired, if each has an expiry.
 */
export type TakenIds = readonly [
  queueId: number,
  offset: number,
  count: number,
  high: Uint8Array,
  low: number,
  expiresAtMs?: number,
];

/** Consecutive ids that share an item of the key index. */
const ID_BLOCK = 64;

/** Under this hash and the topic id 0, the key index has the entries that repeat an id. */
export const takenHash = ({ high, low }: MessageId): number =>
  keyHash(`taken ${formatMessageId({ high, low: low - (low % ID_BLOCK) })}`);

export function takenHashes(all: readonly TakenIds[]): number[] {
  const hashes = new Set<number>();
  for (const [, , count, high, first] of all) {
    for (let low = first - (first % ID_BLOCK); low < first + count; low += ID_BLOCK)
      hashes.add(takenHash({ high, low }));
  }
  return [...hashes];
}
