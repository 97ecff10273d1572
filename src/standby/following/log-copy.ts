import type { History } from '../../archive/history.ts';
import { readLog } from '../../archive/read-log.ts';
import { formatSize } from '../../base/units.ts';
import { HardStateFile } from '../../log/metadata/hard-state.ts';
import type { Following, Meta } from '../../log/metadata/meta.ts';
import { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import { NOTHING_STORED } from '../../replica/durable-state.ts';
import type { LogPoint, Takeover } from '../handover.ts';
import { FollowedLog, type FollowedLogPorts, rewind } from './followed-log.ts';

/** The role and the identity of a data directory. Each change is durable when it resolves. */
export interface RoleDirectory {
  readonly meta: Meta;
  readonly segmentBytes: number;
  /** @param segmentBytes only an empty directory can take another size */
  follow(following: Following, segmentBytes?: number): Promise<void>;
  /** Deletes the data, and takes another incarnation. The directory follows no history afterwards. */
  empty(): Promise<void>;
  /** Makes it a member's directory. @param formedWith null: its peers will tell */
  join(formedWith: Meta['formedWith']): Promise<void>;
}

export interface LogCopyPorts extends FollowedLogPorts {
  readonly directory: RoleDirectory;
}

/** A standby replica's copy of the other site's log: makes it, opens it, sets it back and discards it. */
export class LogCopy {
  readonly #ports: LogCopyPorts;
  #log: FollowedLog | null = null;
  #isApplied = false;

  constructor(ports: LogCopyPorts) {
    this.#ports = ports;
  }

  /** null unless the copy is open and its log has been applied. */
  get log(): FollowedLog | null {
    return this.#isApplied ? this.#log : null;
  }

  exists(): Promise<boolean> {
    const { io, config } = this.#ports;
    return this.#log === null ? io.disk.exists(`${config.dataDir}/commitlog`) : Promise.resolve(true);
  }

  async open(): Promise<FollowedLog> {
    this.#log ??= new FollowedLog(await this.#ports.openFiles(), this.#ports);
    await this.#log.settled();
    this.#isApplied = true;
    return this.#log;
  }

  /** Names the cause and the remedy. Rejects with a DiskError. */
  async describeFullDisk(): Promise<string> {
    const { io, config } = this.#ports;
    if (this.#log?.isFreeingSpace === true)
      return 'its disk is full until it has deleted or compressed old segments; try again in a moment';

    const { totalBytes, freeBytes } = await io.disk.space(config.dataDir);
    const log = this.#log?.files.log;
    const usedBytes = totalBytes - freeBytes;
    const logBytes = Math.min(usedBytes, log?.diskBytes(log.start.position, log.endPosition) ?? 0);
    const use =
      log === undefined
        ? ''
        : `: the log takes ${formatSize(logBytes)}, and other files ${formatSize(usedBytes - logBytes)}`;
    return `its disk of ${formatSize(totalBytes)} is full${use}. Remove files that are not LedgerMQ's, or enlarge it: it needs at least the size of the disks of site ${config.standbyOf}`;
  }

  /** Ends a long replay. */
  abort(error: Error): void {
    this.#log?.abort(error);
  }

  async close(): Promise<void> {
    const log = this.#log;
    this.#log = null;
    this.#isApplied = false;
    await log?.close();
  }

  async discard(reason: string): Promise<void> {
    if (await this.exists()) this.#ports.onEvent('standby loads again', { reason });
    await this.close();
    await this.#ports.directory.empty();
  }

  /**
   * Begins a copy where a restore would. A former one is discarded only when the snapshot has arrived, which also
   * proves the key.
   * @param start base of the first segment
   */
  async begin(history: History, start: number, following: Following, reason: string): Promise<FollowedLog> {
    const { io, config, directory, onEvent } = this.#ports;
    const head = start === 0 ? null : await history.snapshot(start);
    await this.discard(reason);
    const { segmentBytes } = history.info;
    const isAdopted = segmentBytes !== directory.segmentBytes;
    await directory.follow(following, segmentBytes);
    if (isAdopted) onEvent('segment size adopted', { segmentBytes });

    for (const name of ['raft', 'snapshot']) await io.disk.mkdir(`${config.dataDir}/${name}`);
    // Recovery refuses a log that begins at a snapshot, but has no hard state.
    const hardState = await HardStateFile.open(io.disk, `${config.dataDir}/raft`);
    await hardState.save(NOTHING_STORED).finally(() => hardState.close());
    if (head !== null)
      await (await SnapshotStore.open(io.disk, `${config.dataDir}/snapshot`)).save(head.meta, head.state);
    return await this.open();
  }

  /** See rewind(). */
  async rewind(point: LogPoint): Promise<boolean> {
    await this.close();
    return await rewind(this.#ports, point);
  }

  /**
   * Makes the log end where the former site's part of the promoted log does. Rejects with a StoreError if the archive
   * is needed for that, and fails.
   * @returns `short` if the archive ends before; `other` if this copy cannot be used
   */
  async reach({ point, term }: Takeover, history: () => Promise<History>): Promise<'reached' | 'short' | 'other'> {
    let log = await this.open();
    // An interrupted promotion.
    if (log.files.log.termAt(point.lastIndex + 1) === term) return 'reached';
    if (log.end.index > point.lastIndex) {
      if (!(await this.rewind(point))) return 'other';
      log = await this.open();
    }
    if (log.end.index < point.lastIndex) {
      for await (const groups of readLog(await history(), log.end, point.lastIndex))
        await log.append(groups.filter(({ header }) => header.lastIndex <= point.lastIndex));
    }
    if (log.end.index < point.lastIndex) return 'short';
    return log.end.previousChecksum === point.lastChecksum && log.isWhole ? 'reached' : 'other';
  }
}
