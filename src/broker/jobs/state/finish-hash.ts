import { keyHash } from '../../../protocol/record-batch-encoder.ts';

/**
 * Under this hash, the key index of a topic with progress has the entries that have finished one job. A finish ends the
 * job's earlier progress (`../notes/progress-reader.ts`).
 */
export const finishHash = (group: string, queueId: number, offset: number): number =>
  keyHash(`finish ${group} ${queueId} ${offset}`);
