import type { BrokerConfig } from '../../config.ts';
import type { Timer } from '../../io/clock.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import type { Io } from '../../io/io.ts';
import { sleep } from '../../io/waits.ts';
import { IdentityLost, LogCorrupt, LogShortened } from '../../log/errors.ts';
import {
  createMeta,
  FIRST_LEVEL_FORMAT,
  type Following,
  loadMeta,
  META_COPY_NAME,
  type Meta,
  type MetaPeer,
  replaceMeta,
} from '../../log/metadata/meta.ts';
import { copyAhead, copyMeta, loadAhead, repairMeta } from '../../log/metadata/meta-copy.ts';
import type { Log } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { LogDiverged } from '../../raft/follower.ts';
import { type GroupMembership, memberOf } from '../../replica/membership/membership.ts';
import { finishQuarantine, quarantine, STAYS } from '../../replica/recovery/quarantine.ts';
import type { RoleDirectory } from '../../standby/following/log-copy.ts';
import { findSegmentBytes, segmentBytesOf } from './own-segment-size.ts';

const INCARNATION_BYTES = 16;
/** Pause before a change that a full disk has refused is tried again. */
const NOTE_AGAIN_MS = 1_000;

/**
 * Whether recovery failed because the directory's contents cannot be trusted or repaired: entries acknowledged here may
 * be lost, or no replica has them intact.
 */
export function isUnreliable(error: unknown): error is IdentityLost | LogCorrupt {
  return error instanceof IdentityLost || error instanceof LogCorrupt;
}

/**
 * Refuses to start a group of one whose log has lost its end: no other replica could restore it.
 * @throws LogShortened
 */
export function refuseShortened(dataDir: string, { recovery, lastIndex }: Pick<Log, 'recovery' | 'lastIndex'>): void {
  if (!recovery.isShortened) return;
  throw new LogShortened(
    `the log in ${dataDir} ends at entry ${lastIndex}, but ${recovery.voteFloor} entries were stored: the end of its newest file was cut off or overwritten, and no other replica is known that has it. Restore the file, or run 'ledgermq raft recover' to continue without the lost entries. If the group does have other replicas, start them and move this directory away instead.`,
  );
}

type Voters = Required<Pick<Meta, 'others' | 'othersAsOf'>>;

/** The identity of the data directory: reads DIR/meta.json, and writes its changes one after the other. */
export class DataDirectory implements RoleDirectory {
  readonly #config: BrokerConfig;
  readonly #io: Io;
  readonly #event: ReportEvent;
  #meta: Meta | null = null;
  /** `othersAsOf` in meta.json while a full disk keeps newer voters out of it; null: meta.json is up to date. */
  #behindAt: number | null = null;
  #work: Promise<void> = Promise.resolve();
  /** The voters that meta.json is to have. */
  #wanted: Voters | null = null;
  #noteAgain: Timer | null = null;
  #isClosed = false;

  constructor(config: BrokerConfig, io: Io, event: ReportEvent) {
    this.#config = config;
    this.#io = io;
    this.#event = event;
  }

  /** Available after identify(). */
  get meta(): Meta {
    return this.#meta as Meta;
  }

