/**
 * Decides where the log is trimmed, or why it is not. plan() is pure: `service.ts` measures its facts and carries out
 * its result.
 *
 * A trim deletes the log before a *trim point*, which is the start of a segment (`state/segments.ts`). A *backlog* is
 * what a consumer group has not finished, and it is *kept* unless its policy is `drop` (`backlog/state/backlogs.ts`).
 *
 *  1. Goals. Four things ask for a trim: `retentionBytes`, age, disks above 85 %, and disks above 75 %. The last
 *     deletes only consumed messages. It waits for the archive and for the preservation of results, and so does age.
 *     `retentionBytes` and `retentionDiskPercent`, which replaces both percentages, are *forced*: only they delete a
 *     kept backlog.
 *  2. Targets. Backlogs, delayed messages, open transactions, recent deliveries, extended retentions and unread topics
 *     may need the removed part, and are copied to the log's head first. A *target* is a trim whose copies *pay*: they
 *     take at most half of the space that it frees, or three quarters on short disks. Without a target, the log waits.
 *  3. Steps. Segments that are all needed must not protect the garbage behind them. So on crowded disks a target may
 *     lie beyond the goal, and its copies need not fit on the disks at once. The log moves towards it in *steps*,
 *     although these free nothing yet.
 *  4. Overdue trims. A few reminders or dead letters must not keep the finished messages of a quiet log on the disks.
 *     So a trim that age has wanted for too long need not pay, if its copies are small.
 */

import { firstWhere } from '../../../base/sorted.ts';
import type { DropCause } from '../../../protocol/operations/backlogs.ts';
import type { TrimReason } from './state/commands.ts';
import { periodOf, segmentMsOf } from './state/periods.ts';

/** Maximum share of the freed space that copies may take again. */
export const COPIED_SHARES = {
  usual: 0.5,
  /** Much copying is better than refusing sends for weeks. The manual's rule for sizing the disks follows from this. */
  short: 0.75,
} as const;
/** Maximum size of a log that waits for recent deliveries to expire, as a multiple of `retentionBytes`. */
const MAX_OVERSHOOT = 1.25;
/**
 * Maximum age of such a log, as a multiple of `retentionMs`. A message that is retried for weeks refers to its bytes
 * again each time. Segments are overdue after as many periods.
 */
const MAX_AGE = 2;
/** An overdue trim may copy this share of the smallest volume beyond what pays, but never gigabytes each week. */
const OVERDUE_SHARE = 0.1;
const MAX_OVERDUE_BYTES = 1024 ** 3;

/** A position at which the log can be trimmed. */
export interface TrimPoint {
  readonly position: number;
  /** Log time of the newest entry before it. */
  readonly logTimeMs: number;
}

/** The log as the plan sees it. */
export interface Log {
  readonly startPosition: number;
  readonly endPosition: number;
  readonly timeMs: number;
  /** Ascending. None lies after the segment that is being written. */
  readonly trimPoints: readonly TrimPoint[];
  /** The archive has the log before this position; Infinity without an archive. */
  readonly archivedPosition: number;
  /** No result before this position waits to be preserved. */
  readonly preservedPosition: number;
  /** Length without the unused tails of segments, and before compression. */
  bytesBetween(from: number, to: number): number;
  /** Disk space that a trim at this trim point frees. */
  diskBytesBefore(position: number): number;
  /** Whether nothing needs the log before this trim point, except perhaps a backlog. */
  isUnreferred(position: number): boolean;
  /**
   * Start of the newest segment with a *recent delivery* from before this trim point: a reference that has put an older
   * batch into a queue, such as a delayed message that became due. 0 if there is none.
   */
  newestReferring(position: number): number;
  /** Whether the log between two positions has copies of messages that were delivered before they were copied. */
  hasDeliveredCopies(from: number, to: number): boolean;
}

/** The settings of retention; 0 = no limit. */
export interface Limits {
  readonly retentionMs: number;
  readonly retentionBytes: number;
  /** The group was restored less than `retentionMs` ago, so age deletes nothing yet. */
  readonly isAgeSuspended: boolean;
}

