import { AssertionError } from '../../base/assert.ts';
import type { Task } from '../../base/task.ts';
import type { Diagnosis } from '../../protocol/operations/diagnosis.ts';
import type { ArchivePort } from '../archive/service.ts';
import type { BrokerContext } from '../context.ts';
import type { Deadline } from '../deadlines.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import type { BrokerStateMachine } from '../state/state-machine.ts';
import type { KeptOffsets } from './backlog/backlogs.ts';
import { type DiskGuard, type DiskPressure, NO_PRESSURE } from './disk-guard.ts';
import { consumedUpTo } from './disk-thresholds.ts';
import type { RelocationService, Trim } from './relocation/service.ts';
import { mayRewind } from './rewinds.ts';
import type { SegmentStart } from './state.ts';

/**
 * Where the log should start: after every segment whose messages are all older than the retention, and so that the rest is not larger than
 * `retentionBytes`. Removes whole segments only, and never the one that is being written.
 * @returns the base of a segment, or null if nothing is to be removed
 */
export function trimPosition(
  startPosition: number,
  starts: readonly Pick<SegmentStart, 'position' | 'logTimeMs'>[],
  endPosition: number,
  logTimeMs: number,
  retentionMs: number,
  retentionBytes: number,
): number | null {
  let start = startPosition;
  for (const { position, logTimeMs: newestBefore } of starts) {
    const tooOld = retentionMs > 0 && newestBefore + retentionMs < logTimeMs;
    const tooLarge = retentionBytes > 0 && endPosition - start > retentionBytes;
    if (!tooOld && !tooLarge) break;
    start = position;
  }
  return start === startPosition ? null : start;
}

/**
 * Maximum size of a log that is not trimmed because of retained deliveries, as a multiple of `retentionBytes`. A disk has no room for more
 * than its bound.
 */
const MAX_OVERSHOOT = 1.25;
/**
 * Maximum age of such a log, as a multiple of `retentionMs`. A message that is retried for weeks refers to its bytes again each time, and
 * would pin the log.
 */
const MAX_AGE = 2;

interface Bounds {
  /** The log must begin here or later to fit on the disks. */
  readonly diskStart: number;
  readonly logTimeMs: number;
}

/** The last start of a segment, up to `wanted`, before which nothing is needed any more; null if there is none. */
function allowedTrim(state: BrokerStateMachine, wanted: number): number | null {
  // Checked once here, because it can pass over all queues.
  if (state.retained.isAtWork) return null;
  for (const { position } of state.segments.starts.toReversed()) {
    if (position <= wanted && state.mayTrim(position)) return position;
  }
  return null;
}

/**
 * Where to trim the log if everything before the trim that is still needed is copied to the log's head. Delayed messages may wait for
 * weeks, and are always copied. Retained deliveries usually are not: the log begins so far before `wanted` that only expired deliveries
 * refer to the removed part. They are copied only if the log would otherwise be larger or older than its bounds allow.
 * @returns the best position first; the next one is for when too much is needed before it
 */
function relocatingTrims(state: BrokerStateMachine, wanted: number, bounds: Bounds): readonly number[] {
  const { diskStart, logTimeMs } = bounds;
  const [retentionBytes, retentionMs] = [state.setting('retentionBytes'), state.setting('retentionMs')];
  const unreferred = state.segments.starts.findLast(
    ({ position }) => position <= wanted && state.pinned.newestReferring(position) < wanted,
  );
  const ahead = unreferred === undefined ? [] : [unreferred.position];
  const start = ahead[0] ?? state.startPosition();
  const leftBytes = state.endPosition - start;
  const oldest = state.segments.starts.find(({ position }) => position > start);
  const tooLarge = (retentionBytes > 0 && leftBytes > MAX_OVERSHOOT * retentionBytes) || start < diskStart;
  const tooOld = retentionMs > 0 && oldest !== undefined && oldest.logTimeMs + MAX_AGE * retentionMs < logTimeMs;
  return tooLarge || tooOld ? [wanted, ...ahead.filter((position) => position !== wanted)] : ahead;
}

