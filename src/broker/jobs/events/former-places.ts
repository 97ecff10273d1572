import { batchCount, batchIdHigh, batchIdLow } from '../../../protocol/record-batch.ts';
import type { ReadResult } from '../../pull/pull-result.ts';
import type { TakenIds } from './state/taken-ids.ts';

/** @param untilMs the newest log time of the earlier segments */
export function takenIdsOf(queueId: number, { batches, raw, headroomBytes }: ReadResult, untilMs: number): TakenIds[] {
  const all: TakenIds[] = [];
  let at = headroomBytes;
  for (const { baseOffset, logTimeMs, sizeBytes, reference } of batches) {
    if (raw === null || logTimeMs > untilMs) break;
    const count = reference === undefined ? batchCount(raw, at) : (reference.count ?? 1);
    all.push([queueId, baseOffset, count, batchIdHigh(raw, at), batchIdLow(raw, at) + (reference?.messageIndex ?? 0)]);
    at += sizeBytes;
  }
  return all;
}