/** The space that retention has to free; 0 = none. */
export interface DiskPressure {
  /** To free by deleting consumed messages only. */
  readonly consumedBytes: number;
  /** To free by deleting any messages but a kept backlog. */
  readonly dueBytes: number;
  /** An operator has set the threshold for `dueBytes`, so it also deletes a kept backlog. */
  readonly isLimit: boolean;
  /** The files of the last trim still exist, so the need for space is not known. */
  readonly isFreeing: boolean;
}

export interface Disks extends DiskPressure {
  /** Sends are refused. */
  readonly isFull: boolean;
  /** Space for the copies of a trim, and for those of a step, which may use most of the reserve. */
  readonly roomBytes: number;
  readonly stepRoomBytes: number;
  /** Size of the smallest volume. */
  readonly smallestBytes: number;
}

/** On *short* disks, retention deletes unconsumed messages early, and accepts more copying. */
export const areShort = ({ isFull, dueBytes }: Pick<Disks, 'isFull' | 'dueBytes'>): boolean => isFull || dueBytes > 0;

export const needsSpace = (disks: Disks): boolean => areShort(disks) || disks.consumedBytes > 0;

/**
 * The two trim points of a trim. The log's files begin at `position`. Queues lose their messages before `queuesFrom`,
 * which is the same trim point or a later one. The bytes between the two stay only because recent deliveries refer to
 * them. Commands call the second trim point `expired`.
 */
export interface Extent {
  readonly position: number;
  readonly queuesFrom: number;
}

/**
 * A *reach* is a trim point up to which a trim could go, with the space that it frees and the cost of copying the kept
 * backlogs before it.
 */
export interface Reach {
  readonly position: number;
  readonly freedBytes: number;
  readonly copyBytes: number;
  /** Retained units of backlogs after the trim. */
  readonly units: number;
  /** Whether the copies need only a part of some batch. */
  readonly hasSharedBatches: boolean;
}

/** The copies that a trim needs besides those of backlogs. */
export interface Cost extends Extent {
  /** Delayed messages, waiting retries and open transactions. */
  readonly waitingBytes: number;
  /** The topic with most of those bytes. */
  readonly waitingTopic: string;
  /** Messages that were delivered after `queuesFrom`, but stored before `position`. */
  readonly deliveredBytes: number;
  /** Messages with an extended retention. */
  readonly extendedBytes: number;
  /** The part of `extendedBytes` that is results of jobs. */
  readonly resultBytes: number;
  /** Messages of unread topics. They are not part of `extendedBytes`. */
  readonly unreadBytes: number;
  /** Extended retentions beyond their quotas. This trim does not copy them, but narrow steps towards it would. */
  readonly surplusBytes: number;
  /** Whether the table of relocated batches has room for the copies. */
  readonly hasRows: boolean;
  /** As in Reach. */
  readonly hasSharedBatches: boolean;
}

/** All that plan() knows. `reaches` and `costs` are measured only when it asks for them (`Question`). */
export interface Facts {
  readonly log: Log;
  readonly limits: Limits;
  readonly disks: Disks;
  /**
   * The last trim point before which every group has consumed everything; null: there is none, or the disks do not ask
   * for it.
   */
  readonly consumedPosition: number | null;
  /**
   * The last step was made a moment ago. The followers' reports of their disks may be older, and overstate the need for
   * space. So only a trim that deletesLittle() is made.
   */
  readonly isEarly: boolean;
  /** The last trim of consumed segments was given up. A trim that is due must not wait for the next one to succeed. */
  readonly hasConsumedFailed: boolean;
  /** The last trim had no room to copy the progress of jobs. The plan has no cost for that, so it tries one span. */
  readonly lacksProgressRoom: boolean;
  /** One for each trim point, as far as the copies can pay. 'none': no backlog is kept. 'unknown': not measured yet. */
  readonly reaches: readonly Reach[] | 'none' | 'unknown';
  readonly costs: readonly Cost[];
}

export interface Trim extends Extent, TrimReason {
  readonly kind: 'trim';
  /**
   * The trim deletes young messages because all groups have consumed them. It is given up if a group moves back
   * meanwhile.
   */
  readonly isOfConsumed: boolean;
  /** It is made for the sake of a later trim, and may free nothing. */
  readonly isStep: boolean;
  /** Its copies need not pay. */
  readonly isOverdue: boolean;
  /** null: nothing has to be copied. */
  readonly copies: Copies | null;
  /** Where the log would begin if nothing pinned it. */
  readonly wantedPosition: number;
}

