/**
 * # Retention
 *
 * Retention deletes the log's oldest segments, which is called a *trim*. All topics share the log, so a segment usually
 * has a few messages that are still needed. Those are *relocated* first: copied to the log's end.
 *
 * The leader makes one *pass* at each check, and a pass has one result: a trim, or a named reason to wait. That reason
 * is what `DISK_FULL`, the metric, the log and `cluster check` report. To learn why a message was deleted, or why not,
 * read `plan.ts`.
 *
 * ## One pass
 *
 * `retentionHours` is 72, and the disks have room. The oldest segment ends at position 1 GiB, and its newest entry is
 * 73 hours old. It has the offsets 0 to 999 of queue 0 of `mail`. The workers have finished all of them but offset 412,
 * a job of 2 KB that waits for a retry.
 *
 *  1. End. Only a segment that takes no more writes can be deleted. So the pass first ends the open segment if that is
 *     old, for the sake of a later trim (`segment-ending.ts`).
 *  2. Measure. `disk-guard.ts` finds that no disk needs space. Otherwise `disk-thresholds.ts` would look for segments
 *     that all groups have consumed. `backlog/state/backlogs.ts` finds that the queue must keep its messages from
 *     offset 412 on.
 *  3. Plan. By age, the log should begin at 1 GiB. `plan.ts` asks what that costs. Groups without consumers first skip
 *     their expired messages (`backlog/expiry.ts`). Then `backlog/copy-costs.ts` measures the copies of backlogs, and
 *     `trim-costs.ts` all others. About 2 KB are far less than half of the freed space, so the trim *pays*.
 *  4. Copy. Any progress of the job is copied first (`../../jobs/notes/progress-copier.ts`). `relocation/relocation.ts`
 *     then commits `thin`, which turns the finished offsets 413 to 999 into a *gap* (`gaps/state/gap-table.ts`). It
 *     appends the job to the log again, and commits an entry by which offset 412 points at that copy
 *     (`extended/state/retained-messages.ts`).
 *  5. Propose. The leader proposes `trim`, and every replica makes it at apply (`state/log-trims.ts`). The log now
 *     begins at 1 GiB, and the queue at offset 412.
 *
 * Apply refuses the trim if a backlog or a reference has appeared since the plan. So a pass may work from facts that
 * are out of date: had a new group begun at offset 0 during step 3, the pass would end with the reason `outdated`, and
 * the next one would keep that group's backlog, too.
 */

import { AssertionError } from '../../../base/assert.ts';
import type { Task } from '../../../base/task.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import type { Diagnosis } from '../../../protocol/operations/diagnosis.ts';
import type { BrokerContext } from '../../context.ts';
import type { ResultPreserver } from '../../jobs/kept-results/service.ts';
import type { ProgressCopier } from '../../jobs/notes/progress-copier.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf, PlainCommand } from '../../state/commands.ts';
import type { ArchivePort } from '../archive/service.ts';
import type { CopyCosts } from './backlog/copy-costs.ts';
import type { BacklogExpiry } from './backlog/expiry.ts';
import { type KeptOffsets, NOTHING_KEPT } from './backlog/state/backlogs.ts';
import { type DiskGuard, NO_PRESSURE, NO_WAY_OUT } from './disk-guard.ts';
import { consumedUpTo, DISK_THRESHOLDS } from './disk-thresholds.ts';
import { NO_PLANNED_GAPS, type PlannedGaps } from './gaps/planner.ts';
import { lostCounts, lostStartOf, lostTimers } from './lost-start.ts';
import {
  type Copies,
  type DiskPressure,
  type Extent,
  type Facts,
  goalsOf,
  isLongOverdue,
  isOverdue,
  type Limits,
  type Log,
  needsSpace,
  plan,
  type Question,
  savedPosition,
  type Trim,
  trimPointBeyond,
  trimPointFreeing,
  type Wait,
  type WaitReason,
  waitFor,
} from './plan.ts';
import { growthOf } from './relocation/copier.ts';
import type { RelocationService } from './relocation/service.ts';
import { mayRewind } from './rewinds.ts';
import { endOldSegment } from './segment-ending.ts';
import type { TrimReason } from './state/commands.ts';
import type { TrimCosts } from './trim-costs.ts';
import { waitText, whyTrimmed } from './wait-texts.ts';

