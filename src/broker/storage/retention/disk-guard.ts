import type { DiskSpace } from '../../../io/disk.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { type PlainCommand, traitsOf } from '../../state/commands.ts';
import {
  excessOfAny,
  excessOfDeciding,
  majorityFreeBytes,
  majoritySpareBytes,
  majorityUsedPercent,
  mustRefuseSends,
  stepRoomBytes,
  type Volume,
} from './disk-rules.ts';
import { DISK_THRESHOLDS, RESERVE_LEFT } from './disk-thresholds.ts';
import { DEFAULT_RESULTS } from './extended/state/retentions.ts';
import type { DiskPressure } from './plan.ts';
import { ReturningSpace } from './returning-space.ts';

/** The limits for the disks of the broker group's replicas, and the means to measure them. */
export interface DiskWatermark {
  /**
   * The setting `retentionDiskPercent`: the disk use above which the oldest segments are removed, whatever they
   * contain; 1…99. null: DISK_THRESHOLDS apply. 0: no threshold at all.
   */
  readonly percent: number | null;
  /** Free space below which a replica takes no messages. Default: 0. */
  readonly reserveBytes?: number;
  /** Size of a segment. Without it, nearly full disks stop work even within the open segment (see DiskGuard). */
  readonly segmentBytes?: number;
  /** Space on the leader's disk. If it rejects with a DiskError, nothing is trimmed because of that disk. */
  space(): Promise<DiskSpace>;
  /**
   * Space on the disks of the other voters, as far as they reported it recently. `position`: the end of their log then.
   */
  others?(): readonly (DiskSpace & { readonly position?: number | undefined })[];
  /** The number of voters. Default: as many as there are known disks. */
  voters?(): number;
  /**
   * The position of the first file that this replica still has, even if it is about to delete it. It follows a trim
   * after some time, on a full disk perhaps later.
   */
  filesBegin?(): number;
}

/** What a running plan of retention needs to go on freeing space. The guard keeps sends from using that space. */
export interface WayOut {
  /** Its trim is a step, so another one follows. */
  readonly isStepping: boolean;
  /** Space that the coming copies may take beyond what they replace. Infinity: retention has no plan to free space. */
  readonly growthBytes: number;
}

export const NO_WAY_OUT: WayOut = { isStepping: false, growthBytes: Number.POSITIVE_INFINITY };
export const NO_PRESSURE: DiskPressure = { consumedBytes: 0, dueBytes: 0, isLimit: false, isFreeing: false };

/** Time between measurements while sends are refused. */
const FULL_CHECK_MS = 1_000;
/**
 * While retention frees space, a refusal mostly ends within this time: the followers delete or compress files, and
 * report that.
 */
const BRIEF_REFUSAL_MS = 5_000;
/** Between two checks of retention, the disks are measured when the log has grown by this share of their free space. */
const MEASURED_SHARE = 1 / 16;
/** A default quota takes at most this share of the smallest disk, and of `retentionBytes`. */
const QUOTA_SHARE = 0.05;

/**
 * Keeps the disks from filling so far that no space can be freed any more. At the leader, it measures the disks of all
 * replicas, and decides what may still be written. Sends ask `sendRefusal`, other commands ask admits(), and each check
 * of retention asks check() how much space it must free.
 *
 * Freeing space needs a committed trim and a snapshot, and both take space. So the leader refuses more and more as the
 * disks fill, and a majority always has room for this *way out*. `disk-thresholds.ts` has the stages.
 *
 * Finished messages may lie behind old segments that are still needed. Retention then advances in *steps* (`plan.ts`):
 * each copies one span of the log to its head, and deletes the original. A step frees nothing, and even loses space,
 * since a copy needs a reference (`growthOf()`). The steps reach the finished messages if the disks have room for one
 * span, and for this *growth* of all copies. That room is reserved for them:
 *
 *  - Until retention knows the growth, sends leave a tenth of the volume. Within the manual's rule for sizing, the
 *    growth is about that much at worst: the rule counts more than 400 bytes for a message, in half of the volume.
 *  - During the steps, sends and new work leave the largest span and the growth, besides their parts of the reserve.
 *  - A step frees its span, and loses only its own part of the growth. So the next one has room, too.
 *  - A compressed span frees less than its copies take. So each replica compresses the copies as its disk nears the
 *    reserve (`log/compression`).
 *
 * Without steps, consuming is the way out. Workers write small entries, so their writes are mostly padding, which is
 * compressed away when their segment is closed. So all work goes on to the end of the open segment if the last part of
 * the reserve is left then. Stopping earlier would leave the segment open, and keep the padding for ever.
 */
