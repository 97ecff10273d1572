import { crc32 } from '../../base/crc.ts';
import type { Clock } from '../../io/clock.ts';
import { type Disk, isOutOfSpace } from '../../io/disk.ts';
import { within } from '../../io/waits.ts';
import { type SnapshotMeta, snapshotName } from '../../log/metadata/snapshot-format.ts';
import type { SnapshotReceiver, SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { Log, LogBoundary } from '../../log/types.ts';
import type { Effects, RaftCore, ReplicaId, SnapshotRequest, SnapshotResponse } from '../../raft/types.ts';
import type { DerivedFiles } from '../derived.ts';
import { decodeMembership } from '../membership/membership.ts';
import type { PeerLinks } from '../peers/peer-links.ts';
import {
  decodeSnapshotSlice,
  encodeSnapshotSlice,
  SNAPSHOT_SLICE_HEAD_BYTES,
  type SnapshotSlice,
} from '../peers/peer-messages.ts';
import type { StateMachine } from '../types.ts';

const SLICE_BYTES = 256 * 1024;
/** Maximum number of bytes sent ahead of what the follower's disk has written. */
const WINDOW_BYTES = 16 * 1024 * 1024;
/**
 * Maximum number of bytes received but not written yet. The transfer of a leader that sends more is aborted, and
 * starts again.
 */
const MAX_UNWRITTEN_BYTES = 64 * 1024 * 1024;
/** A transfer without progress for this long is given up. A dead link ends it sooner. */
const MAX_SILENCE_MS = 10_000;

interface Sending {
  readonly index: number;
  /** Bytes that the follower has processed; null: it has not reported any yet. */
  writtenBytes: number | null;
  /** Wakes the transfer when it waits for the follower's disk. */
  resume: () => void;
}

/**
 * Leader: sends the snapshot at the log's start to a follower that is behind that start. The follower then gets every
 * retained group, so that its log becomes byte-identical and its queues complete.
 */
export class SnapshotSender {
  readonly #clock: Clock;
  readonly #store: SnapshotStore;
  readonly #links: Pick<PeerLinks, 'send' | 'sendSnapshotSlice'>;
  /** At most one transfer per follower. */
  readonly #sending = new Map<ReplicaId, Sending>();
  /** Snapshots that were sent completely. */
  sentCount = 0;

  constructor(clock: Clock, store: SnapshotStore, links: Pick<PeerLinks, 'send' | 'sendSnapshotSlice'>) {
    this.#clock = clock;
    this.#store = store;
    this.#links = links;
  }

  /** Ignores repeated requests while a transfer runs: Raft repeats them until it hears the outcome. */
  async send(request: SnapshotRequest): Promise<void> {
    const meta = this.#store.list().find(({ index }) => index === request.index);
    if (meta === undefined || this.#sending.has(request.to)) return;

    const transfer: Sending = { index: meta.index, writtenBytes: null, resume: () => undefined };
    this.#sending.set(request.to, transfer);

    try {
      this.#links.send(request);
      const totalBytes = this.#store.fileBytes(meta);
      const bytes = new Uint8Array(SLICE_BYTES);

      for (let offset = 0; offset < totalBytes;) {
        const hasCapacity = await this.#hasCapacity(transfer, offset);
        if (!hasCapacity) return;

        const readBytes = await this.#store.readSlice(meta, bytes, offset);
        const slice = bytes.subarray(0, readBytes);
        if (slice.length === 0 || this.#sending.get(request.to) !== transfer) return;

        const { index, term: lastTerm, position } = meta;
        const checksum = crc32(slice);
        const head = headOf({ term: request.term, index, lastTerm, position, offset, totalBytes, checksum });
        const isFlushed = await this.#flushed(request.to, head, slice);
        if (!isFlushed) return;

        offset += slice.length;
      }
      this.sentCount++;
    } catch (error) {
      // The snapshot is damaged, or retention deleted it during the transfer: Raft asks for the next one.
      if (this.#store.list().includes(meta) && !isOutOfSpace(error)) throw error;
    } finally {
      if (this.#sending.get(request.to) === transfer) this.#sending.delete(request.to);
    }
  }

  /** A follower has reported how much of the snapshot it has processed. */
  written(peer: ReplicaId, head: Uint8Array): void {
    const { index, offset } = decodeSnapshotSlice(head);
    const transfer = this.#sending.get(peer);
    if (transfer?.index !== index) return;

    transfer.writtenBytes = offset;
    transfer.resume();
  }

  /**
   * Stops the transfer when the follower has given up on the snapshot, for example for lack of space. The follower
   * would discard the rest.
   */
  answered({ from, success }: SnapshotResponse): void {
    if (!success) this.lost(from);
  }

  /** The link closed: its flush callback never comes, and a new request may start over. */
  lost(peer: ReplicaId): void {
    const transfer = this.#sending.get(peer);
    this.#sending.delete(peer);
    transfer?.resume();
  }

  /**
   * Waits for the follower's disk, which may be slower than its socket.
   * @returns false: no progress for so long that the follower gives up, too
   */
  async #hasCapacity(transfer: Sending, offset: number): Promise<boolean> {
    while (transfer.writtenBytes !== null && offset - transfer.writtenBytes > WINDOW_BYTES) {
      const { writtenBytes } = transfer;
      const resumed = Promise.withResolvers<void>();
      transfer.resume = resumed.resolve;
      await within(this.#clock, MAX_SILENCE_MS, resumed.promise);

      if (transfer.writtenBytes === writtenBytes) return false;
    }
    return true;
  }

  #flushed(to: ReplicaId, head: Uint8Array, slice: Uint8Array): Promise<boolean> {
    return new Promise((resolve) => {
      const isSent = this.#links.sendSnapshotSlice(to, head, slice, () => resolve(true));
      if (!isSent) resolve(false);
    });
  }
}

function headOf(slice: SnapshotSlice): Uint8Array {
  const head = new Uint8Array(SNAPSHOT_SLICE_HEAD_BYTES);
  encodeSnapshotSlice(slice, head, 0);
  return head;
}

export interface InstallerPorts {
  readonly disk: Disk;
  /** DIR/raft, which holds the note that an installation is under way. */
  readonly directory: string;
  readonly store: SnapshotStore;
  readonly log: Log;
  readonly raft: RaftCore;
  readonly stateMachine: StateMachine;
  readonly derived: DerivedFiles;
  /** Notifies the leader, in a slice without bytes, that this replica has processed the snapshot up to `offset`. */
  notifyWritten(to: ReplicaId, head: Uint8Array): void;
  /** Runs while no snapshot is taken and no derived file is written. */
  exclusive(work: () => Promise<void>): Promise<void>;
  /** The disk has no space for the snapshot. The leader sends it again. */
  lacksSpace(): void;
  /** Stops applying entries until installed(). */
  pauseApply(): void;
  /** Lowers the recorded durable end, which must not exceed the remaining log. */
  lowerDurableEnd(endPosition: number): Promise<void>;
  /** State, log and Raft core have all been set to this boundary. */
  installed(boundary: LogBoundary): void;
  failed(error: unknown): void;
}

interface Receiving {
  readonly from: ReplicaId;
  /** Term of the leader that sends it. */
  readonly term: number;
  readonly index: number;
  readonly receiver: SnapshotReceiver;
}

/** Follower: replaces its own log by the snapshot at the leader's log start. */
export class SnapshotInstaller {
  readonly #ports: InstallerPorts;
  #receiving: Receiving | null = null;
  #work: Promise<void> = Promise.resolve();
  /** Unfinished steps in #work. */
  #steps = 0;
  /** Bytes of the slices that wait for the disk. */
  #unwrittenBytes = 0;
  /** Bytes of the transfer at the last tick that saw progress. */
  #receivedBytes = 0;
  #receivedMs = 0;
  /** The old log is being replaced: any failure from here on is final. */
  #replacing = false;
  #stopped = false;

  constructor(ports: InstallerPorts) {
    this.#ports = ports;
  }

  /** A transfer or an installation is under way. It needs ticks, which also carry out its effects in Raft. */
  get isBusy(): boolean {
    return this.#steps > 0 || this.#receiving !== null;
  }

  begin(install: NonNullable<Effects['install']>): void {
    const { term } = this.#ports.raft;
    const { index, lastTerm } = install;

    // Report to the leader before using the disk: from then on it waits for this replica's progress.
    this.#notifyWritten(install.from, { term, index, lastTerm, position: 0, offset: 0, totalBytes: 0, checksum: 0 });

    this.#run(async () => {
      await this.#receiving?.receiver.abort();
      this.#receiving = null;

      try {
        const receiver = await this.#ports.store.receive();
        this.#receiving = { from: install.from, term, index: install.index, receiver };
        this.#receivedBytes = -1;
      } catch (error) {
        if (!isOutOfSpace(error)) throw error;
        this.#ports.raft.installFailed(install.index);
      }
    });
  }

  /** `head` and `bytes` are valid during the call only. */
  slice(from: ReplicaId, head: Uint8Array, bytes: Uint8Array): void {
    const slice = decodeSnapshotSlice(head);
    // A slice that is dropped here leaves a gap, which aborts the transfer.
    const isDropped = this.#unwrittenBytes + bytes.length > MAX_UNWRITTEN_BYTES;
    const copy = isDropped ? null : bytes.slice();
    const written = { ...slice, offset: slice.offset + bytes.length };
    this.#unwrittenBytes += copy?.length ?? 0;

    this.#run(async () => {
      if (copy !== null) await this.#take(from, slice, copy);
      // Report the slice in any case: the leader sends to the end, and starts again when it is asked to.
      this.#notifyWritten(from, written);
    });
  }

  async #take(from: ReplicaId, slice: SnapshotSlice, bytes: Uint8Array): Promise<void> {
    const receiving = this.#receiving;
    this.#unwrittenBytes -= bytes.length;
    if (receiving === null || slice.term < receiving.term) return;

    // A slice of another snapshot means that the leader trimmed its log further, or that another replica leads: the old
    // one will never be complete.
    const isOfOther = receiving.from !== from || receiving.index !== slice.index;
    if (isOfOther || crc32(bytes) !== slice.checksum || slice.offset !== receiving.receiver.receivedBytes) {
      await this.#abandon(receiving);
      return;
    }

    try {
      await receiving.receiver.write(bytes);
      if (receiving.receiver.receivedBytes < slice.totalBytes) return;

      this.#receiving = null;
      await this.#install(receiving.receiver);
    } catch (error) {
      // While nothing has changed yet, the leader is notified and tries again; on a full disk, until there is space.
      if (this.#replacing) throw error;
      const isDamaged = (error as Error).name === 'SnapshotDamagedError';
      if (!isDamaged && !isOutOfSpace(error)) throw error;

      if (isOutOfSpace(error)) this.#ports.lacksSpace();
      await this.#abandon(receiving);
    }
  }

  #notifyWritten(to: ReplicaId, slice: SnapshotSlice): void {
    this.#ports.notifyWritten(to, headOf(slice));
  }

  /**
   * Gives up a transfer without progress. Transfers may end silently, when retention deletes the snapshot at the
   * sender. The sender sends the next snapshot if it still leads, but another leader may not need to, and this replica
   * accepts no entries before the installation ends.
   */
  tick(nowMs: number): void {
    const receiving = this.#receiving;
    const receivedBytes = receiving?.receiver.receivedBytes ?? -1;

    if (receiving === null || receivedBytes !== this.#receivedBytes) {
      this.#receivedBytes = receivedBytes;
      this.#receivedMs = nowMs;
    } else if (nowMs - this.#receivedMs >= MAX_SILENCE_MS) {
      this.#receivedMs = nowMs;
      this.#run(async () => {
        if (this.#receiving === receiving) await this.#abandon(receiving);
      });
    }
  }

  lost(peer: ReplicaId): void {
    this.#run(async () => {
      if (this.#receiving?.from === peer) await this.#abandon(this.#receiving);
    });
  }

  async #abandon(receiving: Receiving): Promise<void> {
    this.#receiving = null;
    await receiving.receiver.abort();
    this.#ports.raft.installFailed(receiving.index);
  }

  async #install(receiver: SnapshotReceiver): Promise<void> {
    const { disk, directory } = this.#ports;
    await this.#ports.exclusive(async () => {
      // A crash from here on leaves a log that is neither the old nor the new one. The note makes the next start
      // discard it. It is written before the store lists the snapshot, which is useless without its log.
      const meta = await receiver.finish(async (whole) => {
        try {
          await writeInstallNote(disk, directory, whole);
        } catch (error) {
          if (isOutOfSpace(error)) await removeInstallNote(disk, directory);
          throw error;
        }

        this.#replacing = true;
        this.#ports.pauseApply();
      });

      await this.#replaceLog(meta);
      this.#replacing = false;
    });
  }

  async #replaceLog(meta: SnapshotMeta): Promise<void> {
    const { disk, directory, store, log, raft, stateMachine, derived } = this.#ports;
    const boundary = {
      index: meta.index,
      term: meta.term,
      position: meta.position,
      previousChecksum: meta.previousChecksum,
    };

    await this.#ports.lowerDurableEnd(0);
    await log.reset(boundary);
    await store.removeOthers(meta);
    await derived.truncateFrom(0);

    const state = await store.load(meta);
    await removeInstallNote(disk, directory);

    // Restore the state and its index in one step. A request in between would get a digest for the wrong index.
    stateMachine.restore(state);
    const restoredMembership = stateMachine.membership?.() ?? null;
    const membership =
      restoredMembership === null
        ? undefined
        : { index: restoredMembership.index, membership: decodeMembership(restoredMembership.body) };

    raft.installed(meta.index, meta.term, meta.position, membership);
    this.#ports.installed(boundary);
  }

  /** Waits for the running step. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#work;
  }

  #run(work: () => Promise<void>): void {
    this.#steps++;
    this.#work = this.#work
      .then(() => (this.#stopped ? undefined : work()))
      .catch((error: unknown) => {
        if (!this.#stopped) this.#ports.failed(error);
      })
      .finally(() => this.#steps--);
  }
}

const NOTE = 'installing';

async function writeInstallNote(disk: Disk, directory: string, meta: SnapshotMeta): Promise<void> {
  await disk.remove(`${directory}/${NOTE}`);

  const file = await disk.open(`${directory}/${NOTE}`, { access: 'readwrite', create: true });
  try {
    const text = JSON.stringify({ snapshot: snapshotName(meta) });
    await file.write(new TextEncoder().encode(text), 0);
    await file.sync();
  } finally {
    await file.close();
  }

  await disk.syncDirectory(directory);
}

/** Call it when the new log is whole, or when the old one is gone and its recorded durable end with it. */
export async function removeInstallNote(disk: Disk, directory: string): Promise<void> {
  await disk.remove(`${directory}/${NOTE}`);
  await disk.syncDirectory(directory);
}

