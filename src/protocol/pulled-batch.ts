export interface PulledBatch {
  readonly baseOffset: number;
  readonly logTimeMs: number;
  /** Position of the batch in the CommitLog (its first byte). */
  readonly position: number;
  readonly sizeBytes: number;
  /**
   * Present when the place in the queue belongs to a single message of the batch, or to a series of them, stored
   * earlier.
   */
  readonly reference?: PulledReference;
}

export interface PulledReference {
  /** Which message of the batch has the offset `baseOffset`. */
  readonly messageIndex: number;
  /** Failed attempts before this delivery. */
  readonly attempts: number;
  /**
   * Queue and offset where the message was first, on the same broker group; '' and −1 when that topic no longer exists.
   */
  readonly originTopic: string;
  readonly originQueueId: number;
  readonly originOffset: number;
  /**
   * The reference stands for a series of so many messages, whose indexes, offsets and origin offsets each rise by one.
   * Missing: one message. Only a pull with `series` gets it.
   */
  readonly count?: number;
}