export class DiskGuard implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #watermark: DiskWatermark | null;
  /** Free space on the fullest disk that a commit needs, or on the leader's own disk if that has less. */
  #freeBytes = Number.POSITIVE_INFINITY;
  /** The space that can still be used before sends may be refused. */
  #spareBytes = Number.POSITIVE_INFINITY;
  /** End of the open segment, if the disks have room to fill it; otherwise 0. */
  #fillableEnd = 0;
  /** End of the log at which the next measurement is due. */
  #measureAt = Number.POSITIVE_INFINITY;
  /** Sends are refused, and new work would take space that the steps need. */
  #yieldsToSteps = false;
  /** How many of the stages `cleaning`, `forced` and `refusing` had begun at the last measurement. */
  #urgency = 0;
  /** The latest relocation. Its unwritten copies count as used space. */
  #copies: { readonly leftBytes: number } = { leftBytes: 0 };
  /** Set by admitDeliveries(), until the next check: due messages are delivered even on full disks. */
  #trimAwaitsDelivery = false;
  #wayOut = NO_WAY_OUT;
  /**
   * The files of the last trim still exist, so space is about to return. That trim may be an earlier leader's, in which
   * case `#wayOut` knows nothing of it.
   */
  #isFreeing = false;
  /**
   * Whether retention had a plan, and so a known growth, at the last measurement. A refusal of sends that began without
   * one is judged again as if sends were still accepted.
   */
  #knewGrowth = false;
  readonly returning: ReturningSpace = new ReturningSpace();
  /** The used part of the space outside the reserve, on the fullest disk that a commit needs. */
  usedPercent = 0;
  /** Size of the smallest known volume; null before the first measurement. */
  smallestBytes: number | null;
  /** The disks are nearly full, and trims of the log have not freed enough space yet. */
  refusesSends = false;
  /** Monotonic time at which the last refusal began. */
  refusedSinceMs: number = Number.NEGATIVE_INFINITY;
  /** Called when `refusesSends` has changed, or `usedPercent` has passed the threshold for reports. */
  onChange: (() => void) | null = null;
  /** Called when the disks reach a further stage that asks for a trim, between two checks. */
  onUrgent: (() => void) | null = null;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, watermark: DiskWatermark | null) {
    this.#context = context;
    this.#watermark = watermark;
    this.smallestBytes = watermark === null ? Number.POSITIVE_INFINITY : null;
  }

  get isMeasured(): boolean {
    return this.#watermark !== null;
  }

  /**
   * After DISK_FULL, producers give up within a second. So a refusal that may be brief says BUSY, which makes them
   * wait.
   */
  get sendRefusal(): 'BUSY' | 'DISK_FULL' | null {
    if (!this.refusesSends) return null;

    const isRecent = this.#context.clock.monotonicMs() < this.refusedSinceMs + BRIEF_REFUSAL_MS;
    const mayEndSoon = this.#wayOut !== NO_WAY_OUT || this.#isFreeing;
    return isRecent && mayEndSoon ? 'BUSY' : 'DISK_FULL';
  }

  /** The quota of unread topics, and that of job results unless an operator sets one. */
  get defaultQuotaBytes(): number {
    const diskBytes = this.smallestBytes ?? Number.POSITIVE_INFINITY;
    const logBytes = Math.min(diskBytes, this.#context.state.setting('retentionBytes') || diskBytes);
    return Math.min(DEFAULT_RESULTS.maxBytes, Math.floor(QUOTA_SHARE * logBytes));
  }

  /** Space for the copies before a trim. While sends go on, a trim that would stop them is made in steps. */
  get roomBytes(): number {
    return Math.min(this.#freeBytes / 2, this.refusesSends ? Number.POSITIVE_INFINITY : this.#spareBytes);
  }

  /** Space for the copies of the shortest trim. */
  get stepRoomBytes(): number {
    return stepRoomBytes(this.#freeBytes, this.#reserveBytes);
  }

  get isStepping(): boolean {
    return this.#wayOut.isStepping;
  }

  /** Retention calls it with what its plan needs. The guard reserves that space until the next call. */
  keepOpen(wayOut: WayOut): void {
    if (wayOut !== this.#wayOut) this.#measureAt = 0;
    this.#wayOut = wayOut;
    this.#context.observations.isStepping = wayOut.isStepping;
  }

  /** Refuses sends that would take the space of these copies. */
  leaveRoomFor(copies: { readonly leftBytes: number }): void {
    this.#copies = copies;
  }

  /**
   * Delayed messages that are due cannot be relocated, so a trim waits for their delivery. Lasts until the next check
   * of retention.
   */
  admitDeliveries(): void {
    this.#trimAwaitsDelivery = true;
  }

  /** Whether the disks have room for a command, by its kind of work (RESERVE_LEFT in `disk-thresholds.ts`). */
  admits(command: PlainCommand): boolean {
    if (this.#admitsAll) return true;

    const { work } = traitsOf(command);
    if (work === undefined) return true;
    if (work === 'due') return this.#trimAwaitsDelivery;
    return work === 'running' && this.#freeBytes >= RESERVE_LEFT.runningWork * this.#reserveBytes;
  }

  get #admitsAll(): boolean {
    const { backlogPolicies, endPosition } = this.#context.state;
    const hasRoom = this.#freeBytes >= RESERVE_LEFT.newWork * this.#reserveBytes || endPosition <= this.#fillableEnd;
    // If no backlog is kept, retention frees space by deleting old messages, so consumers need not be stopped.
    return (hasRoom && !this.#yieldsToSteps) || !backlogPolicies.keepsAny;
  }

  get #reserveBytes(): number {
    return this.#watermark?.reserveBytes ?? 0;
  }

  becameReady(): void {
    this.#measureAt = 0;
  }

  afterApply(): void {
    if (this.#context.state.endPosition >= this.#measureAt) this.due();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#freeBytes = Number.POSITIVE_INFINITY;
    this.#measureAt = Number.POSITIVE_INFINITY;
    this.usedPercent = 0;
    this.#yieldsToSteps = false;
    this.#urgency = 0;
    this.#wayOut = NO_WAY_OUT;
    this.refusesSends = false;
  }

  due(): void {
    this.#measureAt = Number.POSITIVE_INFINITY;
    const urgency = this.#urgency;
    void this.#measure().then(() => {
      if (this.#urgency > urgency) this.onUrgent?.();
    });
  }

  /** Measures the disks for a check of retention. */
  check(): Promise<DiskPressure> {
    this.#trimAwaitsDelivery = false;
    return this.#measure();
  }

  async #measure(): Promise<DiskPressure> {
    const { deadlines, leadership, metrics, observations, state } = this.#context;
    if (this.#watermark === null) return NO_PRESSURE;
    const { percent, reserveBytes = 0, segmentBytes, space, others, voters, filesBegin } = this.#watermark;

    // While the files of the last trim exist, further trims would delete more and more, and the disk would stay full.
    const isFreeing = (filesBegin?.() ?? state.startPosition()) < state.startPosition();
    const own = await space().catch((error: unknown): undefined => {
      metrics.event('disk space unknown', { error: String(error) });
      return undefined;
    });
    if (!leadership.ready) return NO_PRESSURE;
    this.#isFreeing = isFreeing;

    const spaces = (others?.() ?? []).map(({ freeBytes, totalBytes, position = state.endPosition }): Volume => {
      const reportedAt = Math.max(position, state.startPosition());
      return { freeBytes, totalBytes, grownBytes: Math.max(0, state.logBytesFrom(reportedAt)) };
    });
    if (own !== undefined) spaces.push({ ...own, grownBytes: 0 });
    const voterCount = voters?.() ?? spaces.length;
    const promisedBytes = this.#promisedBytes(this.isStepping);
    const volumes = { spaces, voters: voterCount, reserveBytes, promisedBytes };

    const stage = this.#stage;
    this.usedPercent = majorityUsedPercent(volumes);
    this.smallestBytes = Math.min(...spaces.map(({ totalBytes }) => totalBytes));
    this.#freeBytes = Math.min(majorityFreeBytes(volumes), own?.freeBytes ?? Number.POSITIVE_INFINITY);
    this.#spareBytes = majoritySpareBytes(volumes);
    this.#fillableEnd = this.#findFillableEnd(segmentBytes, reserveBytes);

    // A disk that has not been reported yet may be much smaller than the known ones.
    const unknownBytes = spaces.length < voterCount && reserveBytes > 0 ? reserveBytes : Number.POSITIVE_INFINITY;
    this.#measureAt = state.endPosition + Math.min(this.#freeBytes, unknownBytes) * MEASURED_SHARE;

    const byThresholds = percent === null;
    const canTrim = byThresholds && state.segments.starts.length > 1;
    const { isStepping, growthBytes } = this.#wayOut;
    // A refusal goes on until the disks are below the threshold, unless it began while the growth was unknown.
    const refusesNow = this.refusesSends && this.#knewGrowth;
    this.#knewGrowth = Number.isFinite(growthBytes);

    const log = {
      filesBegin: filesBegin?.() ?? state.startPosition(),
      endPosition: state.endPosition,
      segmentBytes: segmentBytes ?? 0,
    };
    const expected = refusesNow ? volumes : this.returning.addTo(volumes, log);
    this.#refuse(mustRefuseSends(expected, { refusesNow, canTrim, growthBytes }));

    const leftBytes = this.#freeBytes - volumes.promisedBytes - growthBytes;
    this.#yieldsToSteps = isStepping && this.refusesSends && leftBytes < RESERVE_LEFT.newWork * reserveBytes;
    observations.disksStopWorkers = !this.#admitsAll;

    const isShort = this.refusesSends || this.#freeBytes < reserveBytes;
    if (isShort) deadlines.set(this, FULL_CHECK_MS);
    if (this.#stage !== stage) this.onChange?.();

    const { cleaning, forced } = byThresholds ? DISK_THRESHOLDS : { cleaning: percent, forced: percent };
    // The disks count as fuller by the largest span, so trims begin that much earlier. The first step then finds room
    // for its copies without taking it from sends.
    const early = byThresholds ? { ...volumes, promisedBytes: this.#promisedBytes(true) } : volumes;
    const consumedBytes = excessOfAny(early, cleaning);
    const dueBytes = excessOfDeciding(early, forced);
    this.#urgency = [consumedBytes > 0, dueBytes > 0, this.refusesSends].filter(Boolean).length;

    if (isFreeing) return { ...NO_PRESSURE, isFreeing };
    return { consumedBytes, dueBytes, isLimit: percent !== null, isFreeing };
  }

  /** @returns the end of the open segment, or 0 if filling it would take the last part of the reserve */
  #findFillableEnd(segmentBytes: number | undefined, reserveBytes: number): number {
    if (segmentBytes === undefined) return 0;

    const { endPosition } = this.#context.state;
    const segmentEnd = Math.ceil(endPosition / segmentBytes) * segmentBytes;
    const leftBytes = this.#freeBytes - (segmentEnd - endPosition);
    return leftBytes >= RESERVE_LEFT.runningWork * reserveBytes ? segmentEnd : 0;
  }

  /**
   * The space that counts as used because retention will need it: for the rest of the running copies, and for the next
   * step. Files that are about to be deleted are deducted from the need of that step.
   */
  #promisedBytes(isStepping: boolean): number {
    const { observations, replica, state } = this.#context;
    const start = state.startPosition();
    const { leftBytes } = this.#copies;
    const trimPoints = state.segments.starts.map(({ position }) => position);
    const first = trimPoints[0] ?? start;

    if (isStepping) {
      const spans = trimPoints.map((end, at) => replica.diskBytes(trimPoints[at - 1] ?? start, end));
      const deletedTo = observations.isRelocating ? first : start;
      const filesBegin = Math.min(this.#watermark?.filesBegin?.() ?? start, start);
      const returningBytes = replica.diskBytes(filesBegin, deletedTo);
      return leftBytes + Math.max(0, Math.max(...spans) - returningBytes);
    }

    // If the first span has delayed messages, it can only be freed by copying them, and in a long log a span is larger
    // than the reserve. So room for that copy is kept.
    const spanBytes = state.hasPendingBefore(first) ? replica.diskBytes(start, first) : 0;
    return Math.max(leftBytes, spanBytes - RESERVE_LEFT.newWork * this.#reserveBytes);
  }

  get #stage(): 'roomy' | 'crowded' | 'full' {
    if (this.refusesSends) return 'full';
    return this.usedPercent >= DISK_THRESHOLDS.reporting ? 'crowded' : 'roomy';
  }

  #refuse(refuses: boolean): void {
    if (refuses === this.refusesSends) return;

    this.#context.metrics.event(refuses ? 'disks nearly full, messages refused' : 'messages taken again', {});
    this.refusesSends = refuses;

    const nowMs = this.#context.clock.monotonicMs();
    if (refuses) this.refusedSinceMs = nowMs;
    else this.returning.sendsResume(nowMs, this.#watermark?.segmentBytes ?? 0);
  }
}