/** What a trim copies first, as estimated by the plan. */
export interface Copies {
  readonly bytes: number;
  /** Retained units of backlogs; 0: no backlog is copied. */
  readonly backlogUnits: number;
  /** Size of the extended retentions that are given up, because full disks have no room for them. */
  readonly abandonedBytes: number;
  /** Whether unread topics keep their messages. */
  readonly keepsUnread: boolean;
}

/** Why the log is not trimmed. `wait-texts.ts` has the cause and the remedy of each. */
export type WaitReason =
  // Nothing asks for a trim.
  | 'withinLimits'
  | 'freeing'
  | 'noSegment'
  | 'unconsumed'
  // Something pins the log.
  | 'archive'
  | 'results'
  | 'backlog'
  | 'delayedMessages'
  | 'recentDeliveries'
  | 'extendedRetention'
  | 'relocationLimit'
  | 'missingSegments'
  // A planned trim was not made.
  | 'dueMessages'
  | 'outdated'
  | 'contended'
  | 'failed';

export interface Wait {
  readonly kind: 'wait';
  readonly reason: WaitReason;
  /** Where the log would begin if nothing pinned it; null: where it begins now. */
  readonly wantedPosition: number | null;
  /** For `delayedMessages`: the topic with most of them. */
  readonly topic?: string;
}

/**
 * Costs take long to measure, so the plan asks for those that it needs. Add the answer to the facts, and plan again.
 */
export type Question =
  | { readonly kind: 'reaches'; readonly upTo: number; readonly unpaidBytes: number }
  | ({ readonly kind: 'cost'; readonly backlogUnits: number } & Extent);

export type Plan = Trim | Wait | Question;

/** A trim point at which one of the limits wants the log to begin. */
export interface Goal extends TrimReason {
  readonly position: number;
  readonly isOfConsumed: boolean;
}

/** A part of the plan. It ends the plan with a question if it lacks a fact, and is never resumed. */
type Planning<T> = Generator<Question, T>;

export const plan = (facts: Facts): Plan => planAll(facts).next().value;

function* planAll(facts: Facts): Planning<Trim | Wait> {
  const goals = goalsOf(facts);

  let wait: Wait | null = null;
  for (const [i, goal] of goals.entries()) {
    const result = yield* planFor(facts, goal);
    if (result.kind === 'wait') {
      wait ??= result;
      continue;
    }

    // Segments with the copies of a backlog count as consumed. A trim that is due must not wait behind them.
    const due = goal.isOfConsumed ? goals[i + 1] : undefined;
    const delaysDue = due !== undefined && (result.isStep || result.queuesFrom < due.position);
    if (delaysDue) continue;

    const isTooEarly = facts.isEarly && !deletesLittle(result, facts.log);
    return isTooEarly ? waitFor('freeing', result.wantedPosition) : result;
  }

  return (yield* planOverdue(facts)) ?? wait ?? withoutGoal(facts);
}

// ---- 1. goals -------------------------------------------------------------------------------------------------------

/** The trims that the limits ask for, in the order in which they are tried. */
export function goalsOf(facts: Facts): Goal[] {
  const { log, limits, disks, reaches } = facts;
  const goal = (position: number | null, cause: DropCause, isForced: boolean): Goal | null =>
    position === null ? null : { position, cause, isForced, isOfConsumed: false };

  const byDisk = goal(trimPointFreeing(log, disks.dueBytes), 'disk', disks.isLimit);
  const bySize = goal(trimPointBeyond(log, 0, limits.retentionBytes), 'size', true);
  const forced = furthest(bySize, disks.isLimit ? byDisk : null);
  // A limit must not wait for the copies of a backlog.
  if (forced !== null && reaches !== 'none') return [forced];

  const byAge = goal(saved(log, trimPointByAge(facts)), 'age', false);
  const due = furthest(forced, byAge, byDisk);
  const consumed = consumedGoal(facts, due?.position ?? 0);
  const inOrder = facts.hasConsumedFailed ? [due, consumed] : [consumed, due];
  return inOrder.filter((each) => each !== null);
}