  /**
   * Reads meta.json, or creates it in an empty directory. Rejects with LogForeign or LogRefused, and then leaves the
   * directory unchanged, or with a DiskError.
   */
  async identify(): Promise<void> {
    const { disk } = this.#io;
    const { dataDir, clusterId, brokerName, replicaId } = this.#config;
    const identity = { clusterId, brokerName, replicaId };
    if (await repairMeta(disk, dataDir, identity)) this.#event('meta.json mended', { directory: dataDir });
    const known = await loadMeta(disk, dataDir, identity);
    if (known === null) this.#meta = await createMeta(disk, dataDir, identity, this.#newIncarnation());
    else this.#meta = await finishQuarantine(disk, dataDir, known);
    const ahead = await loadAhead(disk, dataDir, this.meta);
    this.#behindAt = ahead === null ? null : this.newestMembershipIndex;
    this.#meta = ahead ?? this.meta;
    // A copy that is ahead is written again, too: its writer may have been killed before the sync.
    if (this.#behindAt === null) await copyMeta(disk, dataDir, this.meta);
    else await copyAhead(disk, dataDir, this.meta, this.#behindAt);
    if (this.meta.following?.isEmptying) await this.empty();
  }

  /** Available after findSegmentBytes(). */
  get segmentBytes(): number {
    return segmentBytesOf(this.meta);
  }

  /** Call it after identify(). Rejects with LogForeign if the setting contradicts the log, or with a DiskError. */
  async findSegmentBytes(): Promise<void> {
    const segmentBytes = await findSegmentBytes(this.#config, this.#io.disk, this.meta);
    if (segmentBytes !== this.segmentBytes) await this.#changeAtStart({ segmentBytes });
  }

  /** Remembers a member's setting `standbyOf`. Rejects with a DiskError. */
  async noteOtherSite(): Promise<void> {
    const { standbyOf } = this.#config;
    if (standbyOf === (this.meta.otherSite ?? '')) return;
    const noted = this.#work.then(() => this.#changeAtStart({ otherSite: standbyOf }));
    this.#work = noted.catch(() => undefined);
    await noted;
  }

  /** A full disk must not prevent the start. The next change of meta.json then stores this one, too. */
  async #changeAtStart(news: Partial<Meta>): Promise<void> {
    this.#meta = { ...this.meta, ...news };
    await this.#replace(this.meta).catch((error: unknown) => {
      if (!isOutOfSpace(error)) throw error;
    });
  }

  /** Whether this incarnation has stored entries or formed the group, so that its term and vote must exist. */
  get hasVoted(): boolean {
    const { formedWith, incarnation } = this.meta;
    return this.newestMembershipIndex > 0 || formedWith?.[this.#config.replicaId] === incarnation;
  }

  /**
   * Stops the replica after a failure. If its log diverged from the group's, notes that first, so that the next start
   * quarantines this log instead of failing again.
   */
  afterFailure(error: unknown, end: () => void): void {
    if (!(error instanceof LogDiverged)) {
      end();
      return;
    }
    this.#work = this.#work
      .then(async () => {
        await this.#change({ distrusted: error.message });
      })
      .catch((failure: unknown) => this.#event('divergence not noted', { error: String(failure) }))
      .then(end);
  }

  async formed(formedWith: Readonly<Record<string, string>>, segmentBytes = this.segmentBytes): Promise<void> {
    await this.#replace({ ...this.meta, formedWith, segmentBytes });
  }

  /**
   * Makes a feature level the directory's format, and waits for space if the disk is full. Rejects with any other
   * DiskError.
   * @returns false if the directory was closed before that
   */
  async markLevel(level: number): Promise<boolean> {
    while (!this.#isClosed) {
      const marked = this.#work.then(() =>
        this.meta.formatVersion < level ? this.#change({ formatVersion: level }) : undefined,
      );
      this.#work = marked.catch(() => undefined);
      try {
        await marked;
        return true;
      } catch (error) {
        if (!isOutOfSpace(error)) throw error;
      }
      await sleep(this.#io.clock, NOTE_AGAIN_MS);
    }
    return false;
  }

  /** Index of the newest membership that was noted in meta.json; 0: none. */
  get newestMembershipIndex(): number {
    return this.meta.othersAsOf ?? 0;
  }

  /**
   * Records the other voters in meta.json, so that the next start asks them even if damage hides the membership in the
   * log. On a full disk they go to its copy until there is space: a replica that waited for space could not free any.
   * Rejects with any other DiskError.
   */
  noteOthers(membership: GroupMembership, index: number): Promise<void> {
    this.#wanted = { others: votersBesides(membership, this.#config.replicaId), othersAsOf: index };
    return this.#note(this.#wanted, false);
  }

  #note(voters: Voters, isRepeated: boolean): Promise<void> {
    const noted = this.#work.then(async () => {
      const { others, othersAsOf } = this.meta;
      if (voters.othersAsOf === 0 && voters.others.length === 0 && othersAsOf === undefined) return;
      const isKnown = voters.othersAsOf === othersAsOf && JSON.stringify(others) === JSON.stringify(voters.others);
      if (isKnown && this.#behindAt === null) return;
      await this.#change(voters).catch(async (error: unknown) => {
        const isKept = isKnown || (!isRepeated && isOutOfSpace(error) && (await this.#keepInCopy(voters)));
        if (!isRepeated && !isKept) this.#event('other voters not noted', { error: String(error) });
        if (!isRepeated && !isOutOfSpace(error)) throw error;
        this.#noteLater();
      });
    });
    this.#work = noted.catch(() => undefined);
    return noted;
  }

