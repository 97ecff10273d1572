import { History } from '../../archive/history.ts';
import { ArchiveMismatch } from '../../archive/read-log.ts';
import { planRestore } from '../../archive/restore/plan.ts';
import { checkSegmentBytes } from '../../archive/restore/source.ts';
import { surveyOf } from '../../archive/restore-points.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import { type ObjectStore, StoreError } from '../../io/object-store.ts';
import { within } from '../../io/waits.ts';
import { IdentityLost, LogCorrupt, LogRefused } from '../../log/errors.ts';
import type { Following } from '../../log/metadata/meta.ts';
import { MAX_TEXT } from '../../protocol/schema.ts';
import { RECOVER_NOTE, readRecoverNote } from '../../replica/membership/forced-recovery.ts';
import type { PeerIdentity } from '../../replica/membership/formation.ts';
import { decodeMembership } from '../../replica/membership/membership.ts';
import { Caller } from '../echo.ts';
import {
  ABANDONED_MS,
  type GroupRecord,
  type Handovers,
  PROMOTION_TERMS,
  recordOf,
  type Takeover,
} from '../handover.ts';
import { historyToFollow, isAddedGroup } from '../histories.ts';
import { Register } from '../register.ts';
import type { CopyReport, RoleReport } from '../report.ts';
import { storeWarning } from '../store-probe.ts';
import { ArchiveTail, isTooNew, tooNew } from './archive-tail.ts';
import type { FollowedLog, Promotion } from './followed-log.ts';
import { LogCopy, type LogCopyPorts } from './log-copy.ts';

/** Polls are rare, because listings of the store cost money. */
const POLL_MS = 1_000;
/** Polls are frequent during a handover, because no site serves meanwhile. */
const HANDOVER_POLL_MS = 100;
/** A standby replica whose read brings entries and has lasted this long is far from the archive's end. */
const LOADING_MS = 5_000;
/** Planning a load lists a whole history. After a failure, the next attempt waits this many times the time it took. */
const REPLAN_FACTOR = 10;
const MAX_REPLAN_MS = 60_000;

export interface StandbyReplicaPorts extends LogCopyPorts {
  readonly store: ObjectStore;
  /** The other configured replicas that answer at their peer ports, which standby replicas do not open. */
  askPeers(): Promise<readonly PeerIdentity[]>;
}

const isDamage = (error: unknown): error is Error => error instanceof LogCorrupt || error instanceof IdentityLost;

/** @param history the one that the directory has chosen; '': none yet */
function copyState(isFollowing: boolean, history: string): CopyReport['state'] {
  if (isFollowing) return 'following';
  return history === '' ? 'waiting' : 'loading';
}

/**
 * A replica of the standby, or an empty one that does not know yet which site serves. Each step derives its work from
 * the directory and the store, so a crash at any point only repeats some.
 */
export class StandbyReplica {
  readonly #ports: StandbyReplicaPorts;
  readonly #register: Register;
  readonly #copy: LogCopy;
  readonly #caller: Caller;
  readonly #startedMs: number;
  #tail: ArchiveTail | null = null;
  #record: GroupRecord | undefined;
  /** Monotonic time and last entry at which the running read began; null: none runs. */
  #reading: { readonly sinceMs: number; readonly afterIndex: number } | null = null;
  /** A read has come as far as the archive allows, with this log. */
  #caughtUp: FollowedLog | null = null;
  #finalFor = 0;
  #unplanned: { readonly error: unknown; readonly untilMs: number } | null = null;
  #problem = '';
  /** The problem is a full disk. */
  #isDiskFull = false;
  #wake: () => void = () => undefined;
  #hasProbed = false;
  #isStopped = false;

  constructor(ports: StandbyReplicaPorts) {
    this.#ports = ports;
    this.#register = new Register(ports.store, ports.io.clock, ports.config);
    this.#copy = new LogCopy(ports);
    this.#caller = new Caller(ports.store, ports.io.clock, ports.config);
    this.#startedMs = ports.io.clock.wallMs();
  }

