import { formatMessageId, type MessageId } from '../../../../protocol/message-id.ts';
import { keyHash } from '../../../../protocol/record-batch-encoder.ts';

/**
 * Consecutive jobs and the id of the first. A trim deletes an old job as soon as it has finished, but not its events.
 * So the delivery of a job from an earlier segment repeats its id.
 */
export type TakenIds = readonly [queueId: number, offset: number, count: number, high: Uint8Array, low: number];

const ID_BLOCK = 64;

/** Under this hash, the key index of a topic has the deliveries that repeat an id. */
export const takenHash = ({ high, low }: MessageId): number =>
  keyHash(`taken ${formatMessageId({ high, low: low - (low % ID_BLOCK) })}`);

export function takenHashes(all: readonly TakenIds[]): number[] {
  const hashes = new Set<number>();
  for (const [, , count, high, first] of all)
    for (let low = first - (first % ID_BLOCK); low < first + count; low += ID_BLOCK)
      hashes.add(takenHash({ high, low }));
  return [...hashes];
}