/** The trim that removes the most; of equal ones, the first. */
const furthest = (...trims: readonly (Trim | null)[]): Trim | null =>
  trims.reduce((a, b) => ((b?.expired ?? 0) > (a?.expired ?? 0) ? b : a));

/**
 * Delay before a leader's first check. It is short, so that the log is trimmed even if leaderships are: otherwise it would grow without
 * bound.
 */
const FIRST_CHECK_MS = 1_000;

/** Messages count as expiring when they would be deleted if the limits of the log had this part of their values. */
export const NEAR_LIMIT = 0.8;

/** Proposes trims of the log at the leader: by age, by size and by disk use. All replicas make them at apply. */
export class RetentionService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #relocation: RelocationService;
  readonly #disks: DiskGuard;
  readonly #archive: Pick<ArchivePort, 'neededFrom'> | null;
  /** A trim is proposed, or the cost of its copies is being determined. */
  #isBusy = false;
  /**
   * The log's start, if a trim of consumed segments was tried since the last check began. If the log still begins there, the try was given
   * up or needed too many copies. The next check then trims only what is due, which must not wait for such a try to succeed.
   */
  #triedFrom: number | null = null;
  /** At the last check. */
  #pressure = NO_PRESSURE;
  /** Bytes that should be removed by now, but cannot be because they contain a kept backlog or something pending refers to them. */
  pinnedBytes = 0;
  dueMs = 0;
  slot = -1;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    relocation: RelocationService,
    disks: DiskGuard,
    archive: Pick<ArchivePort, 'neededFrom'> | null,
  ) {
    this.#archive = archive;
    this.#context = context;
    this.#commands = commands;
    this.#relocation = relocation;
    this.#disks = disks;
  }

  becameReady(): void {
    this.#context.deadlines.set(this, Math.min(FIRST_CHECK_MS, this.#context.limits.retentionCheckMs));
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.pinnedBytes = 0;
  }

  /**
   * The age from which messages are deleted soon, and the limit that deletes the most; null if none is.
   * @param isKept asks for a kept backlog, which only an operator's limits delete
   */
  expiring(isKept = false): NonNullable<Diagnosis['expiring']> | null {
    const { state, replica } = this.#context;
    const dueBytes = isKept && !this.#pressure.isLimit ? 0 : this.#pressure.dueBytes;
    const fittingBytes = replica.diskBytes(state.startPosition(), Number.POSITIVE_INFINITY) - dueBytes;
    const trims = [
      ['age', isKept ? null : this.#trimPosition(this.#maxAgeMs() * NEAR_LIMIT, 0)],
      ['size', this.#trimPosition(0, state.setting('retentionBytes') * NEAR_LIMIT)],
      ['disk', dueBytes === 0 ? null : this.#freeing(dueBytes + (1 - NEAR_LIMIT) * fittingBytes)],
    ] as const;
    const [limit, position] = trims.reduce((a, b) => ((b[1] ?? 0) > (a[1] ?? 0) ? b : a));
    const start = state.segments.starts.find((each) => each.position === position);
    return start === undefined ? null : { ageMs: Math.max(0, Math.floor(replica.logTimeMs() - start.logTimeMs)), limit };
  }

  due(): void {
    const { deadlines, limits, leadership } = this.#context;
    if (!leadership.ready) return;
    deadlines.set(this, limits.retentionCheckMs);
    if (this.#disks.isMeasured) void this.#disks.check().then((pressure) => this.#check(pressure));
    else this.#check(NO_PRESSURE);
  }

  #check(pressure: DiskPressure): void {
    const { leadership, scheduler } = this.#context;
    this.#pressure = pressure;
    if (leadership.ready) scheduler.spawn(this.#checkInSteps(), { priority: 'background', signal: leadership.signal });
  }

  *#checkInSteps(): Task {
    const { replica, scheduler, state } = this.#context;
    if (this.#isBusy || this.#relocation.isRunning) return;
    const startPosition = state.startPosition();
    const consumed = yield* this.#consumed();
    const wanted = consumed ?? this.#due();
    if (wanted === null) {
      this.pinnedBytes = 0;
      return;
    }
    const kept = yield* state.backlogs.keptOffsets({ logTimeMs: replica.logTimeMs(), upTo: wanted.expired }, scheduler);
    // The searches can take several turns. If the log was trimmed meanwhile, the next check searches again.
    if (this.#isBusy || !this.#stillBeginsAt(startPosition)) return;
    // A limit must not wait for the copies of a backlog.
    const trim = kept.size === 0 ? wanted : (this.#forced() ?? wanted);
    if (kept.size === 0 || trim.isForced) this.#make(trim, trim.expired);
    else void this.#makeAround(kept, trim);
  }

  #stillBeginsAt(startPosition: number): boolean {
    return this.#context.leadership.ready && this.#context.state.startPosition() === startPosition;
  }

  /** The trim of consumed segments, if the disks need one that removes more than is due. */
  *#consumed(): Task<Trim | null> {
    const { scheduler, state } = this.#context;
    const startPosition = state.startPosition();
    const { rewinds } = state.groups;
    const due = this.#due()?.expired ?? 0;
    const isOnlyDue = this.#triedFrom === startPosition && due > 0;
    this.#triedFrom = null;
    const clean = isOnlyDue ? null : this.#archivedUpTo(this.#freeing(this.#pressure.consumedBytes));
    const consumed = clean === null || clean <= due ? null : yield* consumedUpTo(state, clean, scheduler);
    const isStillConsumed = (): boolean => {
      // Noted at each call, since copies can take longer than the time between two checks.
      this.#triedFrom = startPosition;
      // The trim would be applied after every command in flight.
      return state.groups.rewinds === rewinds && !this.#commands.some((command) => mayRewind(command, state.groups));
    };
    if (consumed === null || consumed <= due || !isStillConsumed()) return null;
    // Segments that need no copies go first: later ones may need too many.
    const free = allowedTrim(state, consumed);
    return { expired: free !== null && free >= due ? free : consumed, cause: 'disk', isForced: false, isStillConsumed };
  }

  /** The trim that age, size and disks ask for, consumed or not. */
  #due(): Trim | null {
    const expired = this.#archivedUpTo(this.#trimPosition(this.#maxAgeMs(), 0));
    return furthest(this.#forced(), expired === null ? null : { expired, cause: 'age', isForced: false }, this.#byDisk());
  }

  /** The trim that the operator's limits ask for. */
  #forced(): Trim | null {
    const expired = this.#trimPosition(0, this.#context.state.setting('retentionBytes'));
    return furthest(expired === null ? null : { expired, cause: 'size', isForced: true }, this.#pressure.isLimit ? this.#byDisk() : null);
  }

  #byDisk(): Trim | null {
    const expired = this.#freeing(this.#pressure.dueBytes);
    return expired === null ? null : { expired, cause: 'disk', isForced: this.#pressure.isLimit };
  }

  /** The first start of a segment at which a trim frees so much disk space, else the last; null for 0 bytes. */
  #freeing(bytes: number): number | null {
    const { replica, state } = this.#context;
    const { starts, startPosition } = state.segments;
    if (bytes === 0) return null;
    let [low, high] = [0, starts.length - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (replica.diskBytes(startPosition, (starts[middle] as SegmentStart).position) < bytes) low = middle + 1;
      else high = middle;
    }
    return starts[low]?.position ?? null;
  }

  /** 0 = no bound. Restored messages may be old, so their consumers get a whole retention period first. */
  #maxAgeMs(): number {
    const { state, replica } = this.#context;
    const { isHeld, resumedAtMs } = state.archive;
    const retentionMs = state.setting('retentionMs');
    return isHeld || (resumedAtMs > 0 && replica.logTimeMs() < resumedAtMs + retentionMs) ? 0 : retentionMs;
  }

  /** For a trim that can wait: the last start of a segment, up to `wanted`, before which the log is archived. */
  #archivedUpTo(wanted: number | null): number | null {
    if (wanted === null || this.#archive === null) return wanted;
    const limit = Math.min(wanted, this.#archive.neededFrom());
    return this.#context.state.segments.starts.findLast(({ position }) => position <= limit)?.position ?? null;
  }

  #trimPosition(ageMs: number, bytes: number): number | null {
    const { state, replica } = this.#context;
    return trimPosition(state.startPosition(), state.segments.starts, state.endPosition, replica.logTimeMs(), ageMs, bytes);
  }

  /** Makes as much of the trim as the backlogs allow. */
  async #makeAround(kept: KeptOffsets, wanted: Trim): Promise<void> {
    const { metrics, state } = this.#context;
    const { starts, startPosition } = state.segments;
    // Full disks ask for few segments. If a backlog fills just these, it must not protect all that follow.
    const mayExceed = this.#pressure.dueBytes > 0 && wanted.isStillConsumed === undefined;
    const limit = mayExceed ? (starts.at(-1) as SegmentStart).position : wanted.expired;
    this.#isBusy = true;
    const reach = await this.#relocation.costs.best(kept, wanted.expired, limit, this.#disks.roomBytes).catch((error: unknown) => {
      if (error instanceof AssertionError) throw error;
      if (this.#stillBeginsAt(startPosition)) metrics.event('log not carried on', { position: wanted.expired, error: String(error) });
      return null;
    });
    this.#isBusy = false;
    if (!this.#stillBeginsAt(startPosition)) return;
    // Segments with the copies of a backlog count as consumed. A trim that is due must not wait behind them.
    const due = wanted.isStillConsumed === undefined ? null : this.#due();
    if (due !== null && !due.isForced && (reach?.position ?? 0) < due.expired) return this.#makeAround(kept, due);
    if (reach === null) {
      this.pinnedBytes = wanted.expired - startPosition;
      return;
    }
    const cause = reach.position > wanted.expired ? 'disk' : wanted.cause;
    this.#make({ ...wanted, cause, expired: reach.position, ...(reach.units > 0 && { backlogs: { ...reach, kept } }) }, wanted.expired);
  }

  /** @param wanted where the log would begin if nothing pinned it */
  #make(trim: Trim, wanted: number): void {
    const { state, metrics } = this.#context;
    if (trim.isStillConsumed?.() === false) return;
    const free = trim.backlogs === undefined ? allowedTrim(state, trim.expired) : null;
    const needsCopies = free !== trim.expired && this.#relocation.isKnown;
    const position = needsCopies ? this.#relocation.trimAt(this.#relocatingPositions(trim), trim) : free;
    this.pinnedBytes = Math.max(0, wanted - (position ?? state.startPosition()));
    if (needsCopies || position === null) return;
    this.#isBusy = true;
    metrics.event('log cut proposed', { position });
    this.#commands.propose(this.#relocation.commandFor(position, trim), () => {
      this.#isBusy = false;
    });
  }

  #relocatingPositions({ expired, isStillConsumed }: Trim): readonly number[] {
    const { replica, state } = this.#context;
    // One segment frees more than its copies need, and they fit into the log's reserve.
    const first = (state.segments.starts[0] as SegmentStart).position;
    if (this.#disks.isFull) return !this.#disks.rules.guardsReserve || first === expired ? [first] : [expired, first];
    const diskStart = this.#freeing(isStillConsumed === undefined ? this.#pressure.dueBytes : this.#pressure.consumedBytes) ?? 0;
    return relocatingTrims(state, expired, { diskStart, logTimeMs: replica.logTimeMs() });
  }
}
