import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import { LogCorrupt } from '../../log/errors.ts';
import { snapshotPosition } from '../../log/metadata/snapshot-format.ts';
import type { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { Log, LogBoundary, LogCursor, RecoveryDamage } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { LogDamage } from '../../protocol/operations/replicas.ts';
import type { ReplicaId } from '../../raft/types.ts';
import type { PeerLinks, RepairFrameHandlers } from '../peers/peer-links.ts';
import { untilOthersLead } from '../recovery/leader-question.ts';
import { LogRemainder } from '../recovery/log-remainder.ts';
import { LostEnd } from '../recovery/lost-end.ts';
import { firstHeadAtPeer } from '../recovery/lost-start.ts';
import { type FloorHolder, reaches, VoteFloorQuestion } from '../recovery/vote-floor.ts';
import { answerGroups, LogRepair, RepairStopped, type RepairView } from './repair.ts';
import { RepairKind, type RepairQuestion, RepairStatus } from './repair-frames.ts';
import { type OwnAnswer, RepairPeers } from './repair-peers.ts';
import { Scrub, type ScrubPace } from './scrub.ts';
import { answerHash, SliceComparer } from './slice-comparer.ts';
import { answerSnapshot, askForSnapshot, repairSnapshot } from './snapshot-repair.ts';

/** A read fails when it still finds the same position damaged after this many searches that repaired nothing. */
const MAX_TRIES = 8;
/**
 * How long a starting replica waits for a peer that has the groups missing from its last write. After that, it starts
 * under a vote floor.
 */
const BRIDGE_TIMEOUT_MS = 2_000;
/** Pause before the next check of damage that is not known to be committed yet. */
const UNCOMMITTED_RETRY_MS = 100;
/** While this many damages are under repair, reports from reads are dropped: the next read reports them again. */
const MAX_REPORTED = 64;
const NO_READ = { position: -1, tries: 0 };

export interface RepairServicePorts {
  readonly clock: Clock;
  /** All other voters of the group. */
  others(): readonly ReplicaId[];
  readonly bytesPerSecond: number;
  readonly scrub: ScrubPace;
  /** Opens the links to the peers, which are needed before the log is recovered. */
  linkUp(): Promise<PeerLinks>;
  readonly onEvent: ReportEvent;
  /** No replica has a good copy, or the disk failed: the replica stops. */
  failed(error: unknown): void;
}

/** The log of a running replica. */
export interface RunningLog {
  readonly log: Log;
  readonly snapshots: SnapshotStore;
  commitIndex(): number;
  appliedIndex(): number;
  /** @param done called with true if this replica leads and a majority has just confirmed it, else with false */
  confirmLeads(done: (leads: boolean) => void): void;
}

/**
 * Repairs the log of one replica, while it recovers and while it runs: finds damaged bytes, fetches good copies,
 * answers peers, and compares logs.
 *
 * A replica that waits to rejoin does not serve its old log, although others may need it. Repair waits for an operator
 * if the only healthy peer has deleted the damaged part, and the third replica has lost its directory.
 */
export class RepairService {
  readonly #ports: RepairServicePorts;
  readonly #repair: LogRepair;
  readonly #peers: RepairPeers;
  readonly #floor: VoteFloorQuestion;
  readonly #lostEnd: LostEnd;
  readonly #comparer: (log: Log) => SliceComparer;
  #links: PeerLinks | null = null;
  #view: RepairView | null = null;
  #running: RunningLog | null = null;
  #snapshots: SnapshotStore | null = null;
  #remainder: LogRemainder | null = null;
  #scrub: Scrub | null = null;
  #compared: SliceComparer | null = null;
  #lastRead = NO_READ;
  /** Damage under repair: position → reason. Its size is bounded by the waiting reads and MAX_REPORTED. */
  readonly #damaged = new Map<number, string>();
  #stopped = false;

  constructor(ports: RepairServicePorts) {
    this.#ports = ports;
    const { clock, onEvent } = ports;

    this.#peers = new RepairPeers({
      clock,
      links: {
        sendRepair: (...args) => this.#links?.sendRepair(...args) ?? false,
        repairPeers: () => this.#links?.repairPeers() ?? [],
      },
      answer: (question) => this.#answer(question),
      failed: (error) => this.#failed(error),
    });

    this.#repair = new LogRepair({
      clock,
      peers: this.#peers,
      others: ports.others,
      bytesPerSecond: ports.bytesPerSecond,
      onEvent,
    });

    this.#floor = new VoteFloorQuestion({ clock, peers: this.#peers, others: ports.others, onEvent });
    this.#lostEnd = new LostEnd(this.#repair.counts, onEvent);
    this.#comparer = (log) => new SliceComparer({ log, peers: this.#peers, onEvent });
  }

  /** Exchanges questions and answers over these links. */
  link(links: PeerLinks): void {
    this.#links = links;
    const handlers: RepairFrameHandlers = {
      onFrame: (peer, type, head, bytes) => this.#peers.onFrame(peer, type, head, bytes),
      onLost: (peer) => this.#peers.onLost(peer),
    };
    links.repair = handlers;
  }

  /** For CommitLog.open(): repairs the log before this replica relies on it. */
  async recovering({ verifier, from, damage, committedIndex }: RecoveryDamage): Promise<void> {
    const all = (): number => Number.MAX_SAFE_INTEGER;
    this.#view = {
      verifier,
      committedIndex: () => committedIndex,
      lastIndex: all,
      givenIndex: all,
      isNeeded: () => true,
    };

    await this.#ports.linkUp();
    await this.#watched(damage, () => this.#repair.repairRange(this.#view as RepairView, from, damage.position));
  }

  /** For CommitLog.open(): replaces an apparently torn last write by a peer's groups, if this log continues them. */
  async bridging({ verifier, from, committedIndex }: RecoveryDamage, laterIndex: number): Promise<boolean> {
    const all = (): number => Number.MAX_SAFE_INTEGER;
    this.#view = {
      verifier,
      committedIndex: () => committedIndex,
      lastIndex: () => laterIndex,
      givenIndex: all,
      isNeeded: () => true,
    };

    await this.#ports.linkUp();
    return this.#repair.bridge(this.#view, from, BRIDGE_TIMEOUT_MS);
  }

  /**
   * Waits until another replica leads with a majority of the others. Used when the data here cannot be relied upon.
   * Rejects with RepairStopped.
   */
  async untilOthersLead(): Promise<ReplicaId> {
    await this.#ports.linkUp();
    return untilOthersLead({ clock: this.#ports.clock, peers: this.#peers, onEvent: this.#ports.onEvent });
  }

  /** Peers may fetch snapshots from now on, even while this replica recovers. */
  opened(store: SnapshotStore): void {
    this.#snapshots = store;
  }

  /** Fetches a snapshot at a segment's head that recovery needs. @returns false when no peer has it */
  async recoverSnapshot(store: SnapshotStore, position: number): Promise<boolean> {
    await this.#ports.linkUp();
    return repairSnapshot(this.#ports, this.#peers, store, position);
  }

  /** See RecoveryRepair. */
  async lostStart(heads: readonly LogBoundary[]): Promise<LogBoundary | null> {
    const { index, position } = heads[0] as LogBoundary;
    this.#ports.onEvent('log damaged', { index: index + 1, position, fault: 'the oldest segment files are missing' });
    await this.#ports.linkUp();
    return firstHeadAtPeer(this.#ports, this.#peers, heads);
  }

  /** The log is recovered: reports it if its end is lost. */
  recovered(log: Log): void {
    this.#lostEnd.recovered(log.recovery, log.lastIndex);
  }

  /** The replica runs: reads that find damage wait for its repair, and the scrub looks for more. */
  run(running: RunningLog): void {
    const { log } = running;
    this.#running = running;
    this.#snapshots = running.snapshots;

    const lastIndex = (): number => Math.min(running.commitIndex(), log.durableIndex);
    // Only committed groups are repaired, because others may be truncated and rewritten in place. Peers may fetch more:
    // under a vote floor, whole groups behind the log's end may be the last good copy.
    const givenIndex = (): number => Math.max(log.durableIndex, log.recovery.voteFloor);
    const isNeeded = (index: number): boolean => {
      const next = running.appliedIndex() + 1;
      return index >= (log.groupAt(next)?.firstIndex ?? next);
    };
    // A leader's first append moves the commit index at once, but truncates the files a moment later. Until then they
    // still have the old tail.
    this.#view = { verifier: log.verifier, committedIndex: lastIndex, lastIndex, givenIndex, isNeeded };

    log.onDamage = (damage) => this.#onDamage(damage);
    log.compressor.onDamage = (fromPosition, toPosition) => this.#repairClosed(fromPosition, toPosition);

    this.#compared = this.#comparer(log);
    this.#scrub = new Scrub({
      clock: this.#ports.clock,
      log,
      ...this.#ports.scrub,
      comparer: this.#compared,
      lastIndex,
      repair: (cursor) => this.#repairFrom(cursor),
      passed: () => this.#scrubSnapshots(),
      idle: () => this.#askForDamagedSnapshots(),
      failed: (error) => this.#failed(error),
    });

    this.#scrub.start();
  }

  /** For the running log: see VoteFloorQuestion and LogRemainder. */
  watchFloor(holder: FloorHolder): void {
    const noteLifted = (): void => {
      if (holder.floor().index === 0) this.#lostEnd.restored();
    };
    noteLifted();
    if (holder.floor().index === 0) return;

    const { log } = this.#running as RunningLog;
    const { clock, others } = this.#ports;
    this.#remainder = new LogRemainder({ clock, log, peers: this.#peers, others, asked: this.#repair.withoutBridge });

    const lower: FloorHolder['lower'] = (floor) => {
      this.#lostEnd.givenUp();
      holder.lower(floor);
    };
    this.#floor.ask({ ...holder, lower }).then(noteLifted, (error: unknown) => this.#failed(error));
    this.#remainder.watch().catch((error: unknown) => this.#failed(error));
  }

  /** A read found the bytes at `position` damaged and did not serve them. */
  reportDamage(position: number): void {
    if (this.#running === null) return;
    if (this.#damaged.has(position) || this.#damaged.size >= MAX_REPORTED) return;

    this.#repairAt(position, 'damaged entry').catch((error: unknown) => this.#failed(error));
  }

  /** The most recently found damages, oldest first. */
  damages(): readonly LogDamage[] {
    return this.#repair.found;
  }

  get counts() {
    return {
      ...this.#repair.counts,
      scrubbedBytes: this.#scrub?.bytes ?? 0,
      scrubPasses: this.#scrub?.passes ?? 0,
      scrubPassAgeMs: this.#scrub?.passAgeMs ?? null,
      slicesCompared: this.#compared?.compared ?? 0,
      differences: this.#compared?.differences ?? 0,
      damagedNow: this.#damaged.size,
    };
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#repair.stop();
    this.#floor.stop();
    this.#remainder?.stop();
    this.#peers.stop();
    if (this.#running !== null) this.#running.log.onDamage = null;
    await this.#scrub?.stop();
  }

  /**
   * A cold read waits for this repair. If it reports the same position again at once, the damage may begin earlier:
   * search from further back.
   */
  async #onDamage(damage: LogCorrupt): Promise<void> {
    const view = this.#view as RepairView;
    const { index } = await view.verifier.cursorBefore(damage.position);
    if (index >= view.lastIndex()) {
      // A leader may read groups for a follower before it knows that they are committed. Only committed groups may be
      // repaired, so wait for that.
      if (this.#stopped) throw new RepairStopped('stopped');
      await sleep(this.#ports.clock, UNCOMMITTED_RETRY_MS);
      return;
    }

    const { position, tries } = this.#lastRead;
    this.#lastRead = { position: damage.position, tries: position === damage.position ? tries + 1 : 0 };
    if (this.#lastRead.tries > MAX_TRIES) throw damage;

    const before = this.#repair.counts.repairs;
    await this.#repairAt(damage.position, damage.message, this.#lastRead.tries);
    if (this.#repair.counts.repairs > before) this.#lastRead = NO_READ;
  }

  async #repairAt(position: number, reason: string, stepsBack = 0, toPosition?: number): Promise<void> {
    const view = this.#view as RepairView;
    this.#damaged.set(position, reason);
    try {
      const from = await view.verifier.cursorBefore(position, stepsBack);
      await this.#repair.repairRange(view, from, toPosition ?? view.verifier.repairEnd(position));
    } finally {
      this.#damaged.delete(position);
    }
  }

  /**
   * Without a good copy, the segment just stays uncompressed: no reader needs its bytes yet.
   * @returns whether anything was repaired
   */
  async #repairClosed(fromPosition: number, toPosition: number): Promise<boolean> {
    if (this.#stopped) return false;

    const before = this.#repair.counts.repairs;
    await this.#repairAt(fromPosition, 'found by the compressor', 0, toPosition).catch((error: unknown) => {
      if (!(error instanceof LogCorrupt)) this.#failed(error);
    });
    return this.#repair.counts.repairs > before;
  }

  async #repairFrom(cursor: LogCursor): Promise<LogCursor> {
    this.#damaged.set(cursor.endPosition, 'found by the scrub');
    try {
      return await this.#repair.repairRange(this.#view as RepairView, cursor, cursor.endPosition);
    } finally {
      this.#damaged.delete(cursor.endPosition);
    }
  }

  async #watched(damage: LogCorrupt, work: () => Promise<unknown>): Promise<void> {
    this.#damaged.set(damage.position, damage.message);
    try {
      await work();
    } finally {
      this.#damaged.delete(damage.position);
    }
  }

  async #scrubSnapshots(): Promise<void> {
    const { snapshots } = this.#running as RunningLog;
    for (const meta of snapshots.list()) {
      if (this.#stopped) return;

      const isWhole = await snapshots.isWhole(meta);
      if (!isWhole) this.#ports.onEvent('snapshot damaged', { index: meta.index, position: meta.position });
    }

    await this.#askForDamagedSnapshots();
  }

  /** Also asks for the snapshots that earlier passes found damaged, and that no peer has provided so far. */
  async #askForDamagedSnapshots(): Promise<void> {
    const { snapshots, log } = this.#running as RunningLog;
    for (const name of snapshots.damaged()) {
      const position = snapshotPosition(name);
      if (position >= log.start.position) {
        await askForSnapshot(this.#ports, this.#peers, snapshots, position);
      }
    }
  }

  async #answer({ kind, a, b }: Omit<RepairQuestion, 'id'>): Promise<OwnAnswer> {
    const view = this.#view;
    if (kind === RepairKind.floor) return this.#answerFloor(a, b);

    if (kind === RepairKind.leads) {
      const running = this.#running;
      if (running === null) return { status: RepairStatus.missing };

      const leads = await new Promise<boolean>((resolve) => running.confirmLeads(resolve));
      return { status: leads ? RepairStatus.ok : RepairStatus.missing };
    }

    if (kind === RepairKind.snapshot) {
      // A recovering replica may have the snapshot. After the answer `missing`, the asking peer would give up.
      if (this.#snapshots === null) return { status: RepairStatus.busy };
      return answerSnapshot(this.#snapshots, a, b);
    }

    if (view === null) return { status: RepairStatus.busy };
    if (kind === RepairKind.groups) return answerGroups(view, a, b, (position) => this.reportDamage(position));
    if (kind === RepairKind.hash && this.#running !== null) {
      return answerHash(this.#running.log, a, b, view.committedIndex());
    }
    return { status: RepairStatus.missing };
  }

  #answerFloor(index: number, term: number): OwnAnswer {
    // The end of this log is unknown while it recovers, and while whole groups behind its end may still join it.
    if (this.#running === null || this.#remainder?.isOpen === true) return { status: RepairStatus.busy };

    const { log } = this.#running;
    const end = { index: log.durableIndex, term: log.termAt(log.durableIndex) };
    const status = reaches(end, { index, term }) ? RepairStatus.ok : RepairStatus.missing;
    return { status, a: end.index, b: end.term };
  }

  #failed(error: unknown): void {
    if (!this.#stopped && !(error instanceof RepairStopped)) this.#ports.failed(error);
  }
}