/**
 * Cleans up after an installation that was cut short: deletes the old log and every snapshot but the received one,
 * which may be missing too. Entries committed here are safe without this replica: its leader's log begins behind them.
 * The note stays until the caller has removed what was derived from the old log, and its recorded durable end.
 * @returns whether there was such an installation
 */
export async function discardHalfInstalled(disk: Disk, dataDirectory: string): Promise<boolean> {
  // A process may have removed the note and been killed before that was synced. If a power loss restored the note, a
  // good log would be deleted.
  await disk.syncDirectory(`${dataDirectory}/raft`);

  const path = `${dataDirectory}/raft/${NOTE}`;
  if (!(await disk.exists(path))) return false;

  const received = await readNote(disk, path);
  if (received === null) {
    // The note is incomplete, so the installation had not changed anything yet.
    await removeInstallNote(disk, `${dataDirectory}/raft`);
    return false;
  }

  await disk.remove(`${dataDirectory}/outline`);
  await disk.remove(`${dataDirectory}/commitlog`);
  await disk.syncDirectory(dataDirectory);

  const snapshots = `${dataDirectory}/snapshot`;
  for (const name of await disk.list(snapshots)) {
    if (name !== received) await disk.remove(`${snapshots}/${name}`);
  }
  await disk.syncDirectory(snapshots);
  return true;
}

/** @returns name of the received snapshot; null when the note itself is incomplete */
async function readNote(disk: Disk, path: string): Promise<string | null> {
  const file = await disk.open(path, { access: 'read' });
  try {
    const bytes = new Uint8Array(Math.min(4096, await file.sizeBytes()));
    await file.read(bytes, 0);

    const note: unknown = JSON.parse(new TextDecoder().decode(bytes));
    if (typeof note !== 'object' || note === null || !('snapshot' in note)) return null;
    return typeof note.snapshot === 'string' ? note.snapshot : null;
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  } finally {
    await file.close();
  }
}
