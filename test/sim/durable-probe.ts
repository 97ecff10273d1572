import { readU32 } from '../../src/base/bytes.ts';
import { forEachEntry, newEntryView, readGroupHeader, verifyGroup } from '../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES, GROUP_MAGIC, Group } from '../../src/log/layout.ts';
import { decodeHardState } from '../../src/log/metadata/hard-state.ts';
import { decodeRecord } from '../../src/log/recovery/ring.ts';
import { messageIdHighText } from '../../src/protocol/message-id.ts';
import { batchChecksum, batchCount, batchIdHigh, batchIdLow } from '../../src/protocol/record-batch.ts';
import { decodeMembership, type GroupMembership } from '../../src/replica/membership/membership.ts';
import { bringsMessages, EntryType } from '../../src/replica/types.ts';
import type { MembershipDisks } from './checkers/memberships.ts';
import type { DurableView } from './checkers/synced.ts';
import type { DiskWatcher, SimDisk } from './disk.ts';
import { RING } from './ring-rot.ts';

const SNAPSHOTS = '/data/snapshot';

interface DurableGroup {
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** Its segment, or the ring until the segment has it. */
  path: string;
  /** Header checksum. It is chained to all earlier groups, so it identifies the group. */
  readonly checksum: number;
  readonly batches: readonly number[];
  readonly memberships: readonly DurableMembership[];
}

export interface DurableMembership {
  readonly index: number;
  /** Checksum of the entry's body. */
  readonly checksum: number;
  readonly membership: GroupMembership;
}

/** Data that is certainly durable on one machine's disk. */
class MachineImage {
  groups: DurableGroup[] = [];
  /** Number of durable entries with a batch, by the batch's checksum. */
  readonly batches = new Map<number, number>();
  /** Memberships in the log, ascending. */
  readonly memberships: DurableMembership[] = [];
  /**
   * Start of a group whose end is not durable yet, by file. Recovery writes in chunks that need not be whole groups.
   */
  readonly unfinished = new Map<string, number>();
  term = 0;
  votedFor = 0;
  /** End position up to which this machine has recorded its log as durable. */
  recordedEnd = 0;
  #hardStateSequence = 0;

  hardState(bytes: Uint8Array): void {
    const slot = decodeHardState(bytes);
    if (typeof slot === 'string' || slot.sequence < this.#hardStateSequence) return;
    this.#hardStateSequence = slot.sequence;
    this.term = slot.state.term;
    this.votedFor = slot.state.votedFor;
    this.recordedEnd = slot.state.durableEndPosition;
  }

  /** @returns false if the log has the group already: recovery rewrites existing groups */
  put(group: DurableGroup): boolean {
    if (this.holds(group)) {
      if (group.path !== RING) (this.#find(group.firstIndex) as DurableGroup).path = group.path;
      return false;
    }
    while (this.groups.length > 0 && (this.groups.at(-1) as DurableGroup).lastIndex >= group.firstIndex) this.#drop();
    this.groups.push(group);
    for (const batch of group.batches) this.batches.set(batch, (this.batches.get(batch) ?? 0) + 1);
    this.memberships.push(...group.memberships);
    return true;
  }

  /** A record without a copy gives up the copies before it. */
  dropCopies(): void {
    while (this.groups.at(-1)?.path === RING) this.#drop();
  }

  /** Whether entries are missing between the end of the log and a group that begins with `firstIndex`. */
  isGap(firstIndex: number): boolean {
    const last = this.groups.at(-1);
    return last !== undefined && firstIndex > last.lastIndex + 1;
  }

  beginsAnew(): void {
    this.groups = [];
    this.batches.clear();
    this.memberships.length = 0;
  }

  holds({ firstIndex, checksum }: DurableGroup): boolean {
    return this.#find(firstIndex)?.checksum === checksum;
  }

  #find(firstIndex: number): DurableGroup | undefined {
    let [low, high] = [0, this.groups.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.groups[middle] as DurableGroup).firstIndex < firstIndex) low = middle + 1;
      else high = middle;
    }
    const found = this.groups[low];
    return found?.firstIndex === firstIndex ? found : undefined;
  }

  #drop(): void {
    const dropped = this.groups.pop() as DurableGroup;
    this.memberships.length -= dropped.memberships.length;
    for (const batch of dropped.batches) {
      const count = (this.batches.get(batch) ?? 1) - 1;
      if (count === 0) this.batches.delete(batch);
      else this.batches.set(batch, count);
    }
  }
}

