import type { Clock } from '../../io/clock.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { sleep, untilBeat } from '../../io/waits.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';
import type { SnapshotMeta } from '../../log/metadata/snapshot-format.ts';
import type { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { Log, LogBoundary } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { DerivedFiles } from '../derived.ts';
import type { StateMachine } from '../types.ts';

/**
 * Time between two writes of the derived files. With thousands of queues a write can take longer. A pause of at least
 * half this time still follows it.
 */
const FLUSH_INTERVAL_MS = 500;
/** Interval at which a snapshot checks whether the log has become durable up to it. */
const DURABLE_POLL_MS = 20;
/** Delay before the next try when a snapshot found no space on the disk. */
const NO_SPACE_RETRY_MS = 5_000;
/**
 * A snapshot is also due when applying the entries since the last one took this long. Their size does not bound the
 * time of a restart: the joins of 1,000 members are a few hundred KB, and take seconds.
 */
const MAX_REPLAY_MS = 1_000;
/** A larger interval between snapshots raises that time in proportion. */
const USUAL_INTERVAL_BYTES = 256 * 1024 * 1024;
/**
 * Applying must also have taken this many times as long as the last snapshot did. Otherwise a large state would be
 * saved constantly.
 */
const MIN_GAIN = 10;
/**
 * Snapshots that may wait to be saved. Each holds a state in memory, and trims and restarts need them. At this number,
 * no new segment is applied.
 */
const MAX_PENDING = 3;

export interface SnapshotsPorts {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly log: Log;
  readonly store: SnapshotStore;
  readonly stateMachine: StateMachine;
  readonly derived: DerivedFiles;
  readonly segmentBytes: number;
  readonly intervalBytes: number;
  /** Position behind the last applied entry. */
  appliedPosition(): number;
  /** Time that this process has spent on applying entries. */
  applyMs(): number;
  /** Whether `index` is both the last applied and the last committed entry. */
  restsAt(index: number): boolean;
  /** The start of the log was trimmed on disk. */
  startTrimmed(start: LogBoundary): void;
  readonly onEvent: ReportEvent;
  failed(error: unknown): void;
}

/** A state that waits to be saved. */
interface Taken {
  readonly index: number;
  readonly logTimeMs: number;
  /** null: it is not for the head of a segment. */
  readonly headPosition: number | null;
  readonly state: Uint8Array;
  readonly stateDigest: number;
  /** Whether this state or a later one may begin the log at a segment's base. */
  mayBeginAt(base: number): boolean;
}

/** The arguments of an advanced() that left the log's new start unsaved. */
interface UnsavedStart {
  readonly index: number;
  readonly logTimeMs: number;
  readonly position: number;
  /** One flush has passed without a further entry, so the group is idle. */
  isOld: boolean;
}

/**
 * State snapshots of one replica, and the work that depends on them: derived files are flushed behind the log, and
 * segments are deleted when the replicated start has moved and the state at the new start is safe.
 *
 * A snapshot is taken at the head of each segment, because the log may begin there one day, and a replica behind that
 * start needs it. It is deleted when a saved state rules that out. The newest snapshot bounds recovery. A snapshot is
 * saved only when the log is durable and the derived files are synced up to it: after a crash it never claims more than
 * what is on disk.
 */
export class Snapshots {
  readonly #ports: SnapshotsPorts;
  #work: Promise<void> = Promise.resolve();
  #pending = 0;
  /** Resolved when fewer than MAX_PENDING are left. */
  #caughtUp: PromiseWithResolvers<void> | null = null;
  /** Positions of the snapshots at heads of segments that are taken, and may still be saved. */
  readonly #unsavedHeads = new Set<number>();
  #lastPosition: number;
  /** applyMs() when the newest saved snapshot was taken, and the time needed to pack and save it. */
  #last = { applyMs: 0, tookMs: 0 };
  /** The derived files are on stable storage up to this position. */
  #derivedSynced = 0;
  #trimAsked: number;
  /** The log's start before the trim that is deleting files now. */
  #trimmingFrom: number | null = null;
  /** The log's start according to the newest saved state. */
  #savedStart: number;
  #stopped = false;
  /** exclusive() is waiting to begin. */
  #givesWay = false;
  /** The disk is full for derived files. Reported once. */
  #noSpace = false;
  /** A snapshot from the leader found no space, and no segment has been deleted since. */
  #cannotReceive = false;
  /** The log's start according to the leader's state. */
  #leaderStart = 0;
  /** No new snapshot before this time, because the last one found no space. */
  #notBeforeMs = 0;
  /** Set by advanced() while the log's new start is unsaved; see #saveStartWhenIdle(). */
  #unsaved: UnsavedStart | null = null;
  /** Callers of saveNext(). */
  #askers: { readonly position: number; resolve(isSaved: boolean): void }[] = [];

  constructor(ports: SnapshotsPorts) {
    this.#ports = ports;
    this.#lastPosition = ports.store.newest()?.position ?? 0;
    this.#trimAsked = ports.log.start.position;
    this.#savedStart = ports.stateMachine.startPosition();
    this.#flushLater();
  }

  /**
   * Start of the part of the log whose files still take space. It moves when a trim has deleted all of its files. If
   * the snapshot at the state's start is lost, nothing is deleted before a later trim, and retention must not wait for
   * a deletion. The files before that start do not count then.
   */
  get filesBegin(): number {
    const { log, stateMachine, store } = this.#ports;
    const head = stateMachine.startPosition() + BLOCK_BYTES;
    const isExpectedOnDisk = head > log.start.position && !this.#unsavedHeads.has(head);
    const isLost = isExpectedOnDisk && !store.list().some(({ position }) => position === head);

    return this.#trimmingFrom ?? (isLost ? head : log.start.position);
  }

  /**
   * @returns null if the next segment may be applied. If too many snapshots are unsaved, a promise that applying must
   * wait for
   */
  lag(): Promise<void> | null {
    if (this.#pending < MAX_PENDING) return null;
    this.#caughtUp ??= Promise.withResolvers<void>();
    return this.#caughtUp.promise;
  }

  /**
   * The state machine has applied `appliedIndex`, the last entry of a group. The next group begins, or will begin, at
   * `position`.
   */
  advanced(appliedIndex: number, logTimeMs: number, position: number): void {
    const { stateMachine, intervalBytes, clock } = this.#ports;
    const start = stateMachine.startPosition();
    const isStartUnsaved = start > this.#savedStart;
    const isDue = position - this.#lastPosition >= intervalBytes || isStartUnsaved || this.#isReplayLong();
    this.#unsaved = isStartUnsaved ? { index: appliedIndex, logTimeMs, position, isOld: false } : null;

    const isWanted = isDue || this.#askers.length > 0;
    if (isWanted && this.#pending === 0 && clock.monotonicMs() >= this.#notBeforeMs) {
      this.#take(appliedIndex, logTimeMs, null);
    }

    if (start > this.#trimAsked) {
      this.#trimAsked = start;
      // If the snapshot that the trim needs is saved only later, #flush() tries again.
      this.#run(() => this.#trim(start));
    }
  }

  /** Like advanced(), when the next entry is the first of the segment at `basePosition`. */
  segmentStarts(appliedIndex: number, logTimeMs: number, basePosition: number): void {
    const position = basePosition + BLOCK_BYTES;
    const isSaved = this.#ports.store.list().some((meta) => meta.position === position);
    if (!isSaved) this.#take(appliedIndex, logTimeMs, position);
  }

  /** Makes a snapshot due. @returns true when the present state or a later one is saved, and false after stop() */
  saveNext(): Promise<boolean> {
    return new Promise((resolve) => {
      this.#askers.push({ position: this.#ports.appliedPosition(), resolve });
    });
  }

  /** The leader has applied a trim to `position`. This replica may not have that entry yet. */
  leaderBeginsAt(position: number): void {
    this.#leaderStart = position;
  }

  /** The disk had no space for a snapshot from the leader. */
  receivingFailed(): void {
    this.#cannotReceive = true;
  }

  /**
   * Runs `work` while no snapshot is taken and no derived file is written. Rejects as `work` does; does nothing after
   * stop(). A snapshot that waits for the log to become durable is given up: on a full disk, the log may wait for space
   * that only `work` frees.
   */
  exclusive(work: () => Promise<void>): Promise<void> {
    this.#givesWay = true;

    const done = this.#work.then(() => {
      this.#givesWay = false;
      this.#unsaved = null;
      return this.#stopped ? undefined : work();
    });

    this.#work = done.catch(() => undefined);
    return done;
  }

  /** A snapshot from the leader has replaced state and log. */
  restart(position: number): void {
    this.#unsaved = null;
    this.#cannotReceive = false;
    this.#derivedSynced = 0;
    this.#lastPosition = position;
    this.#trimAsked = position;
    this.#savedStart = this.#ports.stateMachine.startPosition();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#work;
    for (const { resolve } of this.#askers.splice(0)) resolve(false);
  }

  #isReplayLong(): boolean {
    const allowedMs = MAX_REPLAY_MS * Math.max(1, this.#ports.intervalBytes / USUAL_INTERVAL_BYTES);
    const replayMs = this.#ports.applyMs() - this.#last.applyMs;
    return replayMs >= Math.max(allowedMs, MIN_GAIN * this.#last.tookMs);
  }

  #take(index: number, logTimeMs: number, headPosition: number | null): void {
    const { stateMachine, clock, scheduler } = this.#ports;
    const applyMs = this.#ports.applyMs();
    const packing = stateMachine.snapshotInSteps?.() ?? stateMachine.snapshot();
    const stateDigest = stateMachine.digest();

    const start = stateMachine.startPosition();
    const places = stateMachine.trimPlaces?.();
    // The files may not be trimmed to `start` yet, nor to an earlier start.
    const mayBeginAt = (base: number): boolean => base <= start || (places?.includes(base) ?? true);

    this.#pending++;
    if (headPosition !== null) this.#unsavedHeads.add(headPosition);

    this.#run(async () => {
      const beganMs = clock.monotonicMs();
      const state = packing instanceof Uint8Array ? packing : await scheduler.run(packing, { priority: 'background' });
      const taken = { index, logTimeMs, headPosition, state, stateDigest, mayBeginAt };

      try {
        const isSaved = await this.#trySave(taken);
        if (!isSaved) return;

        this.#savedStart = Math.max(this.#savedStart, start);
        this.#last = { applyMs, tookMs: clock.monotonicMs() - beganMs };
      } catch (error) {
        // A later snapshot makes up for this one. One at a segment's head cannot be taken again, so it is kept and
        // retried without blocking others.
        if (!isOutOfSpace(error)) throw error;
        this.#notBeforeMs = this.#ports.clock.monotonicMs() + NO_SPACE_RETRY_MS;
        if (headPosition !== null) this.#saveLater(taken);
        throw error;
      } finally {
        this.#pending--;
        if (this.#pending < MAX_PENDING) {
          this.#caughtUp?.resolve();
          this.#caughtUp = null;
        }
      }
    });
  }

  /** Only a few can wait: there is one per segment, and a full disk gets no new segments. */
  #saveLater(taken: Taken): void {
    this.#ports.clock.setTimer(NO_SPACE_RETRY_MS, () => {
      this.#run(async () => {
        try {
          await this.#trySave(taken);
        } catch (error) {
          if (isOutOfSpace(error)) this.#saveLater(taken);
          throw error;
        }
      });
    });
  }

  /** @returns false if the snapshot was given up. After a rejection, it may be tried again */
  async #trySave(taken: Taken): Promise<boolean> {
    const isSaved = await this.#save(taken);
    if (taken.headPosition !== null) this.#unsavedHeads.delete(taken.headPosition);
    return isSaved;
  }

  async #save({ index, logTimeMs, headPosition, state, stateDigest, mayBeginAt }: Taken): Promise<boolean> {
    const { log, store } = this.#ports;

    // Committed entries may be ahead of the own disk, when a majority without this replica has stored them.
    while (log.durableIndex < index) {
      if (this.#mustGiveUp) return false;
      // The log may wait for space, and no flush runs meanwhile.
      await this.#makeRoom();
      await sleep(this.#ports.clock, DURABLE_POLL_MS);
    }

    // Durable entries may be only in the ring, or unsynced with asynchronous flush. The segments must have every entry
    // that the state includes.
    const writtenEnd = log.durablePosition;
    while (log.syncedPosition < Math.min(writtenEnd, log.durablePosition)) {
      if (this.#mustGiveUp) return false;
      await sleep(this.#ports.clock, DURABLE_POLL_MS);
    }

    const boundary = await log.boundaryAt(index);
    if (boundary === null || boundary.index !== index) return false;
    // The group at the next segment's head may still be truncated, and its successor may begin earlier. Only
    // segmentStarts() saves a state there.
    if (headPosition === null && this.#isHead(boundary.position)) return false;

    const position = headPosition ?? boundary.position;
    await this.#syncDerived(position);
    const { term, previousChecksum } = boundary;
    await store.save({ index, term, position, logTimeMs, previousChecksum, stateDigest }, state);

    this.#lastPosition = Math.max(this.#lastPosition, position);
    for (const asker of this.#askers) {
      if (asker.position <= position) asker.resolve(true);
    }
    this.#askers = this.#askers.filter((asker) => asker.position > position);

    if (headPosition !== null) await log.summarizeSegments(headPosition);
    // The files can begin behind the state's start, and at a place that is merged later.
    const isNeeded = (one: number): boolean =>
      this.#isHead(one) && (one <= log.start.position || mayBeginAt(one - BLOCK_BYTES));
    await store.removeBefore(position, isNeeded);
    return true;
  }

  /** Whether a snapshot must stop waiting for the log. */
  get #mustGiveUp(): boolean {
    return this.#stopped || this.#givesWay || this.#ports.log.poisoned !== null;
  }

  /**
   * Syncs the derived files at least up to `position`. It goes as far as it can, so that the snapshots behind this one
   * need no sync of their own. With thousands of queues, they would otherwise fall ever further behind the log.
   */
  async #syncDerived(position: number): Promise<void> {
    if (position <= this.#derivedSynced) return;

    const end = Math.max(position, this.#flushableEnd);
    await this.#ports.derived.flush(end);
    await this.#ports.derived.sync();
    this.#derivedSynced = end;
  }

  /** Durable entries may not be applied yet, and a file that is being rebuilt must not claim them. */
  get #flushableEnd(): number {
    return Math.min(this.#ports.log.syncedPosition, this.#ports.appliedPosition());
  }

  #isHead(position: number): boolean {
    return position % this.#ports.segmentBytes === BLOCK_BYTES;
  }

  /**
   * Trims the log only when the snapshot at the new start exists, because a replica behind that start needs it. A saved
   * state must also name the new start: after a restart, an older state would look for deleted segments.
   */
  async #trim(startPosition: number): Promise<void> {
    const headPosition = startPosition + BLOCK_BYTES;
    const head = this.#ports.store.list().find((meta) => meta.position === headPosition);
    if (head !== undefined && this.#savedStart >= startPosition) await this.#deleteBefore(head);
  }

  /**
   * A follower on a full disk can store neither the entry of a trim nor the leader's snapshot. So it deletes what the
   * leader has trimmed. Its state then refers to deleted segments, as after an installed snapshot. It cannot serve as a
   * leader before it has applied that trim.
   */
  async #makeRoom(): Promise<void> {
    const { log, store, appliedPosition } = this.#ports;
    const lacksSpace = log.diskFull || this.#noSpace || this.#cannotReceive;
    if (!lacksSpace) return;

    // A replay that rebuilds the derived files is behind the snapshots, and still reads its segments.
    const limit = Math.min(this.#leaderStart + BLOCK_BYTES, log.syncedPosition, appliedPosition());
    const head = store.list().findLast(({ position }) => this.#isHead(position) && position <= limit);
    if (head !== undefined && head.position > log.start.position) await this.#deleteBefore(head);
  }

  async #deleteBefore(head: SnapshotMeta): Promise<void> {
    const { log, store, derived, segmentBytes } = this.#ports;
    const from = log.start.position;
    const heads = store.list().filter(({ position }) => this.#isHead(position));
    const between = heads.filter(({ position }) => position > from && position < head.position);

    this.#trimmingFrom = from;
    try {
      // Segments are deleted one by one, so a crash could leave an oldest one without a snapshot.
      const segmentsBetween = (head.position - from) / segmentBytes - 1;
      if (between.length < segmentsBetween) await store.announceTrim(from, head.position);

      const start = await log.trimTo(head.position - BLOCK_BYTES, head);
      this.#ports.startTrimmed(start);
      this.#cannotReceive = false;

      await derived.trimBefore(start.position);
      await store.removeBefore(start.position);
      await store.endTrim();
    } finally {
      this.#trimmingFrom = null;
    }
  }

  #flushLater(): void {
    const { clock } = this.#ports;
    clock.setTimer(untilBeat(clock, FLUSH_INTERVAL_MS, FLUSH_INTERVAL_MS / 2), () => {
      this.#run(() => this.#flush().finally(() => this.#flushLater()));
    });
  }

  async #flush(): Promise<void> {
    const { derived, log, stateMachine, onEvent } = this.#ports;

    // Trims come first, because on a full disk the write fails. This retries a trim whose head snapshot was missing.
    const start = stateMachine.startPosition();
    if (start > log.start.position) await this.#trim(start);
    await this.#makeRoom();

    // A waiting snapshot writes the derived files anyway. With thousands of queues, a separate write before it would
    // delay that snapshot by seconds.
    if (this.#pending > 0 && !this.#noSpace) return;

    await derived.flush(this.#flushableEnd);
    if (this.#noSpace) onEvent('derived files written again', {});
    this.#noSpace = false;

    this.#saveStartWhenIdle();
  }

  /**
   * The snapshot for a trim may have found the disk full, or another one under way. In an idle group, no later entry
   * causes a retry.
   */
  #saveStartWhenIdle(): void {
    const unsaved = this.#unsaved;
    if (unsaved === null || this.#ports.stateMachine.startPosition() <= this.#savedStart) return;

    if (unsaved.isOld && this.#ports.restsAt(unsaved.index)) {
      this.advanced(unsaved.index, unsaved.logTimeMs, unsaved.position);
    } else {
      unsaved.isOld = true;
    }
  }

  #run(work: () => Promise<void>): void {
    this.#work = this.#work.then(async () => {
      if (this.#stopped) return;
      try {
        await work();
      } catch (error) {
        if (isOutOfSpace(error)) this.#full(error as Error);
        else this.#ports.failed(error);
      }
    });
  }

  /** Everything here can be rebuilt from the log, so a full disk does not end the replica, and reads continue. */
  #full(error: Error): void {
    if (!this.#noSpace) this.#ports.onEvent('no space for derived files', { error: error.message });
    this.#noSpace = true;
  }
}
