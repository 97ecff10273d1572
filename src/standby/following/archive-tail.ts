import type { ArchivedSegment, History, HistoryStatus } from '../../archive/history.ts';
import type { Chunk } from '../../archive/names.ts';
import { type ArchivedGroup, ArchiveGap, ArchiveMismatch, type LogEnd, readLog } from '../../archive/read-log.ts';
import { NEWEST_FEATURE_LEVEL } from '../../broker/admin/settings/state/feature-level.ts';
import type { Clock } from '../../io/clock.ts';
import { type ObjectStore, type StoreError, UnreadableObject, unlessUnreadable } from '../../io/object-store.ts';
import { LARGEST_GROUP_BYTES } from '../../log/group-codec.ts';
import { baseOf } from '../../log/segments/segment.ts';
import { newestHistory } from '../histories.ts';

const STATUS_INTERVAL_MS = 10_000;
const SUCCESSOR_INTERVAL_MS = 60_000;
/** Chunks are uploaded side by side, so one may be missing for this long without being lost. */
const PENDING_MS = 10_000;
const MAX_RETRY_MS = 600_000;

/** The archive cannot be read beyond an entry, although the store works. */
export interface Obstruction {
  readonly error: StoreError;
  /** It has outlasted a late upload. */
  readonly isLasting: boolean;
}

/** Applying such a chunk would end the replica, and each later start. */
export const isTooNew = ({ featureLevel }: Chunk): boolean => featureLevel > NEWEST_FEATURE_LEVEL;

export const tooNew = (history: History, { featureLevel }: Chunk): StoreError =>
  new UnreadableObject(
    `${history.url} has feature level ${featureLevel}, but this release supports only ${NEWEST_FEATURE_LEVEL}; upgrade this site`,
  );

/** Reads a history while it grows. A look at a history that has not grown costs one listing. */
export class ArchiveTail {
  readonly history: History;
  /** As of the last read. */
  status: HistoryStatus | null = null;
  /** Name of a later history of the same broker group; null: there is none. */
  successor: string | null = null;
  obstruction: Obstruction | null = null;
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  /** Monotonic times. */
  #statusAtMs = 0;
  #successorAtMs = 0;
  #obstructed = { index: -1, sinceMs: 0, retryAtMs: 0 };

  constructor(store: ObjectStore, clock: Clock, history: History) {
    this.#store = store;
    this.#clock = clock;
    this.history = history;
  }

  /**
   * Whether a read is due. Behind a lasting obstruction, the listings grow long, so the pauses between them do, too.
   */
  get isDue(): boolean {
    return this.obstruction === null || this.#clock.monotonicMs() >= this.#obstructed.retryAtMs;
  }

  /**
   * Passes on what follows the log's end, up to the archive's end or an obstruction. Rejects like `append`, or with a
   * StoreError.
   * @param isThorough also looks where the next chunk rarely is
   */
  async read(
    end: () => LogEnd,
    append: (groups: readonly ArchivedGroup[]) => Promise<void>,
    isThorough: boolean,
  ): Promise<void> {
    await this.#lookAround();
    try {
      const segment = await this.#chunksAt(end().position);
      const [next] = segment.chunks;
      const continues = next?.firstIndex === end().index + 1;
      if (continues) for await (const groups of this.#groupsIn([segment], end())) await append(groups);
      // After a change of leader, the next entry may be in a chunk that begins earlier. Only the status shows that a
      // segment was ended early: a listing of the next one would double the cost of each look.
      if (isThorough || (next !== undefined && !continues) || (this.status?.lastIndex ?? 0) > end().index)
        for await (const groups of this.#groupsIn(this.history.segments(end().position), end())) await append(groups);
      this.obstruction = null;
    } catch (error) {
      if (!(error instanceof ArchiveGap || error instanceof ArchiveMismatch || error instanceof UnreadableObject))
        throw error;
      this.#obstructedAt(end().index, error);
    }
  }

  /** Like readLog(), up to the first chunk that is too new. */
  async *#groupsIn(
    segments: Iterable<ArchivedSegment> | AsyncIterable<ArchivedSegment>,
    end: LogEnd,
  ): ReturnType<typeof readLog> {
    let newer: Chunk | undefined;
    async function* known(): AsyncGenerator<ArchivedSegment, void, void> {
      for await (const segment of segments) {
        newer = segment.chunks.find(isTooNew);
        yield { ...segment, chunks: segment.chunks.filter((chunk) => !isTooNew(chunk)) };
        if (newer !== undefined) return;
      }
    }
    yield* readLog(this.history, end, undefined, known());
    if (newer !== undefined) throw tooNew(this.history, newer);
  }

  async #lookAround(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#statusAtMs || this.status === null) {
      this.status = await this.history.status().catch(unlessUnreadable);
      this.#statusAtMs = nowMs + STATUS_INTERVAL_MS;
    }
    if (nowMs < this.#successorAtMs) return;
    const { clusterId, brokerName, name } = this.history.place;
    const newest = (await newestHistory(this.#store, clusterId, brokerName))?.place.name ?? name;
    this.successor = newest > name ? newest : null;
    this.#successorAtMs = nowMs + SUCCESSOR_INTERVAL_MS;
  }

  /** The chunks that begin at this position or later, in the segment that has the next group. */
  async #chunksAt(position: number): Promise<ArchivedSegment> {
    const { segmentBytes } = this.history.info;
    const base = baseOf(position, segmentBytes);
    const segment = await this.history.segment(base, position);
    const mayBeFull = position + LARGEST_GROUP_BYTES > base + segmentBytes;
    return segment.chunks.length === 0 && mayBeFull ? await this.history.segment(base + segmentBytes) : segment;
  }

  #obstructedAt(index: number, error: StoreError): void {
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = this.obstruction !== null && index === this.#obstructed.index ? this.#obstructed.sinceMs : nowMs;
    const isLasting = nowMs - sinceMs >= PENDING_MS;
    this.#obstructed = { index, sinceMs, retryAtMs: isLasting ? nowMs + Math.min(nowMs - sinceMs, MAX_RETRY_MS) : 0 };
    this.obstruction = { error, isLasting };
  }
}
