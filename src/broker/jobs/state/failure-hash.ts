import { keyHash } from '../../../protocol/record-batch-encoder.ts';

/** Under this hash, the key index of a topic has the entries that report failures of one job. */
export const failureHash = (group: string, queueId: number, offset: number): number =>
  keyHash(`failure ${group} ${queueId} ${offset}`);
