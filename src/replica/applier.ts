import { assert } from '../base/assert.ts';
import type { Task } from '../base/task.ts';
import type { Clock, Timer } from '../io/clock.ts';
import type { Scheduler } from '../io/scheduler.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES } from '../log/layout.ts';
import type { EntryView, Log } from '../log/types.ts';
import { CommitStreak } from './commit-streak.ts';
import { type AppliedEntry, EntryType, type StateMachine } from './types.ts';

/**
 * Batches between two checks of the budget. It is checked after every other entry, because those may be slow: when all
 * members of a consumer group join a new leader, each causes a rebalance.
 */
const ENTRIES_PER_SLICE = 512;
/** In a streak of commits, a follower collects them for this long. */
const COLLECT_MS = 20;

export interface ApplierPorts {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly log: Log;
  readonly stateMachine: StateMachine;
  readonly segmentBytes: number;
  /** The next entry is the first of a segment. The current state belongs in the snapshot at that segment's head. */
  segmentStarts(appliedIndex: number, logTimeMs: number, basePosition: number): void;
  /** Asked before segmentStarts(). If it returns a promise, applying waits for that. */
  segmentWaits?(): Promise<void> | null;
  /** A run of entries has ended, and the state includes everything up to appliedIndex. */
  advanced(appliedIndex: number): void;
  /** Whether committed entries are left for later turns. */
  backlog?(hasBacklog: boolean): void;
  /** Committed bytes could not be read back: the replica cannot continue. */
  failed(error: unknown): void;
}

/**
 * Applies committed entries to the state machine, in log order, each once. It reads them from memory while they are
 * there, else from the files. A commit begins to apply during the call; what exceeds the budget of the turn is left to
 * a task.
 */
export class Applier {
  readonly #ports: ApplierPorts;
  readonly #visit: (entry: EntryView) => void;
  readonly #streak = new CommitStreak();
  #collecting: Timer | null = null;
  #stepBeganMs = 0;
  #workedMs = 0;
  /** Entries that are visited from now on are left for the next step. */
  #stepIsOver = false;
  #appliedIndex: number;
  #logTimeMs = 0;
  #endPosition: number;
  #commitIndex: number;
  #segment: number;
  /** A step, a task or a read of the files is under way. It also applies what is committed meanwhile. */
  #busy = false;
  #paused = false;
  /** Ends the task, and drops the result of the read; see pause(). */
  #abort = new AbortController();
  #stopped = false;
  /** Work of the state machine that the next entry waits for. */
  #preparing: Iterator<void, void> | null = null;
  /** The next entry is the first of a segment, and waits for this promise. */
  #waiting: Promise<void> | null = null;
  /** Copies of entries that were read from the files but not applied yet, in reverse order. */
  #left: EntryView[] = [];

  /** @param position position of the entry after `appliedIndex` */
  constructor(ports: ApplierPorts, appliedIndex: number, position: number) {
    this.#ports = ports;
    this.#appliedIndex = appliedIndex;
    this.#endPosition = position;
    this.#commitIndex = appliedIndex;
    this.#segment = segmentBefore(position, ports.segmentBytes);

    this.#visit = (entry) => {
      this.#offer(entry);
    };
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** Log time of the last applied entry, ms. */
  get logTimeMs(): number {
    return this.#logTimeMs;
  }

  /** Position behind the last applied entry. */
  get endPosition(): number {
    return this.#endPosition;
  }

  /** Time that this process has spent on applying entries, without waits for the disk. */
  get workedMs(): number {
    return this.#workedMs;
  }

  /** A snapshot from the leader has replaced state and log. */
  restart(appliedIndex: number, position: number): void {
    this.#paused = false;
    this.#appliedIndex = appliedIndex;
    this.#commitIndex = appliedIndex;
    this.#ports.backlog?.(false);
    this.#endPosition = position;
    this.#segment = segmentBefore(position, this.#ports.segmentBytes);
  }

