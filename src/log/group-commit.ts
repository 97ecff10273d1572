import type { Clock, Timer } from '../io/clock.ts';
import type { GroupMeta } from '../raft/types.ts';
import { LARGEST_GROUP_BYTES } from './group-codec.ts';
import type { HotChunk } from './hot-tail.ts';
import type { LogCounts } from './log-counts.ts';
import { MAX_COPY_BYTES, NO_COPY } from './recovery/write-record.ts';
import type { WriteRecorder } from './recovery/write-recorder.ts';
import type { SegmentStore } from './segments/segment-store.ts';
import type { FlushMode } from './types.ts';

/** Maximum size of one disk write, unless a single group is larger. A crash can tear this much. */
const MAX_WRITE_BYTES = 4 * 1024 * 1024;
/**
 * Upper bound for the size of the last write. Bytes further than this after the last durable byte are not part of it.
 */
export const LAST_WRITE_BYTES = Math.max(MAX_WRITE_BYTES, LARGEST_GROUP_BYTES);

interface PendingWrite {
  readonly meta: GroupMeta;
  readonly chunk: HotChunk;
  readonly offset: number;
}

export interface GroupCommitOptions {
  readonly store: SegmentStore;
  readonly clock: Clock;
  readonly flush: FlushMode;
  readonly asyncFlushMs: number;
  readonly counts: LogCounts;
  /** Records each write before it is reported; null: writes are not recorded. */
  readonly recorder: WriteRecorder | null;
  /** End of the last group in the files. */
  readonly writtenEnd: number;
  termAt(index: number): number;
  onDurable(group: GroupMeta): void;
  onError(error: Error): void;
}

/**
 * Writes closed groups in order, with at most one disk write in flight. Groups that are closed during a write form the
 * next one, so that the size of writes adapts to the load. The hot tail holds the groups, and so bounds the queue.
 *
 * A write is reported when it is durable and has a record in the ring, a file from which recovery learns how far the log
 * was written (recovery/write-recorder.ts). It takes one of three paths:
 *
 *  - A small write goes into its record in the ring, and the segment's write is deferred.
 *  - A small write that may not be deferred goes into its record and into the segment at the same time.
 *  - A large write goes into the segment, and is recorded afterwards.
 */