  async #keepInCopy(voters: Voters): Promise<boolean> {
    const behindAt = this.#behindAt ?? this.newestMembershipIndex;
    const meta = { ...this.meta, ...voters };
    if (!(await copyAhead(this.#io.disk, this.#config.dataDir, meta, behindAt))) return false;
    this.#meta = meta;
    this.#behindAt = behindAt;
    return true;
  }

  #noteLater(): void {
    if (this.#isClosed) return;
    this.#noteAgain ??= this.#io.clock.setTimer(NOTE_AGAIN_MS, () => {
      this.#noteAgain = null;
      void this.#note(this.#wanted as Voters, true);
    });
  }

  /** Quarantines the directory's contents and gives the directory a new incarnation. Rejects like quarantine(). */
  async quarantine(reason: string): Promise<void> {
    const { disk, clock } = this.#io;
    const why = { reason, wallMs: clock.wallMs() };
    this.#meta = await quarantine(disk, this.#config.dataDir, this.meta, this.#newIncarnation(), why);
  }

  // ---- RoleDirectory ------------------------------------------------------------------------------------------------

  /**
   * A member becomes a standby replica that follows this site, with its log. It gets another incarnation, because that
   * log will lose its end.
   */
  retire(of: string): Promise<void> {
    const retired = this.#work.then(() => this.#takeRole({ following: { of }, incarnation: this.#newIncarnation() }));
    this.#work = retired.catch(() => undefined);
    return retired;
  }

  follow(following: Following, segmentBytes = this.segmentBytes): Promise<void> {
    return this.#takeRole({ following, segmentBytes });
  }

  async empty(): Promise<void> {
    const { disk } = this.#io;
    const { dataDir, standbyOf } = this.#config;
    const of = this.meta.following?.of ?? standbyOf;
    await this.#takeRole({ following: { of, isEmptying: true }, incarnation: this.#newIncarnation() });
    for (const name of await disk.list(dataDir))
      if (!STAYS.has(name) && name !== META_COPY_NAME) await disk.remove(`${dataDir}/${name}`);
    await disk.syncDirectory(dataDir);
    await this.follow({ of });
  }

  async join(formedWith: Meta['formedWith']): Promise<void> {
    if (this.meta.following !== undefined) await this.#takeRole({ formedWith });
  }

  /**
   * Drops all that concerns the former role. The format keeps older releases out, which would take a standby replica
   * for a member.
   */
  #takeRole(role: Partial<Meta>): Promise<void> {
    const { formatVersion, clusterId, brokerName, replicaId, incarnation } = this.meta;
    const identity = { clusterId, brokerName, replicaId, incarnation, segmentBytes: this.segmentBytes };
    return this.#replace({
      formatVersion: Math.max(formatVersion, FIRST_LEVEL_FORMAT),
      ...identity,
      formedWith: null,
      ...role,
    });
  }

  #change(news: Partial<Meta>): Promise<void> {
    return this.#replace({ ...this.meta, ...news });
  }

  async #replace(meta: Meta): Promise<void> {
    const { disk } = this.#io;
    this.#meta = await replaceMeta(disk, this.#config.dataDir, meta);
    this.#behindAt = null;
    await copyMeta(disk, this.#config.dataDir, this.#meta);
  }

  /** Resolves when all pending changes are written, except voters that the disk has no space for. */
  close(): Promise<void> {
    this.#isClosed = true;
    if (this.#noteAgain !== null) this.#io.clock.clearTimer(this.#noteAgain);
    return this.#work;
  }

  #newIncarnation(): string {
    const bytes = new Uint8Array(INCARNATION_BYTES);
    this.#io.random.fill(bytes);
    return Buffer.from(bytes).toString('hex');
  }
}

/** The voters other than `ownId`, with their addresses. */
function votersBesides(membership: GroupMembership, ownId: number): MetaPeer[] {
  const ids = [...new Set([...membership.voters, ...(membership.outgoing ?? [])])]
    .filter((id) => id !== ownId)
    .sort((a, b) => a - b);
  return ids.flatMap((id) => {
    const member = memberOf(membership, id);
    return member === undefined ? [] : [{ replicaId: id, host: member.host, port: member.port }];
  });
}