/** The trim of consumed segments, if the disks need one that removes more than is due. */
function consumedGoal({ log, disks, consumedPosition }: Facts, duePosition: number): Goal | null {
  const freeing = saved(log, trimPointFreeing(log, disks.consumedBytes));
  const wanted = Math.min(freeing ?? 0, consumedPosition ?? 0);
  if (wanted <= duePosition) return null;

  // Segments that need no copies go first: later ones may need too many.
  const free = lastUnreferred(log, wanted);
  const position = free !== null && free >= duePosition ? free : wanted;
  return { position, cause: 'disk', isForced: false, isOfConsumed: true };
}

function withoutGoal(facts: Facts): Wait {
  const { log, disks } = facts;
  const byAge = trimPointByAge(facts);
  const awaited = log.preservedPosition < log.archivedPosition ? 'results' : 'archive';

  if (byAge !== null) return waitFor(awaited, null);
  if (disks.isFreeing) return waitFor('freeing', null);
  if (disks.consumedBytes === 0 && disks.dueBytes === 0) return waitFor('withinLimits', null);

  const first = log.trimPoints[0];
  if (first === undefined) return waitFor('noSegment', null);
  return waitFor(first.position > savedPosition(log) ? awaited : 'unconsumed', null);
}

// ---- 2. targets, 3. steps -------------------------------------------------------------------------------------------

/** A possible trim: the log begins at `position`, and the queues at `reach`. */
interface Candidate {
  readonly position: number;
  readonly reach: Reach;
}

/** What the parts of one goal's plan share. */
interface Terms {
  readonly facts: Facts;
  readonly goal: Goal;
  /** The share of the freed space that copies may take: one of COPIED_SHARES. */
  readonly share: number;
  /** false: extended retentions are given up. */
  readonly keepsExtended: boolean;
  /** Copies that are allowed beyond the share. */
  readonly unpaidBytes: number;
}

interface Candidates {
  /** Trims that serve the goal, the longest first. */
  readonly direct: readonly Candidate[];
  /** The trim of the first span. */
  readonly shortest: Candidate;
  /**
   * Also the trim of the first span, but the queues keep their messages in all later spans. So it need not copy the
   * extended retentions there.
   */
  readonly narrow: Candidate;
  /** Trims that are worth steps, if they pay. */
  readonly targets: readonly Candidate[];
}

/**
 * Plans the trim for one goal. It tries a trim without copies, then one whose copies pay, then a step towards one.
 * Otherwise it names what pins the log.
 */
function* planFor(facts: Facts, asked: Goal): Planning<Trim | Wait> {
  const { log, disks } = facts;
  const reaches = yield* reachesOf(facts, asked);
  const goal = afterCopies(asked, disks, reaches);
  const share = shareOf(goal, disks);

  const near = bestReach(reaches, goal.position, share);
  const free = near?.units === 0 ? lastUnreferred(log, near.position) : null;
  if (near !== null && free === near.position && mayFitProgress(facts, near)) {
    return trimOf(goal, { position: free, reach: near }, null, false);
  }

  const far = bestReach(reaches, horizonOf(facts, goal), share);
  if (far === null) return waitFor('backlog', goal.position);

  const candidates = candidatesOf(facts, goal, reaches, near, far);
  if (candidates === null) return waitFor('recentDeliveries', goal.position);

  const whole = reaches.find(({ position }) => position === horizonOf(facts, goal));
  for (const keepsExtended of disks.isFull ? [true, false] : [true]) {
    const terms = { facts, goal, share, keepsExtended, unpaidBytes: 0 };

    // Full disks give up extended retentions only if those are the cause: a trim of the whole log pays without them.
    if (!keepsExtended) {
      const isCause = whole !== undefined && (yield* pays(terms, { position: whole.position, reach: whole }));
      if (!isCause) break;
    }

    const trim = yield* choose(terms, candidates);
    if (trim !== null) return trim;
  }

  const backlogBytes = whole?.copyBytes ?? Number.POSITIVE_INFINITY;
  const cost = yield* costOf(facts, candidates.targets.at(-1) as Candidate);
  return pinnedBy(cost, backlogBytes, disks.isFull, goal.position);
}

/** The copies of backlogs take a part of the freed space again, so short disks may need a longer trim. */
function afterCopies(goal: Goal, { dueBytes }: Disks, reaches: readonly Reach[]): Goal {
  if (goal.isOfConsumed || goal.isForced || dueBytes === 0) return goal;

  const enough = reaches.find(({ freedBytes, copyBytes }) => freedBytes - copyBytes >= dueBytes);
  const position = enough?.position ?? 0;
  return position > goal.position ? { ...goal, position, cause: 'disk' } : goal;
}