/**
 * Delay before a leader's first check. It is short, so that the log is trimmed even if leaders change often. Otherwise
 * the log would grow without bound.
 */
const FIRST_CHECK_MS = 1_000;
/**
 * Usual delay between a trim and the next check on full disks, between steps, and when the disks reach a further stage.
 */
const HURRIED_CHECK_MS = 1_000;
/** Delay between steps while sends are refused: a log may need a step for each of its trim points. */
const EARLY_CHECK_MS = 250;
/**
 * Time in which the followers delete the files of a trim, and report their disks. Until then, the next one may seem to
 * have no room.
 */
const FOLLOWERS_FREE_MS = 5_000;
/**
 * Proposals of one trim. Apply refuses one if an entry, for example a delivery, has referred to the removed part
 * meanwhile.
 */
const MAX_TRIES = 16;
/** Reasons to wait that can last until the disks are full. Backlogs are missing: `backlog/watch.ts` reports them. */
const LASTING: ReadonlySet<WaitReason> = new Set(['delayedMessages', 'relocationLimit', 'contended', 'failed']);
/** Reasons that are not worth a report. */
const IDLE: ReadonlySet<WaitReason> = new Set(['withinLimits', 'freeing']);
/**
 * Reasons to wait that only interrupt a series of steps (`plan.ts`). The disk space for the next step stays reserved
 * meanwhile.
 */
const PASSING: ReadonlySet<WaitReason> = new Set(['dueMessages', 'outdated']);

/** Messages count as expiring when they would be deleted if the limits of the log had this part of their values. */
export const NEAR_LIMIT = 0.8;

export interface RetentionParts {
  readonly commands: PendingCommands;
  readonly disks: DiskGuard;
  readonly expiry: BacklogExpiry;
  readonly backlogCosts: CopyCosts;
  readonly trimCosts: TrimCosts;
  readonly relocation: RelocationService;
  readonly archive: Pick<ArchivePort, 'neededFrom'> | null;
  readonly results: Pick<ResultPreserver, 'neededFrom'>;
  readonly progress: ProgressCopier;
}

/** The working state of one pass. */
interface Pass {
  /** Aborted with the leadership. */
  readonly signal: AbortSignal;
  readonly startPosition: number;
  /** It began less than HURRIED_CHECK_MS after a step. */
  readonly isEarly: boolean;
  /** `Groups.rewinds` and `ExtendedRetentions.changes` when the pass began: a change may make its plan wrong. */
  readonly rewinds: number;
  readonly retentionChanges: number;
  /** The kept backlogs that the pass has found, and the gaps that its survey of them has planned. */
  kept: KeptOffsets;
  gaps: PlannedGaps;
  /**
   * Space that the copies of these backlogs may take beyond what they replace; Infinity: the pass has not surveyed the
   * whole log.
   */
  keptGrowthBytes: number;
  /** Its trim had no room for the copies of progress. */
  lacksProgressRoom?: true;
}