/** Position of the newest state snapshot on a disk: the log before it is known to be whole and durable. */
export function newestSnapshotPosition(disk: SimDisk): number {
  const newest = snapshotPaths(disk).at(-1);
  return newest === undefined ? 0 : positionOfSnapshot(newest);
}

export const positionOfSnapshot = (path: string): number =>
  Number(path.slice(SNAPSHOTS.length + 1, SNAPSHOTS.length + 21));

/** Whole snapshots with a durable name, oldest first. */
export function snapshotPaths(disk: SimDisk): string[] {
  return disk.paths(SNAPSHOTS).filter((path) => /\/\d{20}-\d+$/.test(path) && disk.nameIsDurable(path));
}

/** Index of the newest state snapshot whose name is durable: it got that name after its bytes were synced. */
function newestSnapshot(disk: SimDisk): number {
  let newest = 0;
  for (const path of snapshotPaths(disk)) newest = Math.max(newest, Number(path.slice(path.lastIndexOf('-') + 1)));
  return newest;
}

/**
 * Follows the durable writes of every disk, in the formats of docs/internals/formats.md. When data is acknowledged, the
 * probe knows which disks have it, without asking the broker.
 */
export class DurableProbe implements Omit<DurableView, 'deciders'>, MembershipDisks, DiskWatcher {
  readonly #machines = new Map<SimDisk, MachineImage>();
  readonly #byReplica = new Map<number, { readonly disk: SimDisk; readonly image: MachineImage }>();
  readonly #view = newEntryView();
  /** Log index of each batch by checksum, as last written on any disk. */
  readonly #indexOf = new Map<number, number>();
  /** Message ids (range of the low halves) and checksum of each batch, by client. */
  readonly #idsOf = new Map<string, { readonly from: number; readonly to: number; readonly checksum: number }[]>();
  /** Called when a membership becomes durable on a disk; `before` is the previous one in that log. */
  onMembership: (now: DurableMembership, before: DurableMembership | null) => void = () => undefined;

  /** Starts to follow a replica's disk. An earlier disk of the replica no longer counts. */
  watch(replicaId: number, disk: SimDisk): void {
    const image = new MachineImage();
    this.#machines.set(disk, image);
    this.#byReplica.set(replicaId, { disk, image });
    disk.watcher = this;
  }

  get replicas(): readonly number[] {
    return [...this.#byReplica.keys()];
  }

  durableIndex(replicaId: number, atLeast: number): number {
    const { disk, image } = this.#of(replicaId);
    const end = this.#logEnd(disk, image);
    return end >= atLeast ? end : Math.max(end, newestSnapshot(disk));
  }

  #logEnd(disk: SimDisk, image: MachineImage): number {
    const last = image.groups.at(-1);
    // A file whose name was never synced is missing after a power loss, even if its contents were synced.
    if (last !== undefined && !disk.nameIsDurable(last.path) && !disk.nameIsDurable(`${last.path}.zst`)) return 0;
    return last?.lastIndex ?? 0;
  }

  durableTerm(replicaId: number): { readonly term: number; readonly votedFor: number } {
    return this.#of(replicaId).image;
  }

  /**
   * Position before which recovery must not take damage for a torn last write: the log is recorded as durable or has a
   * later snapshot.
   */
  provenEnd(replicaId: number): number {
    const { disk, image } = this.#of(replicaId);
    return Math.max(image.recordedEnd, newestSnapshotPosition(disk));
  }

  /** Also true if the replica has installed a snapshot that covers the batch. */
  holdsBatch(replicaId: number, bodyChecksum: number): boolean {
    const machine = this.#byReplica.get(replicaId);
    if (machine === undefined) return false;
    if (machine.image.batches.has(bodyChecksum)) return true;
    const index = this.#indexOf.get(bodyChecksum);
    return index !== undefined && this.#isBeforeLog(machine, index);
  }

  /**
   * Finds the stored batches, on any disk, that contain these messages: a reader may get only a part of a stored batch.
   */
  batchesWith(batch: Uint8Array): readonly number[] {
    const checksum = batchChecksum(batch, 0);
    if (this.#indexOf.has(checksum)) return [checksum];
    const low = batchIdLow(batch, 0);
    const all = this.#idsOf.get(messageIdHighText(batchIdHigh(batch, 0))) ?? [];
    return all
      .filter(({ from, to }) => from <= low && low + batchCount(batch, 0) <= to)
      .map((stored) => stored.checksum);
  }

  #noteIds(body: Uint8Array, checksum: number): void {
    const client = messageIdHighText(batchIdHigh(body, 0));
    const from = batchIdLow(body, 0);
    const ids = { from, to: from + batchCount(body, 0), checksum };
    const known = this.#idsOf.get(client);
    if (known === undefined) this.#idsOf.set(client, [ids]);
    else known.push(ids);
  }