function shareOf({ isOfConsumed }: Goal, { dueBytes, isFull }: Disks): number {
  const isShort = isFull || (dueBytes > 0 && !isOfConsumed);
  return isShort ? COPIED_SHARES.short : COPIED_SHARES.usual;
}

/** The last trim point at which a target may lie: as far as the disks allow messages to be deleted. */
function horizonOf({ log, disks, consumedPosition }: Facts, goal: Goal): number {
  const deletableTo = disks.dueBytes > 0 ? log.trimPoints.at(-1)?.position : consumedPosition;
  return Math.max(goal.position, deletableTo ?? 0);
}

/** The reaches for a goal. A forced trim deletes backlogs instead of copying them, so its reaches cost nothing. */
function* reachesOf(facts: Facts, goal: Goal): Planning<readonly Reach[]> {
  const { log, reaches } = facts;
  if (reaches === 'none' || goal.isForced) {
    return log.trimPoints.map(({ position }) => ({
      position,
      freedBytes: log.diskBytesBefore(position),
      copyBytes: 0,
      units: 0,
      hasSharedBatches: false,
    }));
  }
  if (reaches !== 'unknown') return reaches;

  const horizons = goalsOf(facts).map((each) => horizonOf(facts, each));
  return yield { kind: 'reaches', upTo: Math.max(...horizons), unpaidBytes: unpaidBytesOf(facts) };
}

/** The trim point up to which a trim gains the most, after the copies of backlogs; null if these pay for none. */
function bestReach(reaches: readonly Reach[], upTo: number, share: number): Reach | null {
  const gainOf = (reach: Reach | null): number => (reach === null ? 0 : share * reach.freedBytes - reach.copyBytes);

  let best: Reach | null = null;
  for (const reach of reaches) {
    if (reach.position <= upTo && gainOf(reach) >= gainOf(best)) best = reach;
  }
  return best;
}

/**
 * @param near the best reach up to the goal
 * @param far the best one up to the horizon
 * @returns null if recent deliveries need all spans
 */
function candidatesOf(
  facts: Facts,
  goal: Goal,
  reaches: readonly Reach[],
  near: Reach | null,
  far: Reach,
): Candidates | null {
  const { disks } = facts;
  const first = reaches[0] as Reach;

  // The later the queues begin, the fewer deliveries need copies. But a step must not copy the backlogs of later spans.
  const nearPosition = near?.position ?? 0;
  const copiesNoMore = ({ position, copyBytes }: Reach): boolean =>
    position <= nearPosition && copyBytes === first.copyBytes;
  const reach = reaches.findLast(copiesNoMore) ?? first;

  const narrow = { position: first.position, reach: first };
  const hasDeliveries = facts.log.newestReferring(first.position) >= first.position;
  const shortest = facts.isEarly && !hasDeliveries ? narrow : { position: first.position, reach };

  const direct =
    near === null ? [] : logStartsFor(facts, goal, near.position).map((position) => ({ position, reach: near }));
  if (near !== null && direct.length === 0) return null;

  const beyond = far === near ? [] : [{ position: far.position, reach: far }];
  const targets = [...(disks.isFull ? [shortest] : []), ...direct.slice(0, 1), ...beyond];
  return { direct, shortest, narrow, targets };
}

/**
 * Where the log may begin if the queues begin at `queuesFrom`. Recent deliveries expire by themselves, so the log
 * usually spares their bytes: it begins so much earlier that only expired ones refer to the removed part. They are
 * copied only if that log would be too long.
 */
function logStartsFor(facts: Facts, goal: Goal, queuesFrom: number): number[] {
  const { log } = facts;
  const sparesDeliveries = ({ position }: TrimPoint): boolean =>
    position <= queuesFrom && log.newestReferring(position) < queuesFrom;
  const sparing = log.trimPoints.findLast(sparesDeliveries)?.position;

  const mustCopy = sparing !== queuesFrom && isTooLong(facts, goal, sparing ?? log.startPosition);
  const copying = mustCopy ? queuesFrom : undefined;
  return [copying, sparing].filter((position) => position !== undefined);
}

