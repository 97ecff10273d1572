/** A queue has one unit per record batch (docs/internals/formats.md). */
export const CONSUME_QUEUE_UNIT_BYTES = 40;
/** Offsets of a unit's fields. */
export const QueueUnit = {
  baseOffset: 0,
  position: 8,
  logTimeMs: 16,
  sizeBytes: 24,
  count: 28,
  tagBloom: 32,
  checksum: 36,
} as const;

/** Result of a read: units as columns. The caller reuses the object, so that reading allocates nothing. */
export class UnitBatch {
  readonly capacity: number;
  /** Number of valid rows. */
  length = 0;
  /** Queue offset of the batch's first message. */
  readonly baseOffset: Float64Array;
  /** Position of the entry's header in the CommitLog. */
  readonly position: Float64Array;
  readonly logTimeMs: Float64Array;
  /** Entry size: header and body. */
  readonly sizeBytes: Uint32Array;
  /** Messages in the batch. */
  readonly count: Uint32Array;
  /** See tagBloomMatches() in protocol/tag-hash.ts. */
  readonly tagBloom: Uint32Array;

  constructor(capacity: number) {
    this.capacity = capacity;
    this.baseOffset = new Float64Array(capacity);
    this.position = new Float64Array(capacity);
    this.logTimeMs = new Float64Array(capacity);
    this.sizeBytes = new Uint32Array(capacity);
    this.count = new Uint32Array(capacity);
    this.tagBloom = new Uint32Array(capacity);
  }
}

/** One queue's index, derived from the log: queue offset → position of its batch in the CommitLog. */
export interface ConsumeQueue {
  readonly topic: string;
  readonly topicId: number;
  readonly queueId: number;
  /** First retained offset. The owner sets it when the log's start moves; it is not derived from the files. */
  minOffset: number;
  /** One past the last message. */
  readonly nextOffset: number;

  /**
   * Adds a unit. Called when an entry is applied, in log order. `baseOffset` must be nextOffset unless the queue has no
   * units. `sizeBytes` is the entry's size with its header.
   */
  append(
    baseOffset: number,
    position: number,
    logTimeMs: number,
    sizeBytes: number,
    count: number,
    tagBloom: number,
  ): void;

  /**
   * Sets the queue's offsets from the restored state. Call it after ConsumeQueues.truncateFrom().
   * @returns false when the units do not cover [minOffset, nextOffset). Then restore an older snapshot (at worst the
   *   one at the log's start), call truncateFrom() with its position and replay from there
   */
  restore(minOffset: number, nextOffset: number): boolean;

  /**
   * Reads units from the one that holds `fromOffset` (or the first after it) on, at most `maxUnits` and into.capacity.
   * Recent units are read synchronously, older ones from the files. May return fewer units than there are.
   * @param readsAhead for consumers: further units of the files stay in memory, so that the next reads are synchronous
   * @returns the number of units; 0 at the end. Rejects with LedgerError INTERNAL when the files are damaged, after
   * calling onDamage().
   */
  readUnits(fromOffset: number, maxUnits: number, into: UnitBatch, readsAhead?: boolean): number | Promise<number>;

  /** First offset whose batch has a log time >= logTimeMs, at least minOffset; nextOffset when there is none. */
  offsetAtTime(logTimeMs: number): number | Promise<number>;

  /**
   * First offset whose batch is at or after a position in the log, even below minOffset; nextOffset when there is none.
   */
  offsetAtPosition(position: number): number | Promise<number>;
}