  indexOfBatch(bodyChecksum: number): number {
    return this.#indexOf.get(bodyChecksum) ?? 0;
  }

  holdsMembership(replicaId: number, index: number, checksum: number): boolean {
    const machine = this.#byReplica.get(replicaId);
    if (machine === undefined) return false;
    return (
      machine.image.memberships.some((one) => one.index === index && one.checksum === checksum) ||
      this.#isBeforeLog(machine, index)
    );
  }

  /** Whether the entry is covered by a snapshot and the log begins after it. */
  #isBeforeLog({ disk, image }: { readonly disk: SimDisk; readonly image: MachineImage }, index: number): boolean {
    const first = image.groups[0];
    return (first === undefined || first.firstIndex > index) && newestSnapshot(disk) >= index;
  }

  /** Whether `other` has all entries that this replica may have acknowledged. */
  covers(other: number, replicaId: number): boolean {
    const own = this.#of(replicaId).image.groups.at(-1);
    const machine = this.#of(other);
    const end = this.durableIndex(replicaId, Number.MAX_SAFE_INTEGER);
    if (this.durableIndex(other, end) < end) return false;
    return own === undefined || machine.image.holds(own) || newestSnapshot(machine.disk) >= own.lastIndex;
  }

  durable(disk: SimDisk, path: string, bytes: Uint8Array, position: number): void {
    const image = this.#machines.get(disk);
    if (image === undefined) return;
    if (path.includes('/commitlog/')) {
      const start = image.unfinished.get(path);
      const end = position + bytes.length;
      if (start !== undefined && start < position)
        this.#log(disk, image, path, disk.readDurable(path, start, end - start), start);
      else this.#log(disk, image, path, bytes, position);
    } else if (path === RING) {
      const record = decodeRecord(bytes, position);
      if (record?.copy.length === 0) image.dropCopies();
      else if (record !== null) this.#log(disk, image, path, record.copy, record.position);
    } else if (path.endsWith('/hard-state')) image.hardState(bytes);
  }

  crashed(_disk: SimDisk): void {
    // Only completed durable writes are counted, and those survive every crash.
  }

  #log(disk: SimDisk, image: MachineImage, path: string, bytes: Uint8Array, position: number): void {
    image.unfinished.delete(path);
    for (let at = 0; at + GROUP_HEADER_BYTES <= bytes.length;) {
      const header = readU32(bytes, at) === GROUP_MAGIC ? readGroupHeader(bytes, at) : null;
      if (header === null || typeof header === 'string') {
        at += BLOCK_BYTES;
        continue;
      }
      if (at + header.sizeBytes > bytes.length) {
        image.unfinished.set(path, position + at);
        return;
      }
      // Recovery may rewrite a group that was damaged after it had been written.
      if (!verifyGroup(bytes.subarray(at, at + header.sizeBytes)).ok) {
        at += BLOCK_BYTES;
        continue;
      }
      const batches: number[] = [];
      const memberships: DurableMembership[] = [];
      forEachEntry(bytes.subarray(at, at + header.sizeBytes), this.#view, ({ type, index, bodyChecksum, body }) => {
        if (bringsMessages(type)) {
          batches.push(bodyChecksum);
          if (!this.#indexOf.has(bodyChecksum)) this.#noteIds(body, bodyChecksum);
          this.#indexOf.set(bodyChecksum, index);
        } else if (type === EntryType.membership)
          memberships.push({ index, checksum: bodyChecksum, membership: decodeMembership(body.slice()) });
      });
      // The probe doesn't read the memberships in snapshots, so it can't compare memberships from before the gap with
      // later ones.
      if (image.isGap(header.firstIndex) && newestSnapshot(disk) >= header.firstIndex - 1) image.beginsAnew();
      const isNew = image.put({
        firstIndex: header.firstIndex,
        lastIndex: header.lastIndex,
        path,
        checksum: readU32(bytes, at + Group.checksum),
        batches,
        memberships,
      });
      if (isNew) this.#tell(image, memberships.length);
      at += header.sizeBytes;
    }
  }

  /** Reports the last `count` memberships of a log. */
  #tell({ memberships }: MachineImage, count: number): void {
    for (let at = memberships.length - count; at < memberships.length; at++)
      this.onMembership(memberships[at] as DurableMembership, memberships[at - 1] ?? null);
  }

  #of(replicaId: number): { readonly disk: SimDisk; readonly image: MachineImage } {
    return this.#byReplica.get(replicaId) as { disk: SimDisk; image: MachineImage };
  }
}