/** Whether a log that begins at `start` would exceed a limit by too much, or leave the disks short of space. */
function isTooLong({ log, limits, disks }: Facts, goal: Goal, start: number): boolean {
  const { retentionBytes, retentionMs } = limits;
  const oldestMs = log.trimPoints.find(({ position }) => position > start)?.logTimeMs ?? log.timeMs;

  if (retentionBytes > 0 && log.bytesBetween(start, log.endPosition) > MAX_OVERSHOOT * retentionBytes) return true;
  if (retentionMs > 0 && log.timeMs - oldestMs > MAX_AGE * retentionMs) return true;
  if (disks.isFull) return true;

  const neededBytes = goal.isOfConsumed ? disks.consumedBytes : disks.dueBytes;
  return start < (trimPointFreeing(log, neededBytes) ?? 0);
}

/** A direct trim that pays and fits; else a step that fits, if a target pays. */
function* choose(terms: Terms, { direct, shortest, narrow, targets }: Candidates): Planning<Trim | null> {
  const { facts, goal } = terms;
  const { roomBytes, stepRoomBytes } = facts.disks;

  for (const candidate of direct) {
    if (!(yield* pays(terms, candidate))) continue;

    const copies = yield* copiesWithin(terms, candidate, roomBytes);
    if (copies !== null) return trimOf(goal, candidate, copies, false);
  }

  for (const target of targets) {
    if (!(yield* pays(terms, target))) continue;

    for (const step of [...direct.slice(0, 1), shortest, narrow]) {
      if (step === narrow && !(yield* isWorthNarrowSteps(terms, target))) break;

      const room = step === direct[0] ? roomBytes : stepRoomBytes;
      const copies = yield* copiesWithin(terms, step, room);
      if (copies !== null) return trimOf(goal, step, copies, step !== target);
    }
    break;
  }
  return null;
}

/** Whether the target still pays with the extended retentions beyond their quotas, which narrow steps copy, too. */
function* isWorthNarrowSteps(terms: Terms, target: Candidate): Planning<boolean> {
  // Forced steps would delete the backlogs of all spans on their way.
  if (terms.goal.isForced && terms.facts.reaches !== 'none') return false;

  const { surplusBytes } = yield* costOf(terms.facts, target);
  return yield* pays(terms, target, surplusBytes);
}

/**
 * Whether the copies of a trim take at most the allowed share of the space that it frees. With the usual share, a trim
 * that frees 1 GiB may copy 512 MiB.
 */
function* pays(terms: Terms, candidate: Candidate, surplusBytes = 0): Planning<boolean> {
  const { log, disks } = terms.facts;
  const { position } = candidate;

  // `retentionBytes` counts the uncompressed log.
  const isBySize = terms.goal.cause === 'size' && !disks.isFull;
  const freedBytes = isBySize ? log.bytesBetween(log.startPosition, position) : log.diskBytesBefore(position);
  const cost = yield* costOf(terms.facts, candidate);

  // Weeks of results or of unread topics can outweigh days of messages, and must not delay their deletion. Age copies
  // them only once in `retentionMs`.
  const isByAgeAlone = terms.goal.cause === 'age' && !needsSpace(disks);
  const exemptBytes = isByAgeAlone ? cost.resultBytes + cost.unreadBytes : 0;

  const copyBytes = bytesOf(terms, candidate, cost) - exemptBytes + surplusBytes;
  return copyBytes <= terms.share * freedBytes + terms.unpaidBytes;
}

/** @returns the copies of a trim; null if they do not fit on the disks or into the state */
function* copiesWithin(terms: Terms, candidate: Candidate, roomBytes: number): Planning<Copies | null> {
  const cost = yield* costOf(terms.facts, candidate);
  const bytes = bytesOf(terms, candidate, cost);
  if (bytes > roomBytes || !cost.hasRows || !mayFitProgress(terms.facts, candidate.reach)) return null;

  const abandonedBytes = terms.keepsExtended ? 0 : cost.extendedBytes;
  return { bytes, backlogUnits: candidate.reach.units, abandonedBytes, keepsUnread: keepsUnread(terms) };
}

const mayFitProgress = ({ log, lacksProgressRoom }: Facts, { position }: Reach): boolean =>
  !lacksProgressRoom || position === log.trimPoints[0]?.position;