  /** Whether it has a state of the other site that could serve. */
  get isReady(): boolean {
    return this.#copy.log?.isWhole === true;
  }

  /**
   * Its files are closed when it settles. Rejects if the directory cannot be used.
   * @returns true when the directory is a member's, and false after stop()
   */
  async run(): Promise<boolean> {
    this.#caller.start();

    try {
      while (!this.#isStopped) {
        const isMember = await this.#step().catch((error: unknown) => this.#survive(error));
        if (isMember) return true;

        const woken = new Promise<void>((wake) => {
          this.#wake = wake;
        });
        const isHandingOver = this.#record?.stop && this.#register.ageMs < ABANDONED_MS;
        const pollMs = isHandingOver ? HANDOVER_POLL_MS : POLL_MS;
        if (!this.#isStopped) await within(this.#ports.io.clock, pollMs, woken);
      }
      return false;
    } finally {
      this.#caller.close();
      await this.#copy.close();
    }
  }

  /** Also closes the store, so that no call to it delays the end of run(). */
  stop(): void {
    this.#isStopped = true;
    this.#copy.abort(new StoreError('the replica stops'));
    this.#ports.store.close();
    this.#wake();
  }

  report(): RoleReport & { readonly copy: CopyReport } {
    const { io, directory } = this.#ports;
    const { log } = this.#copy;
    const point = log?.point ?? { lastIndex: 0, lastChecksum: 0, endPosition: 0, logTimeMs: 0 };
    const status = this.#tail?.status;
    const idleUntilMs = status && status.lastIndex <= point.lastIndex ? status.completeUntilMs : 0;
    const completeUntilMs = Math.max(point.logTimeMs, idleUntilMs) || this.#startedMs;
    const history = directory.meta.following?.history ?? '';

    const reading = this.#reading;
    const isInLongRead = reading !== null && io.clock.monotonicMs() - reading.sinceMs > LOADING_MS;
    const isFar = isInLongRead && point.lastIndex > reading.afterIndex;
    const isFollowing = log !== null && log === this.#caughtUp && this.#isUsable(log) && !isFar;

    const { isHeard, error } = this.#caller;
    const copy = {
      state: copyState(isFollowing, history),
      incarnation: directory.meta.incarnation,
      history,
      point,
      lastTerm: log?.files.log.lastTerm ?? 0,
      lagMs: Math.max(0, Math.round(io.clock.wallMs() - completeUntilMs)),
      featureLevel: log?.files.state.featureLevel ?? 0,
      generation: log?.files.state.archive.generation ?? 0,
      finalFor: this.#finalFor,
      isComplete: this.#finalFor > 0 && log?.files.state.archive.supersededBy === this.#finalFor,
      groups: status?.groups.length ?? 0,
      isInLongRead,
      ...(this.#isDiskFull && { isDiskFull: true }),
      ...(isHeard !== undefined && { isHeard }),
      ...(error !== '' && { callError: error.slice(0, MAX_TEXT) }),
    } as const;
    return { problem: this.#problem, copy, member: null };
  }

  /** @returns whether the directory has become a member's */
  async #step(): Promise<boolean> {
    const { io, config, directory } = this.#ports;
    const { following } = directory.meta;
    if (following === undefined && (await this.#joinPeers())) return true;

    if (this.#copy.log === null && following !== undefined) {
      const recoverNote = await readRecoverNote(io.disk, config.dataDir);
      if (recoverNote !== null) return await this.#continueAlone();
      // The copy is opened before the store is asked, because a rollout must not depend on the store.
      if (following.history !== undefined && (await this.#copy.exists())) await this.#copy.open();
    }

    const now = await this.#register.read();
    const record = recordOf(now, config.brokerName);
    this.#record = record;
    if (record?.site === config.clusterId) return await this.#takeOver(record);

    const tail = await this.#chooseTail(record);
    if (tail === null) return await this.#withoutHistory(now);
    if (this.#finalFor !== record?.stop?.handover) await this.#follow(tail, record);
    return false;
  }

  async #survive(error: unknown): Promise<false> {
    this.#reading = null;
    if (this.#isStopped && error instanceof StoreError) return false;

    if (error instanceof StoreError) this.#setProblem(error.message);
    else if (isOutOfSpace(error)) this.#setProblem(await this.#copy.describeFullDisk(), true);
    else if (isDamage(error)) await this.#discard(error.message);
    else throw error;
    return false;
  }

  #setProblem(problem: string, isDiskFull = false): void {
    this.#isDiskFull = isDiskFull;

    const text = problem.slice(0, MAX_TEXT);
    if (text !== '' && text !== this.#problem) this.#ports.onEvent('standby waits', { reason: text });
    this.#problem = text;
  }

  #discard(reason: string): Promise<void> {
    this.#finalFor = 0;
    this.#tail = null;
    return this.#copy.discard(reason);
  }

  /** A log that was rewound has nothing of the serving site until a chunk has continued it. */
  #isUsable(log: FollowedLog): boolean {
    return log.isWhole && log.files.log.lastTerm >= (this.#record?.takeover?.term ?? 0);
  }

  // ---- following ----------------------------------------------------------------------------------------------------

  /**
   * The directory keeps its history until the next `standby rejoin`. A later one may be empty, or that of a mistaken
   * restore.
   */
  async #chooseTail(record: GroupRecord | undefined): Promise<ArchiveTail | null> {
    const { io, config, store, directory, onEvent } = this.#ports;
    const { following } = directory.meta;
    const isChosen = following?.history !== undefined && following.rejoin === (record?.rejoin ?? 0);
    if (isChosen && this.#tail !== null) return this.#tail;

    const history = isChosen ? await this.#history(following.history) : await historyToFollow(store, config, record);
    if (history === null) return null;

    checkSegmentBytes(history, config);
    if (following === undefined && !this.#hasProbed) await this.#probeStore();

    const chosen = { of: config.standbyOf, history: history.place.name, rejoin: record?.rejoin ?? 0 };
    const continuesCopy = await this.#continues(history, record?.takeover ?? null);
    if (continuesCopy) await directory.follow(chosen);
    else await this.#load(history, chosen, `its log does not lead into the history ${chosen.history}`);

    onEvent('standby follows', { history: history.url });
    this.#tail = new ArchiveTail(store, io.clock, history);
    return this.#tail;
  }

  /**
   * Only warns. An empty replica may replace one of a site that is in use, and following needs no conditional write.
   */
  async #probeStore(): Promise<void> {
    const { io, config, store, onEvent } = this.#ports;
    this.#hasProbed = true;

    const probeId = `${config.brokerName}-${config.replicaId}-${Math.round(io.clock.wallMs())}`;
    const reason = await storeWarning(store, config, probeId);
    if (reason !== null && !this.#isStopped) onEvent('store probe failed', { store: store.url, reason });
  }

  /** Whether the history can continue the copy. That of a former member is first set back to the takeover. */
  async #continues(history: History, takeover: Takeover | null): Promise<boolean> {
    const { following } = this.#ports.directory.meta;
    if (following === undefined || !(await this.#copy.exists())) return false;
    if (following.history !== undefined) return following.history === history.place.name;
    return takeover?.epoch === history.info.epoch && (await this.#copy.rewind(takeover.point));
  }

  async #load(history: History, following: Following, reason: string): Promise<void> {
    const start = await this.#startOf(history);
    this.#finalFor = 0;
    this.#tail = null;
    await this.#copy.begin(history, start, following, reason);
  }

  /** @returns the base of the segment at which a copy begins */
  async #startOf(history: History): Promise<number> {
    const { clock } = this.#ports.io;
    const beganMs = clock.monotonicMs();
    if (this.#unplanned !== null && beganMs < this.#unplanned.untilMs) throw this.#unplanned.error;

    try {
      const { plan, survey } = await planRestore(history, null);
      if (survey.newest !== null && isTooNew(survey.newest.chunk)) throw tooNew(history, survey.newest.chunk);
      return plan.start;
    } catch (error) {
      const nowMs = clock.monotonicMs();
      const waitMs = Math.min(REPLAN_FACTOR * (nowMs - beganMs), MAX_REPLAN_MS);
      this.#unplanned = { error, untilMs: nowMs + waitMs };
      throw error;
    }
  }

  async #follow(tail: ArchiveTail, record: GroupRecord | undefined): Promise<void> {
    const stop = record?.stop ?? null;
    const isForced = stop?.isForced === true;
    const log = await this.#copy.open();
    this.#finalFor = 0;
    if (!tail.isDue && !isForced) return;

    this.#reading = { sinceMs: this.#ports.io.clock.monotonicMs(), afterIndex: log.end.index };
    await tail.read(
      () => log.end,
      (groups) => log.append(groups),
      isForced || log !== this.#caughtUp,
    );
    await log.settled();
    this.#reading = null;

    this.#caller.echoed(tail.status?.echo);
    const { obstruction, successor } = tail;
    if (obstruction === null || obstruction.isLasting) this.#caughtUp = log;

    const replaced =
      successor &&
      `site ${tail.history.place.clusterId} has begun another history, ${successor}; \`ledgermq standby rejoin\` loads it`;
    // A forced promotion cannot wait for an obstruction to last.
    const cause = obstruction?.isLasting || isForced ? obstruction?.error.message : undefined;
    this.#setProblem([replaced, cause].filter((text) => text).join('; '));

    if (stop === null) {
      await this.#reloadIfStuck(tail, log);
      return;
    }

    const isFinal = this.#isUsable(log) && (isForced || log.files.state.archive.supersededBy === stop.handover);
    if (isFinal) this.#finalFor = stop.handover;
  }

  /** After a gap, the copy is kept until the archive has a restore point behind it. */
  async #reloadIfStuck({ history, obstruction, status }: ArchiveTail, log: FollowedLog): Promise<void> {
    const following = this.#ports.directory.meta.following as Following;
    const isAtEnd = obstruction === null && status !== null && status.lastIndex <= log.end.index;
    const doesNotFit = !this.#isUsable(log) && (isAtEnd || obstruction?.error instanceof ArchiveMismatch);
    if (doesNotFit) {
      await this.#load(history, following, 'its log does not fit the archive');
      return;
    }
    if (!obstruction?.isLasting) return;

    const { newest } = await surveyOf(history);
    const hasLaterStart = (newest?.start ?? 0) > log.end.position;
    if (hasLaterStart) await this.#load(history, following, obstruction.error.message);
  }

  async #history(name: string): Promise<History> {
    const { store, config } = this.#ports;
    const history = await History.open(store, { clusterId: config.standbyOf, brokerName: config.brokerName, name });
    if (history !== null) return history;

    throw new StoreError(
      `${store.url} has lost the history ${name} of site ${config.standbyOf}; \`ledgermq standby rejoin\` loads its newest one`,
    );
  }

  // ---- becoming a member --------------------------------------------------------------------------------------------

  async #withoutHistory(now: Handovers): Promise<boolean> {
    const { store, config, directory } = this.#ports;
    if (directory.meta.following === undefined && (await isAddedGroup(store, config, now))) return true;

    this.#setProblem(
      `no replica of broker group ${config.brokerName} answers at this site, and ${store.url} has no current log of it from site ${config.standbyOf}. If neither site has the group yet, start it at one site without standbyOf`,
    );
    return false;
  }

  /** This site serves the group. */
  async #takeOver({ takeover, generation }: GroupRecord): Promise<boolean> {
    const { config, directory } = this.#ports;
    const hasCopy = directory.meta.following !== undefined && (await this.#copy.exists());
    if (hasCopy) {
      const hasReached = takeover !== null && (await this.#reach(takeover));
      if (hasReached) return await this.#promote(takeover.point.lastIndex, { ...takeover, generation });
      await this.#discard('its log is not that of the promoted group');
    }

    this.#setProblem(
      `this site serves broker group ${config.brokerName}, but no other replica answers that this empty one could join`,
    );
    return await this.#joinPeers();
  }

  /**
   * @returns false if the copy is of no use. Rejects with a StoreError while the group may need it for its first
   * election
   */
  async #reach(takeover: Takeover): Promise<boolean> {
    try {
      const outcome = await this.#copy.reach(takeover, () => this.#history(takeover.history));
      if (outcome !== 'short') return outcome === 'reached';
      throw new StoreError(
        `the history ${takeover.history} ends before entry ${takeover.point.lastIndex}, at which this site was promoted`,
      );
    } catch (error) {
      if (!(error instanceof StoreError) || this.#isStopped) throw error;
      if (error instanceof ArchiveMismatch) return false;

      const peers = await this.#ports.askPeers();
      if (peers.some(({ hasLeader }) => hasLeader)) return false;
      throw error;
    }
  }

  /**
   * `raft recover`, for a site whose store is lost. The higher generation makes the leader claim the group if the store
   * returns.
   */
  async #continueAlone(): Promise<true> {
    const { config, directory } = this.#ports;
    const refuse = (why: string): never => {
      throw new LogRefused(
        `${config.dataDir} cannot be recovered: ${why}. To cancel the recovery, delete its file ${RECOVER_NOTE}`,
      );
    };

    // A member's start refuses this, too, but then the log would have the higher generation already.
    const peers = await this.#ports.askPeers();
    if (peers.some(({ hasLeader }) => hasLeader)) refuse('its broker group has a leader at this site');

    // The archive may be lost, so damage must not make it load again.
    const unlessDamaged = (error: unknown): Promise<never> =>
      isDamage(error) ? refuse(error.message) : Promise.reject(error);
    const log = (await this.#copy.exists()) ? await this.#copy.open().catch(unlessDamaged) : null;
    if (log?.isWhole !== true) return refuse('it has no complete log');

    const { state } = log.files;
    const membership = state.membership();
    const members = config.replicas.map((one) => ({
      ...one,
      incarnation: one.replicaId === config.replicaId ? directory.meta.incarnation : '',
    }));

    return await this.#promote(log.end.index, {
      generation: Math.max(state.archive.generation, state.archive.supersededBy) + 1,
      term: log.files.log.lastTerm + PROMOTION_TERMS,
      epoch: (membership === null ? 0 : decodeMembership(membership.body).epoch) + 1,
      isComplete: false,
      isSuspended: false,
      members,
    });
  }

  async #promote(afterIndex: number, promotion: Promotion): Promise<true> {
    const { directory, onEvent } = this.#ports;
    const log = await this.#copy.open();
    await log.promote(afterIndex, promotion);
    await this.#copy.close();

    const voters = promotion.members.filter(({ incarnation }) => incarnation !== '');
    const formedWith = Object.fromEntries(voters.map(({ replicaId, incarnation }) => [replicaId, incarnation]));
    await directory.join(formedWith);
    onEvent('standby promoted', { lastIndex: afterIndex, generation: promotion.generation });
    return true;
  }

  /**
   * An empty replica may start as a member once another one is. It can then never take part in forming the group again.
   */
  async #joinPeers(): Promise<boolean> {
    const peers = await this.#ports.askPeers();
    const hasMember = peers.some(({ formedWith }) => formedWith !== null);
    if (!hasMember) return false;

    await this.#ports.directory.join(null);
    return true;
  }
}
