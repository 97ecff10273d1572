/** Writes up to this size are copied. Larger ones take so long that a small write after them hardly matters. */
export const MAX_COPY_BYTES = 64 * 1024;
export const NO_COPY = new Uint8Array(0);

/** The end of the log after a write. */
export interface RecordedEnd {
  readonly endPosition: number;
  /** Last index before `endPosition`, and its term. */
  readonly index: number;
  readonly term: number;
}

export interface WriteRecord extends RecordedEnd {
  /** Start of `copy`, which reaches to `endPosition`. */
  readonly position: number;
  /** Bytes of the write's groups. Empty: the whole log is durable in its segments. */
  readonly copy: Uint8Array;
}

/** Adjacent whole groups of the log, which its segments may lack. */
export interface Copy {
  readonly position: number;
  readonly bytes: Uint8Array;
}

/** The facts that a start reads from the records of the last run. */
export interface Recorded {
  /** No write behind it was acknowledged. null: the newest record is missing or damaged. */
  readonly end: RecordedEnd | null;
  /** Ascending. */
  readonly copies: readonly Copy[];
}

export const NOTHING_RECORDED: Recorded = { end: null, copies: [] };

export interface OpenedRecords {
  readonly file: RecordFile;
  readonly recorded: Recorded;
}

/** A file of records: `ring.ts`, or `last-write.ts` below feature level 10. */
export interface RecordFile {
  /**
   * Only one write may be in flight. A crash during it leaves the previous record intact.
   * @returns bytes written
   */
  write(record: WriteRecord): Promise<number>;
  sync(): Promise<void>;
  close(): Promise<void>;
}