export class GroupCommit {
  /** End of all writes, finished or in flight, even of truncated groups. A truncation must zero up to this position. */
  writtenEnd: number;
  /** The log is proven to be on stable storage up to this position. */
  syncedEnd: number;
  /** End of the last finished write that is still part of the log. */
  #finishedEnd: number;
  readonly #options: GroupCommitOptions;
  #pending: PendingWrite[] = [];
  /** Groups of the write in flight that are still part of the log. */
  #flying: PendingWrite[] = [];
  /** Written groups that are not recorded yet and are still part of the log. */
  #unrecorded: PendingWrite[] = [];
  #recording: Promise<void> = Promise.resolve();
  #isWriting = false;
  #pauses = 0;
  #failed = false;
  #idle: (() => void)[] = [];
  #syncTimer: Timer | null = null;
  #syncing: Promise<void> | null = null;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
    this.writtenEnd = options.writtenEnd;
    this.syncedEnd = options.writtenEnd;
    this.#finishedEnd = options.writtenEnd;
  }

  enqueue(meta: GroupMeta, chunk: HotChunk, offset: number): void {
    this.#pending.push({ meta, chunk, offset });
  }

  /** Starts the next write when none is in flight. */
  pump(): void {
    const first = this.#pending[0];
    if (this.#isWriting || this.#pauses > 0 || this.#failed || first === undefined) return;

    const { store } = this.#options;
    const { position } = first.meta;
    let sizeBytes = first.meta.sizeBytes;
    // If the space is not prepared yet, the store's onFilled() calls pump() again.
    if (!store.prepare(position, sizeBytes)) return;

    let count = 1;
    for (; count < this.#pending.length; count++) {
      const next = this.#pending[count] as PendingWrite;
      const total = sizeBytes + next.meta.sizeBytes;
      const isAdjacent =
        next.chunk === first.chunk &&
        next.offset === first.offset + sizeBytes &&
        next.meta.position === position + sizeBytes;
      if (!isAdjacent || total > MAX_WRITE_BYTES || !store.isFilled(position, total)) break;
      sizeBytes = total;
    }

    this.#isWriting = true;
    this.#flying = this.#pending.splice(0, count);
    this.writtenEnd = Math.max(this.writtenEnd, position + sizeBytes);
    const { chunk, offset } = first;
    // A truncation may drop these groups while the disk still reads their memory.
    chunk.retain();

    const { clock, counts } = this.#options;
    const startedMs = clock.monotonicMs();
    const bytes = chunk.bytes.subarray(offset, offset + sizeBytes);
    const copied = sizeBytes <= MAX_COPY_BYTES ? this.#record(bytes) : null;
    this.#store(bytes, position, copied).then(
      (hasCapacity) => {
        if (!hasCapacity) {
          this.#postpone(chunk, first.meta.firstIndex - 1);
          return;
        }

        counts.wrote(sizeBytes, count, startedMs, clock.monotonicMs());
        this.#written(chunk, copied !== null);
      },
      (error: unknown) => this.#fail(error as Error, chunk),
    );
  }

  /**
   * Makes a write durable.
   * @param copied the write of its copy; null: it has none.
   * @returns false if the disk had no space for it
   */
  async #store(bytes: Uint8Array, position: number, copied: Promise<void> | null): Promise<boolean> {
    const { store, recorder } = this.#options;
    if (copied !== null && recorder?.mayDefer === true && store.mayDefer(position, bytes.length)) {
      await copied;
      store.defer(bytes, position);
      return true;
    }

    // After a crash, either the segment or the copy is enough to complete the log, but the write is reported only when
    // both are durable. Deferred groups must be written, too: the next record may give up their copies.
    const [, hasCapacity] = await Promise.all([store.deferred.flush(), store.append(bytes, position), copied]);
    return hasCapacity;
  }

  /**
   * Records the write in flight.
   * @param copy its groups; empty when the log has them already.
   * @returns null when nothing is recorded
   */
  #record(copy: Uint8Array): Promise<void> | null {
    const { recorder } = this.#options;
    const first = this.#flying[0];
    const last = this.#flying.at(-1);
    if (recorder === null || first === undefined || last === undefined) return null;

    const { lastIndex: index, term, position, sizeBytes } = last.meta;
    const endPosition = position + sizeBytes;
    return recorder.keep({
      position: copy.length > 0 ? first.meta.position : endPosition,
      endPosition,
      index,
      term,
      copy,
    });
  }

  /** Stops new writes. Each pause() needs one resume(). */
  pause(): void {
    this.#pauses++;
  }

  resume(): void {
    this.#pauses--;
    this.pump();
  }

  /**
   * Drops the groups from `index` on, which start at `position`. A write in flight completes, but dropped groups are
   * not reported.
   */
  dropFrom(index: number, position: number): void {
    this.#finishedEnd = Math.min(this.#finishedEnd, position);
    this.#pending = this.#pending.filter((write) => write.meta.firstIndex < index);
    this.#flying = this.#flying.filter((write) => write.meta.firstIndex < index);
    this.#unrecorded = this.#unrecorded.filter((write) => write.meta.firstIndex < index);
  }

  /** Resolves when the write in flight, its record and the current sync are done. */
  async whenIdle(): Promise<void> {
    await this.#whenWritten();
    await this.#recording;
    await this.#syncing;
  }

  /** Stops all writes and reports. */
  fail(): void {
    this.#failed = true;
    if (this.#syncTimer !== null) this.#options.clock.clearTimer(this.#syncTimer);
    this.#syncTimer = null;
  }

  /** Writes pending groups as far as space is allocated for them, then syncs. */
  async drain(): Promise<void> {
    for (;;) {
      this.pump();
      if (!this.#isWriting) break;
      await this.#whenWritten();
    }

    if (this.#syncTimer !== null) this.#options.clock.clearTimer(this.#syncTimer);
    this.#syncTimer = null;
    await this.#recording;
    await this.#syncing;
    if (!this.#failed) await this.#sync();
  }

  #written(chunk: HotChunk, isRecorded: boolean): void {
    chunk.release();
    this.#isWriting = false;

    if (!this.#failed) {
      const last = this.#flying.at(-1);
      const recorded = isRecorded ? null : this.#record(NO_COPY);
      if (recorded !== null) this.#unrecorded.push(...this.#flying);
      this.#flying = [];

      if (last !== undefined) this.#finishedEnd = last.meta.position + last.meta.sizeBytes;
      if (this.#options.flush === 'async') this.#syncSoon();
      else this.syncedEnd = this.#finishedEnd;

      // Starts the next write first, so that the disk works while acknowledgements are sent.
      this.pump();
      if (recorded !== null && last !== undefined) this.#reportWhen(recorded, last.meta.position);
      else if (last !== undefined) this.#options.onDurable(last.meta);
    }

    this.#wakeIdle();
  }

  /**
   * Reports the write's groups once they are recorded, without those truncated meanwhile.
   * @param position of the write's last group
   */
  #reportWhen(recorded: Promise<void>, position: number): void {
    this.#recording = recorded.then(
      () => {
        const last = this.#unrecorded.findLast(({ meta }) => meta.position <= position);
        this.#unrecorded = this.#unrecorded.filter(({ meta }) => meta.position > position);
        if (last !== undefined && !this.#failed) this.#options.onDurable(last.meta);
      },
      (error: unknown) => {
        this.fail();
        this.#options.onError(error as Error);
      },
    );
  }

  /** The disk had no space for the write in flight. Its groups wait until the store has space for them. */
  #postpone(chunk: HotChunk, lastIndex: number): void {
    const { recorder, termAt } = this.#options;

    // Lowers the record first. Otherwise the next start would complete the write from its copy, and fail while the
    // disk is full.
    const lowered = recorder?.lower(this.#finishedEnd, lastIndex, termAt(lastIndex));
    Promise.resolve(lowered).then(
      () => {
        chunk.release();
        this.#isWriting = false;
        this.#pending.unshift(...this.#flying);
        this.#flying = [];

        this.#wakeIdle();
        this.pump();
      },
      (error: unknown) => this.#fail(error as Error, chunk),
    );
  }

  #fail(error: Error, chunk: HotChunk): void {
    chunk.release();
    this.#isWriting = false;
    this.fail();
    this.#options.onError(error);
    this.#wakeIdle();
  }

  /**
   * Asynchronous flush: schedules a sync in asyncFlushMs, unless one is scheduled. It starts after the previous sync
   * has ended.
   */
  #syncSoon(): void {
    if (this.#syncTimer !== null) return;

    const due = (): void => {
      this.#syncTimer = null;
      const previous = this.#syncing ?? Promise.resolve();
      this.#syncing = previous.then(() => this.#sync());
    };
    this.#syncTimer = this.#options.clock.setTimer(this.#options.asyncFlushMs, due);
  }

  async #sync(): Promise<void> {
    try {
      if (this.#failed) return;

      const end = this.#finishedEnd;
      await this.#options.store.syncDirty();
      // A truncation may have shortened the log during the sync.
      this.syncedEnd = Math.min(end, this.#finishedEnd);
    } catch (error) {
      this.fail();
      this.#options.onError(error as Error);
    }
  }

  #whenWritten(): Promise<void> {
    if (!this.#isWriting) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  #wakeIdle(): void {
    const idle = this.#idle;
    this.#idle = [];
    for (const wake of idle) wake();
  }
}