function* costOf({ costs }: Facts, { position, reach }: Candidate): Planning<Cost> {
  const known = costs.find((cost) => cost.position === position && cost.queuesFrom === reach.position);
  return known ?? (yield { kind: 'cost', position, queuesFrom: reach.position, backlogUnits: reach.units });
}

/** Short disks and forced trims delete unread topics: these must never stop sends, nor outlast a backlog. */
const keepsUnread = ({ facts, goal }: Terms): boolean => !areShort(facts.disks) && !goal.isForced;

function bytesOf(terms: Terms, { reach }: Candidate, cost: Cost): number {
  const extendedBytes = terms.keepsExtended ? cost.extendedBytes : 0;
  const unreadBytes = keepsUnread(terms) ? cost.unreadBytes : 0;
  return reach.copyBytes + cost.waitingBytes + cost.deliveredBytes + extendedBytes + unreadBytes;
}

function trimOf(
  { position: wantedPosition, ...reason }: Goal,
  { position, reach }: Candidate,
  copies: Copies | null,
  isStep: boolean,
): Trim {
  return {
    kind: 'trim',
    ...reason,
    position,
    queuesFrom: reach.position,
    wantedPosition,
    copies,
    isStep,
    isOverdue: false,
  };
}

/** Whether this is a step that concerns only the first span, copies most of it, and deletes nothing that is kept. */
function deletesLittle({ isStep, isForced, position, queuesFrom, copies }: Trim, log: Log): boolean {
  if (!isStep || isForced || copies === null || copies.abandonedBytes > 0) return false;
  if (queuesFrom !== log.trimPoints[0]?.position) return false;
  return copies.bytes > COPIED_SHARES.usual * log.diskBytesBefore(position);
}

/** The reason to wait when no trim pays and fits: the largest part of the copies. */
function pinnedBy(cost: Cost, backlogBytes: number, isFull: boolean, wantedPosition: number): Wait {
  if (!cost.hasRows) return waitFor('relocationLimit', wantedPosition);

  const parts: readonly [WaitReason, number][] = [
    ['backlog', backlogBytes],
    ['delayedMessages', cost.waitingBytes],
    ['recentDeliveries', cost.deliveredBytes],
    ['extendedRetention', isFull ? 0 : cost.extendedBytes + cost.unreadBytes],
  ];
  const [reason] = parts.reduce((a, b) => (b[1] > a[1] ? b : a));

  const wait = waitFor(reason, wantedPosition);
  return reason === 'delayedMessages' ? { ...wait, topic: cost.waitingTopic } : wait;
}

// ---- 4. overdue trims -----------------------------------------------------------------------------------------------

/**
 * Plans a trim whose copies need not pay. Segments are overdue after MAX_AGE *periods* (`state/periods.ts`).
 *
 * A trim may have to copy a delivered batch whole, including its ended messages, and that copy stays for another
 * period. So segments are already overdue after one period if they have such a copy, or a batch that could become one
 * although some of its messages have ended.
 */
function* planOverdue(facts: Facts): Planning<Trim | null> {
  const { log, limits } = facts;
  const aged = agedTrimPoint(facts);
  if (aged === null) return null;

  const whole = yield* overdueTrim(facts, aged);
  if (whole !== null && (isOverdue(log, limits) || whole.hasSharedBatches)) return whole.trim;
  if (!log.hasDeliveredCopies(log.startPosition, aged)) return null;

  // The copies of messages that still wait lie behind them, and stay.
  const behind = log.trimPoints.find(({ position }) => !log.hasDeliveredCopies(position, aged)) as TrimPoint;
  return (yield* overdueTrim(facts, behind.position))?.trim ?? null;
}

/**
 * An overdue trim goes all the way to `position`, or is not made. If each check trimmed a part, a backlog of any size
 * would be copied in the end.
 * @returns null if its copies are too large
 */
function* overdueTrim(facts: Facts, position: number): Planning<{ trim: Trim; hasSharedBatches: boolean } | null> {
  const goal: Goal = { position, cause: 'age', isForced: false, isOfConsumed: false };
  const reach = (yield* reachesOf(facts, goal)).find((each) => each.position === position);
  if (reach === undefined) return null;

  const terms = { facts, goal, share: COPIED_SHARES.usual, keepsExtended: true, unpaidBytes: unpaidBytesOf(facts) };
  const candidate = { position, reach };
  if (!(yield* pays(terms, candidate))) return null;

  const copies = yield* copiesWithin(terms, candidate, facts.disks.roomBytes);
  if (copies === null) return null;

  const hasSharedBatches = reach.hasSharedBatches || (yield* costOf(facts, candidate)).hasSharedBatches;
  return { trim: { ...trimOf(goal, candidate, copies, false), isOverdue: true }, hasSharedBatches };
}