/** Runs the passes at the leader, one at a time. Diagnosis reads its obstacles for `ledgermq cluster check`. */
export class RetentionService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #parts: RetentionParts;
  #pass: Pass | null = null;
  /** What the last pass tells the next one. `Facts` in `plan.ts` explains both fields. */
  #hasConsumedFailed = false;
  #lacksProgressRoom = false;
  /** Monotonic time of the last trim. */
  #trimmedMs = Number.NEGATIVE_INFINITY;
  /** The space that the disks needed at the last check. */
  #pressure = NO_PRESSURE;
  /**
   * Bytes that should be removed by now, but cannot be because they contain a kept backlog or something pending refers
   * to them.
   */
  pinnedBytes = 0;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, parts: RetentionParts) {
    this.#context = context;
    this.#parts = parts;
    parts.disks.onUrgent = () => this.#checkBy(this.#trimmedMs + HURRIED_CHECK_MS);
  }

  becameReady(): void {
    this.#context.deadlines.set(this, Math.min(FIRST_CHECK_MS, this.#context.limits.retentionCheckMs));
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#pass = null;
    this.pinnedBytes = 0;
  }

  close(): void {
    this.#pass = null;
  }

  /**
   * The reason to wait, if an operator should know it: sends or reads fail, or the disks are crowded and it will not
   * pass by itself.
   */
  get obstacle(): Wait | null {
    const { refusesSends, usedPercent } = this.#parts.disks;
    const wait = this.#context.observations.retentionWait;
    if (wait?.reason === 'missingSegments') return wait;
    if (wait === null) return null;

    const isCrowded = usedPercent >= DISK_THRESHOLDS.reporting;
    return refusesSends || (isCrowded && LASTING.has(wait.reason)) ? wait : null;
  }

  /**
   * The reason to wait, if it keeps finished messages on the disks for longer than the manual promises
   * (`state/periods.ts`).
   */
  get erasureObstacle(): Wait | null {
    const wait = this.#context.observations.retentionWait;
    if (wait === null || IDLE.has(wait.reason)) return null;
    return isLongOverdue(this.#log(), this.#limits()) ? wait : null;
  }

  /**
   * For the warning that unconsumed messages will soon be deleted: the age from which messages are near a limit
   * (NEAR_LIMIT), and the limit that would delete the most. null if no message is near one.
   * @param isKept asks for a kept backlog, which only an operator's limits delete
   */
  expiring(isKept = false): NonNullable<Diagnosis['expiring']> | null {
    const log = this.#log();
    const { retentionMs, retentionBytes, isAgeSuspended } = this.#limits();
    const dueBytes = isKept && !this.#pressure.isLimit ? 0 : this.#pressure.dueBytes;
    const fittingBytes = log.diskBytesBefore(Number.POSITIVE_INFINITY) - dueBytes;

    const trims = [
      ['age', isKept || isAgeSuspended ? null : trimPointBeyond(log, retentionMs * NEAR_LIMIT, 0)],
      ['size', trimPointBeyond(log, 0, retentionBytes * NEAR_LIMIT)],
      ['disk', dueBytes === 0 ? null : trimPointFreeing(log, dueBytes + (1 - NEAR_LIMIT) * fittingBytes)],
    ] as const;
    const [limit, position] = trims.reduce((a, b) => ((b[1] ?? 0) > (a[1] ?? 0) ? b : a));

    const point = log.trimPoints.find((each) => each.position === position);
    if (point === undefined) return null;
    return { ageMs: Math.max(0, Math.floor(log.timeMs - point.logTimeMs)), limit };
  }

  due(): void {
    const { deadlines, limits, leadership } = this.#context;
    const { disks } = this.#parts;
    if (!leadership.ready) return;

    deadlines.set(this, limits.retentionCheckMs);
    // A replica keeps a snapshot for each segment. While the log cannot be trimmed, ending segments early would only
    // pile these up.
    const isPinned = this.pinnedBytes > 0 && isOverdue(this.#log(), this.#limits());
    if (!isPinned && !disks.refusesSends && !disks.isStepping) endOldSegment(this.#context, this.#parts.commands);

    if (disks.isMeasured) void disks.check().then((pressure) => this.#begin(pressure));
    else this.#begin(NO_PRESSURE);
  }

  #begin(pressure: DiskPressure): void {
    const { clock, leadership, replica, scheduler, state } = this.#context;
    this.#pressure = pressure;
    if (!leadership.ready || this.#pass !== null) return;

    // Without a policy, apply would let a trim delete backlogs. The leader is proposing one (`ConfiguredSettings`).
    if (state.backlogPolicies.general === null) return;

    const { signal } = leadership;
    const counters = { rewinds: state.groups.rewinds, retentionChanges: state.retentions.changes };
    const unsurveyed = { kept: NOTHING_KEPT, gaps: NO_PLANNED_GAPS, keptGrowthBytes: Number.POSITIVE_INFINITY };
    const isEarly = this.#parts.disks.isStepping && clock.monotonicMs() < this.#trimmedMs + HURRIED_CHECK_MS;
    this.#pass = { signal, startPosition: state.startPosition(), isEarly, ...counters, ...unsurveyed };

    const lostStart = lostStartOf(this.#context);
    if (lostStart === null) scheduler.spawn(this.#measure(this.#pass), { priority: 'background', signal });
    else if (replica.othersMayBeginEarlier?.() === true) this.#end(this.#pass, waitFor('missingSegments', null));
    else void this.#giveUp(this.#pass, lostStart);
  }

  /** Trims the log to `position` without copies, because no replica has the segments before it (`lost-start.ts`). */
  async #giveUp(pass: Pass, position: number): Promise<void> {
    const { metrics, state } = this.#context;

    let reason: WaitReason = 'freeing';
    try {
      const timers = await lostTimers(this.#context, position);
      const lost = lostCounts(state, position, timers);
      if (pass !== this.#pass) return;

      const error = await this.#proposeLost(position, timers);
      if (error === null) metrics.event('start of the log given up', { position, ...lost });
    } catch (error) {
      reason = this.#reasonOf(pass, error, position);
    }

    this.#end(pass, waitFor(reason, null));
  }

  #proposeLost(position: number, timers: CommandOf<'trimLost'>['timers']): Promise<ErrorCode | null> {
    return new Promise((resolve) => this.#parts.commands.propose({ type: 'trimLost', position, timers }, resolve));
  }

  // ---- measure ------------------------------------------------------------------------------------------------------

  *#measure(pass: Pass): Task {
    const { scheduler, state } = this.#context;
    const pressure = this.#pressure;
    const consumed =
      pressure.consumedBytes === 0 ? null : yield* consumedUpTo(state, savedPosition(this.#log()), scheduler);

    const goals = goalsOf(this.#facts(pass, pressure, consumed));
    if (goals.length > 0) yield* this.#findBacklogs(pass);

    // The searches can take several turns, in which settings may have changed.
    this.#plan(pass, this.#facts(pass, pressure, consumed));
  }

  *#findBacklogs(pass: Pass): Task {
    const { replica, scheduler, state } = this.#context;
    const moment = { logTimeMs: replica.logTimeMs(), upTo: state.endPosition };
    pass.kept = yield* state.backlogs.keptOffsets(moment, scheduler);
  }

  #facts(pass: Pass, pressure: DiskPressure, consumedPosition: number | null): Facts {
    const { refusesSends: isFull, roomBytes, stepRoomBytes, smallestBytes } = this.#parts.disks;
    const disks = { ...pressure, isFull, roomBytes, stepRoomBytes, smallestBytes: smallestBytes ?? 0 };
    return {
      log: this.#log(),
      limits: this.#limits(),
      disks,
      consumedPosition: consumedPosition !== null && this.#isStillConsumed(pass) ? consumedPosition : null,
      isEarly: pass.isEarly,
      hasConsumedFailed: this.#hasConsumedFailed,
      lacksProgressRoom: this.#lacksProgressRoom,
      reaches: pass.kept.size === 0 ? 'none' : 'unknown',
      costs: this.#parts.trimCosts.remembered(disks),
    };
  }

  #log(): Log {
    const { replica, state } = this.#context;
    const startPosition = state.startPosition();
    let isRetaining: boolean | undefined;

    return {
      startPosition,
      endPosition: state.endPosition,
      timeMs: replica.logTimeMs(),
      trimPoints: [...state.segments.starts],
      archivedPosition: this.#parts.archive?.neededFrom() ?? Number.POSITIVE_INFINITY,
      preservedPosition: this.#parts.results.neededFrom(),
      bytesBetween: (from, to) => state.segments.earlyEnds.bytesBetween(from, to),
      diskBytesBefore: (position) => replica.diskBytes(startPosition, position),
      isUnreferred: (position) => {
        // Computed only once, because it can iterate over all queues.
        isRetaining ??= state.retained.isAtWork;
        return !isRetaining && state.mayTrim(position);
      },
      newestReferring: (position) => state.pinned.newestReferring(position),
      hasDeliveredCopies: (from, to) => state.relocated.hasCopyBetween(from, to),
    };
  }

  #limits(): Limits {
    const { replica, state } = this.#context;
    const { isSuspended, resumedAtMs } = state.archive;
    const retentionMs = state.setting('retentionMs');

    // Restored messages may be old, so their consumers get a whole retention period first.
    const isAgeSuspended = isSuspended || (resumedAtMs > 0 && replica.logTimeMs() < resumedAtMs + retentionMs);
    return { retentionMs, retentionBytes: state.setting('retentionBytes'), isAgeSuspended };
  }

  /**
   * Whether the messages that the pass found consumed are still consumed. A trim that is proposed now is applied after
   * every command in flight, so those must not move a group back either.
   */
  #isStillConsumed({ rewinds }: Pass): boolean {
    const { groups } = this.#context.state;
    return groups.rewinds === rewinds && !this.#parts.commands.some((command) => mayRewind(command, groups));
  }

  // ---- plan ---------------------------------------------------------------------------------------------------------

  #plan(pass: Pass, facts: Facts): void {
    if (pass !== this.#pass) return;

    const next = plan(facts);
    const isResult = next.kind === 'wait' || next.kind === 'trim';
    if (isResult && this.#awaitsFollowers(next)) this.#end(pass, waitFor('freeing', next.wantedPosition));
    else if (next.kind === 'wait') this.#end(pass, next);
    else if (next.kind === 'trim') this.#carryOut(pass, facts, next);
    else this.#answerAndPlan(pass, facts, next);
  }

  #carryOut(pass: Pass, facts: Facts, trim: Trim): void {
    const growthBytes = this.#growthBytes(pass, facts.log);
    this.#parts.disks.keepOpen({ isStepping: trim.isStep, growthBytes });

    const { copies } = trim;
    const make = (): Promise<WaitReason | null> =>
      copies === null
        ? this.#proposeAlone(pass, trim)
        : this.#copyAndPropose(pass, trim, copies, !needsSpace(facts.disks));
    const making = this.#parts.progress.isNeeded ? this.#copyProgress(pass, trim).then(make) : make();
    void making
      .catch((error: unknown) => this.#reasonOf(pass, error, trim.position))
      .then((reason) => {
        const result = reason === null ? trim : waitFor(reason, trim.wantedPosition);
        this.#end(pass, result, trim.isOfConsumed);
      });
  }

  #answerAndPlan(pass: Pass, facts: Facts, question: Question): void {
    const wanted = goalsOf(facts)[0]?.position ?? pass.startPosition;
    this.#answer(pass, facts, question).then(
      (answered) => this.#plan(pass, answered),
      (error: unknown) => this.#end(pass, waitFor(this.#reasonOf(pass, error, wanted), wanted)),
    );
  }

  /** Measures what the plan has asked for. @returns the facts with the answer */
  async #answer(pass: Pass, facts: Facts, question: Question): Promise<Facts> {
    const { backlogCosts, expiry, trimCosts } = this.#parts;
    if (question.kind === 'cost') {
      const cost = await trimCosts.measure(question, question.backlogUnits, facts.disks);
      return { ...facts, costs: [...facts.costs, cost] };
    }

    const hasSkipped = await expiry.skipBefore(question.upTo, pass.kept);
    if (hasSkipped) await this.#context.scheduler.run(this.#findBacklogs(pass), { priority: 'background' });

    const terms = { erases: !needsSpace(facts.disks), unpaidBytes: question.unpaidBytes };
    const { reaches, growthBytes, gaps } = await backlogCosts.survey(pass.kept, question.upTo, terms);
    pass.gaps = gaps;
    if (question.upTo === facts.log.trimPoints.at(-1)?.position) pass.keptGrowthBytes = growthBytes;
    return { ...facts, reaches };
  }

  /**
   * Whether the plan gives up extended retentions or its steps for a lack of room that may not be real: the followers'
   * reports of their disks may be older than the last trim or refusal. The pass then waits for newer ones.
   */
  #awaitsFollowers(result: Trim | Wait): boolean {
    const { isStepping, refusedSinceMs } = this.#parts.disks;
    const reportedMs = this.#context.clock.monotonicMs() - FOLLOWERS_FREE_MS;
    const abandons = result.kind === 'trim' && (result.copies?.abandonedBytes ?? 0) > 0;

    // Until sends stop, the reports trail the log, and its growth counts as if nothing were compressed.
    if (abandons) return Math.max(this.#trimmedMs, refusedSinceMs) > reportedMs;
    return result.kind === 'wait' && isStepping && this.#trimmedMs > reportedMs;
  }

  /** The growth of all copies that may be needed, not only those of this trim: the next trim may copy the rest. */
  #growthBytes({ kept, keptGrowthBytes }: Pass, log: Log): number {
    const { timers, transactions } = this.#context.state;
    let batches = timers.wheel.pending + transactions.halfMessages.size;
    for (let level = 1; level <= timers.levels.count; level++) batches += timers.levels.pending(level);

    const logBytes = log.diskBytesBefore(Number.POSITIVE_INFINITY);
    return growthOf(batches, logBytes) + (kept.size === 0 ? 0 : keptGrowthBytes);
  }

  // ---- copy and propose ---------------------------------------------------------------------------------------------

  /**
   * Copies the progress of unfinished jobs. It covers the log up to `queuesFrom`, and not only the deleted part,
   * because it is costly to tell which jobs have finished once their queues have been trimmed.
   */
  async #copyProgress(pass: Pass, { queuesFrom, copies, isForced }: Trim): Promise<void> {
    const { disks, progress } = this.#parts;
    const hasFitted = await progress.copyBefore(queuesFrom, disks.stepRoomBytes - (copies?.bytes ?? 0), pass.signal);
    // An operator's limit deletes the unfinished jobs themselves, and must not wait for their progress.
    if (hasFitted || isForced) return;

    pass.lacksProgressRoom = true;
    const remedy = 'add disk space, or finish or remove the jobs and dead letters that have progress';
    throw new LedgerError('DISK_FULL', `the disks have no room to copy the progress of unfinished jobs: ${remedy}`);
  }

  /** Proposes a trim that needs no copies. @returns null if the log was trimmed */
  async #proposeAlone(pass: Pass, trim: Trim): Promise<WaitReason | null> {
    const { metrics, state } = this.#context;
    if (this.#isOutdated(pass, trim) || !state.mayTrim(trim.position)) return 'outdated';

    metrics.event('log cut proposed', { position: trim.position, ...whyTrimmed(trim) });
    const error = await this.#propose(trim, state.appliedIndex);
    return error === null ? null : 'outdated';
  }

  /**
   * Relocates what is still needed, and proposes the trim. If apply refuses it because of a new reference into the
   * removed part, that batch is copied, too, and the trim is proposed again.
   * @returns null if the log was trimmed
   */
  async #copyAndPropose(pass: Pass, trim: Trim, copies: Copies, erases: boolean): Promise<WaitReason | null> {
    const { metrics, observations, replica, state } = this.#context;
    const { disks, relocation } = this.#parts;
    const { position } = trim;
    if (this.#isOutdated(pass, trim)) return 'outdated';

    if (copies.abandonedBytes > 0) {
      metrics.event('no room for extended retention', { position, neededBytes: copies.abandonedBytes });
    }

    const unreadBytes = copies.keepsUnread ? disks.defaultQuotaBytes : 0;
    const run = relocation.begin({ trim, copies, kept: pass.kept, gaps: pass.gaps, erases, unreadBytes });
    const expansionOf = (copiedBytes: number, freedBytes: number): number =>
      Math.max(0, Math.min(copiedBytes, position - pass.startPosition) - freedBytes);
    disks.leaveRoomFor(run);
    disks.returning.expandingBytes = expansionOf(copies.bytes, replica.diskBytes(pass.startPosition, position));
    observations.isRelocating = true;

    try {
      for (let tries = 0; tries < MAX_TRIES; tries++) {
        const copied = await run.copy();
        if (copied === 'dueMessages') {
          disks.admitDeliveries();
          return copied;
        }
        if (this.#isOutdated(pass, trim)) return 'outdated';

        const freedBytes = replica.diskBytes(pass.startPosition, position);
        const error = await this.#propose(trim, copied.asOf, run.wanted);
        if (error === 'NOT_READY') continue;
        if (error !== null) throw new LedgerError(error, 'the trim was refused');

        const expandedBytes = expansionOf(run.copiedBytes, freedBytes);
        const madeMs = this.#context.clock.monotonicMs();
        disks.returning.record({
          startPosition: position,
          endPosition: state.endPosition,
          freedBytes,
          expandedBytes,
          madeMs,
        });
        metrics.event('log cut', { position, carriedBytes: run.copiedBytes, ...whyTrimmed(trim) });
        return null;
      }

      metrics.event('log not carried on', {
        position,
        error: `the trim was refused ${MAX_TRIES} times: ${waitText({ reason: 'contended' })}`,
      });
      return 'contended';
    } finally {
      run.end();
      disks.returning.expandingBytes = 0;
      observations.isRelocating = false;
      // Sends may have been refused only to leave room for these copies, so the disks are measured again at once.
      if (disks.refusesSends) disks.due();
    }
  }

  /** Whether messages may have to stay that the plan did not know of, or the planned trim points are gone. */
  #isOutdated(pass: Pass, { position, queuesFrom, isOfConsumed }: Trim): boolean {
    const { retentions, segments } = this.#context.state;
    if (pass !== this.#pass || segments.startPosition !== pass.startPosition) return true;
    if (retentions.changes !== pass.retentionChanges) return true;
    if (!segments.isStart(position) || !segments.isStart(queuesFrom)) return true;
    return isOfConsumed && !this.#isStillConsumed(pass);
  }

  /**
   * @param asOf everything that entries up to this index refer to has been copied
   * @param wanted see `trimAbandoning`
   */
  #propose(
    { position, queuesFrom: expired, cause, isForced }: Extent & TrimReason,
    asOf: number,
    wanted: readonly number[] = [],
  ): Promise<ErrorCode | null> {
    let command: PlainCommand = { type: 'trim', position, expired, asOf, cause, isForced };
    if (wanted.length > 0) command = { ...command, type: 'trimAbandoning', wanted };
    return new Promise((resolve) => this.#parts.commands.propose(command, resolve));
  }

  // ---- the result ---------------------------------------------------------------------------------------------------

  /** Turns an error of a pass into its reason to wait, and logs the error unless the pass was merely out of date. */
  #reasonOf(pass: Pass, error: unknown, position: number): WaitReason {
    if (error instanceof AssertionError) throw error;

    const code = error instanceof LedgerError ? error.code : null;
    // FENCED: a backlog has appeared since the plan, and the next check includes it.
    if (pass !== this.#pass || pass.signal.aborted || code === 'FENCED') return 'outdated';

    this.#context.metrics.event('log not carried on', { position, error: String(error) });
    return code === 'TOO_MANY' ? 'relocationLimit' : 'failed';
  }

  /** Publishes the result of a pass. While space is being freed, it also brings the next check forward. */
  #end(pass: Pass, result: Trim | Wait, wasOfConsumed = false): void {
    const { clock, metrics, observations, state } = this.#context;
    if (pass !== this.#pass) return;
    this.#pass = null;

    const wait = result.kind === 'wait' ? result : null;
    this.#hasConsumedFailed = wasOfConsumed && wait !== null;
    this.#lacksProgressRoom = pass.lacksProgressRoom === true;
    const pinnedBytes = state.segments.earlyEnds.bytesBetween(state.startPosition(), result.wantedPosition ?? 0);
    this.pinnedBytes = Math.max(0, pinnedBytes);

    const isNewReason = wait !== null && wait.reason !== observations.retentionWait?.reason;
    if (isNewReason && !IDLE.has(wait.reason)) {
      metrics.event('retention waits', { reason: wait.reason, cause: waitText(wait), pinnedBytes: this.pinnedBytes });
    }
    observations.retentionWait = wait;

    const { disks } = this.#parts;
    if (wait === null) this.#trimmedMs = clock.monotonicMs();

    const goesOn = wait === null || wait.reason === 'freeing' || (disks.isStepping && PASSING.has(wait.reason));
    if (!goesOn) disks.keepOpen(NO_WAY_OUT);
    else if (wait === null && disks.refusesSends && disks.isStepping) this.#checkBy(this.#trimmedMs + EARLY_CHECK_MS);
    else if (wait?.reason === 'freeing' && pass.isEarly) this.#checkBy(this.#trimmedMs + HURRIED_CHECK_MS);
    else if (disks.refusesSends || disks.isStepping) this.#checkBy(clock.monotonicMs() + HURRIED_CHECK_MS);
  }

  #checkBy(atMs: number): void {
    const { clock, deadlines } = this.#context;
    if (atMs < this.dueMs) deadlines.set(this, Math.max(0, atMs - clock.monotonicMs()));
  }
}