  commit(commitIndex: number): void {
    if (commitIndex <= this.#commitIndex) return;
    this.#commitIndex = commitIndex;
    this.applyCommitted();
  }

  /**
   * Like commit(), for a follower. No client waits for its apply, so in a streak of commits it applies many of them in
   * one step. That costs less, and leaves the processor to the write that the leader waits for.
   */
  commitSoon(commitIndex: number): void {
    const { clock } = this.#ports;
    if (commitIndex <= this.#commitIndex) return;
    this.#commitIndex = commitIndex;

    const isStreak = this.#streak.extend(clock.monotonicMs());
    if (!isStreak) this.applyCommitted();
    else if (!this.#busy) this.#collecting ??= clock.setTimer(COLLECT_MS, this.#collected);
  }

  readonly #collected = (): void => {
    this.#collecting = null;
    this.applyCommitted();
  };

  /** Begins to apply what commitSoon() has collected. */
  applyCommitted(): void {
    this.#endCollecting();
    const mayBegin = !this.#busy && !this.#paused && !this.#stopped;
    if (!mayBegin || this.#appliedIndex === this.#commitIndex) return;

    this.#busy = true;
    const hasMore = this.#step();
    if (hasMore) this.#continue();
  }

  /**
   * Stops applying until restart(), because the log is about to be replaced. The result of a running read is dropped:
   * the read may wait for a repair that only the new log makes unnecessary.
   */
  pause(): void {
    this.#paused = true;
    this.#busy = false;

    this.#abort.abort();
    // An installation can outlast stop(). A task would then find a backlog that it may not apply, and never end.
    if (!this.#stopped) this.#abort = new AbortController();

    this.#preparing = null;
    this.#left = [];
  }

  stop(): void {
    this.#stopped = true;
    this.#abort.abort();
    this.#endCollecting();
  }

  #endCollecting(): void {
    if (this.#collecting !== null) this.#ports.clock.clearTimer(this.#collecting);
    this.#collecting = null;
  }

  #continue(): void {
    this.#ports.scheduler.spawn(this.#steps(), { priority: 'apply', signal: this.#abort.signal });
  }

  *#steps(): Task {
    while (this.#step()) yield;
  }

  /**
   * @returns whether the caller must run another step. If the next entries are only in the files or must wait, the end
   * of that read or wait continues the work instead
   */
  #step(): boolean {
    const { log, scheduler } = this.#ports;
    const { signal } = this.#abort;

    this.#beginStep();
    const before = this.#appliedIndex;
    let cold = false;
    this.#catchUp();

    while (this.#appliedIndex < this.#commitIndex && !this.#stopped && !this.#stepIsOver) {
      const to = Math.min(this.#commitIndex, this.#appliedIndex + ENTRIES_PER_SLICE);
      const visited = log.visitHot(this.#appliedIndex + 1, to, this.#visit);
      // Check this first: entries left for the next step are still in memory, and may not be in the files yet.
      if (this.#stepIsOver) break;

      cold = visited < to;
      if (cold) break;
      if (to < this.#commitIndex && scheduler.shouldYield()) break;
    }
    this.#endStep(before);

    const hasBacklog = this.#appliedIndex < this.#commitIndex;
    this.#ports.backlog?.(hasBacklog);
    if (signal.aborted) return false;

    this.#busy = hasBacklog;
    if (cold) void this.#runCold();
    void this.#waiting?.then(() => {
      if (!signal.aborted) this.#continue();
    });
    return hasBacklog && !cold && this.#waiting === null;
  }

  #beginStep(): void {
    this.#stepBeganMs = this.#ports.clock.monotonicMs();
    this.#stepIsOver = false;
    this.#waiting = null;
  }

  /** @param before the applied index when the step began */
  #endStep(before: number): void {
    this.#workedMs += this.#ports.clock.monotonicMs() - this.#stepBeganMs;
    if (this.#appliedIndex === before) return;

    this.#ports.stateMachine.applied(this.#appliedIndex);
    this.#ports.advanced(this.#appliedIndex);
  }

  /** Continues what the last step left unfinished. */
  #catchUp(): void {
    if (this.#preparing !== null) {
      const { done } = this.#preparing.next();
      if (done === true) this.#preparing = null;
      else this.#stepIsOver = true;
    }

    while (this.#left.length > 0) {
      const isApplied = this.#offer(this.#left.at(-1) as EntryView);
      if (!isApplied) break;
      this.#left.pop();
    }
  }

  async #runCold(): Promise<void> {
    const { signal } = this.#abort;
    try {
      const before = this.#appliedIndex;
      const { log } = this.#ports;
      // Committed entries may be ahead of the own disk: in memory, but not yet whole in the files.
      const to = Math.min(this.#commitIndex, Math.max(log.durableIndex, before + 1));

      const left: EntryView[] = [];
      await log.visitCold(before + 1, to, (entry) => {
        if (signal.aborted) return;
        if (entry.index === before + 1) this.#beginStep();

        const isApplied = this.#offer(entry);
        if (!isApplied) left.push({ ...entry, body: new Uint8Array(entry.body) });
      });
      if (signal.aborted) return;

      assert(this.#appliedIndex > before || left.length > 0, `no committed entry at ${before + 1}`);
      this.#left = left.reverse();
      this.#endStep(before);
      if (!signal.aborted) this.#continue();
    } catch (error) {
      if (!signal.aborted) this.#ports.failed(error);
    }
  }

  /** @returns whether the entry was applied. If not, the step is over, and it must be offered again */
  #offer(entry: EntryView): boolean {
    if (this.#stepIsOver || this.#stopped) return false;
    const isNext = entry.index === this.#appliedIndex + 1;
    if (!isNext) assert(false, `apply out of order: ${entry.index} after ${this.#appliedIndex}`);

    const segment = Math.floor(entry.position / this.#ports.segmentBytes);
    if (!this.#isPrepared(entry)) return false;
    if (segment !== this.#segment) {
      this.#waiting = this.#ports.segmentWaits?.() ?? null;
      this.#stepIsOver = this.#waiting !== null;
      if (this.#stepIsOver) return false;

      this.#ports.segmentStarts(this.#appliedIndex, this.#logTimeMs, segment * this.#ports.segmentBytes);
      this.#segment = segment;
      // A snapshot has begun to copy the state, so the entry may need further preparation.
      if (!this.#isPrepared(entry)) return false;
    }

    this.#ports.stateMachine.apply(entry as AppliedEntry);
    this.#appliedIndex = entry.index;
    this.#logTimeMs = entry.logTimeMs;
    this.#endPosition = entry.position + ENTRY_HEADER_BYTES + entry.body.length;

    // For batches, #step() checks the budget. A read of the files does not: it brings about 4 MiB at most, and copying
    // those entries for a later step would save little.
    if (entry.type !== EntryType.batch) this.#stepIsOver = this.#ports.scheduler.shouldYield();
    return true;
  }

  /** Ends the step if the entry's preparation has further steps. */
  #isPrepared(entry: EntryView): boolean {
    this.#preparing = this.#ports.stateMachine.prepare?.(entry as AppliedEntry) ?? null;
    this.#stepIsOver = this.#preparing !== null;
    return !this.#stepIsOver;
  }
}

/**
 * Returns the segment in which the applied entries end. At a segment's head this is the previous segment, so that the
 * new segment's start is announced again. The state may come from a snapshot that was taken before the position was
 * known to be a segment's head, and lack that start: then a trim there would have no effect on this replica alone.
 * Announcing it twice is harmless.
 */
function segmentBefore(position: number, segmentBytes: number): number {
  const segment = Math.floor(position / segmentBytes);
  return segment > 0 && position % segmentBytes <= BLOCK_BYTES ? segment - 1 : segment;
}