/**
 * The last trim point that is a period old; null if no trim can be overdue. Disks that need space have their own rules.
 */
function agedTrimPoint(facts: Facts): number | null {
  const { log, limits, disks } = facts;
  if (limits.isAgeSuspended || needsSpace(disks)) return null;
  return saved(log, trimPointBeyond(log, periodOf(limits.retentionMs), 0));
}

/** Whether the oldest segment is overdue by its age alone, whatever it contains. */
export const isOverdue = (log: Log, { retentionMs }: Limits): boolean =>
  trimPointBeyond(log, MAX_AGE * periodOf(retentionMs), 0) !== null;

/** Whether the oldest segment has been overdue for so long that its trim cannot just be under way. */
export const isLongOverdue = (log: Log, { retentionMs }: Limits): boolean =>
  trimPointBeyond(log, MAX_AGE * periodOf(retentionMs) + segmentMsOf(retentionMs), 0) !== null;

/** The bytes that an overdue trim may copy beyond those that pay; 0 if no trim can be overdue. */
const unpaidBytesOf = (facts: Facts): number =>
  agedTrimPoint(facts) === null ? 0 : Math.min(OVERDUE_SHARE * facts.disks.smallestBytes, MAX_OVERDUE_BYTES);

// ---- trim points ----------------------------------------------------------------------------------------------------

export const waitFor = (reason: WaitReason, wantedPosition: number | null): Wait => ({
  kind: 'wait',
  reason,
  wantedPosition,
});

/** The goal that removes the most; of equal ones, the first. */
const furthest = (...goals: readonly (Goal | null)[]): Goal | null =>
  goals.reduce((a, b) => ((b?.position ?? 0) > (a?.position ?? 0) ? b : a));

/**
 * The first trim point that is after all segments older than `ageMs`, and from which the log has at most `bytes`. For
 * both limits, 0 means none.
 * @returns null if the log keeps its start
 */
export function trimPointBeyond(
  log: Pick<Log, 'startPosition' | 'endPosition' | 'timeMs' | 'trimPoints' | 'bytesBetween'>,
  ageMs: number,
  bytes: number,
): number | null {
  let start = log.startPosition;
  for (const { position, logTimeMs } of log.trimPoints) {
    const isTooOld = ageMs > 0 && logTimeMs + ageMs < log.timeMs;
    const isTooLarge = bytes > 0 && log.bytesBetween(start, log.endPosition) > bytes;
    if (!isTooOld && !isTooLarge) break;
    start = position;
  }
  return start === log.startPosition ? null : start;
}

const trimPointByAge = ({ log, limits }: Facts): number | null =>
  limits.isAgeSuspended ? null : trimPointBeyond(log, limits.retentionMs, 0);

/** The first trim point at which a trim frees so much disk space, else the last; null for 0 bytes. */
export function trimPointFreeing(log: Log, bytes: number): number | null {
  if (bytes === 0) return null;

  const freesEnough = (at: number): boolean => log.diskBytesBefore((log.trimPoints[at] as TrimPoint).position) >= bytes;
  const first = firstWhere(0, log.trimPoints.length - 1, freesEnough);
  return log.trimPoints[first]?.position ?? null;
}

/** Before this position, the log is archived and its results are preserved. */
export const savedPosition = (log: Log): number => Math.min(log.archivedPosition, log.preservedPosition);

/** For a trim that can wait: the last trim point, up to `wanted`, before which the log is saved. */
function saved(log: Log, wanted: number | null): number | null {
  const limit = Math.min(wanted ?? 0, savedPosition(log));
  return log.trimPoints.findLast(({ position }) => position <= limit)?.position ?? null;
}

const lastUnreferred = (log: Log, upTo: number): number | null =>
  log.trimPoints.findLast(({ position }) => position <= upTo && log.isUnreferred(position))?.position ?? null;
