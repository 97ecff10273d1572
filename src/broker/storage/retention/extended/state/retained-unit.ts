/** The `retain` entry that has the references of a run. */
export interface RunEntry {
  readonly position: number;
  readonly sizeBytes: number;
}

/**
 * The index row of messages that outlast their segment (`retained-messages.ts`): a reference at the log's head points
 * at a copy of their batch.
 */
export interface RetainedUnit {
  readonly baseOffset: number;
  readonly count: number;
  /** Position of the reference, in a `keep`, `retain` or `retainSome` entry. */
  readonly referencePosition: number;
  /** Position of the copy that the reference points at. */
  readonly position: number;
  /** Size of the copy, header included. */
  readonly sizeBytes: number;
  readonly tagBloom: number;
  /** When the batch was stored first, ms of log time. */
  readonly logTimeMs: number;
  /**
   * Set if the unit stands for several batches (`runs.ts`). It then has the lowest position of their copies, the sum of
   * their sizes and the newest of their times. Its reference and its tags mean nothing.
   */
  readonly run?: RunEntry;
}

export const endOf = ({ baseOffset, count }: Pick<RetainedUnit, 'baseOffset' | 'count'>): number => baseOffset + count;
