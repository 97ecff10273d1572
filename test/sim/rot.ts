import { crc32 } from '../../src/base/crc.ts';
import { readGroupHeader, verifyGroup } from '../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../../src/log/layout.ts';
import { decodeSnapshotHeader, SNAPSHOT_HEADER_BYTES } from '../../src/log/metadata/snapshot-format.ts';
import type { SimReplica } from './broker-group.ts';
import { isExpanded, strikeCompressed } from './compressed-rot.ts';
import { DerivedRot } from './derived-rot.ts';
import type { SimDisk } from './disk.ts';
import { SECTOR_BYTES } from './disk-image.ts';
import { positionOfSnapshot, snapshotPaths } from './durable-probe.ts';
import type { GroupReferee } from './group-referee.ts';
import { groupHeaderAt } from './log-image.ts';
import type { Prng } from './prng.ts';
import { loseOlderCopies, RING, strikeRing } from './ring-rot.ts';

const LOG = '/data/commitlog';
/** Probability that a sector in a damaged part of the log becomes unreadable. */
const SECTOR_ERROR_RATE = 0.1;

/** Kinds of damage to cold data. A repeated entry is more likely. */
const ROT_KINDS = [
  'flip',
  'misdirected',
  'lostWrite',
  'truncated',
  'sectorErrors',
  'snapshot',
  'derived',
  'derived',
] as const;
type RotKind = (typeof ROT_KINDS)[number];

/** Ways in which a log loses its end. A repeated entry is more likely. */
const END_KINDS = ['cut', 'cut', 'cut in a group', 'zeroed', 'one block', 'file gone', 'meta.json too'] as const;
/** Probability that the end is lost by damage to the ring. */
const RING_RATE = 0.4;
/**
 * Probability that the ring is damaged together with the segment. Otherwise it restores most ends, and no vote floor is
 * needed.
 */
const NO_COPIES_RATE = 0.6;
const META = '/data/meta.json';

/** Damaged bytes of one file, with their original contents. */
interface Damage {
  readonly replicaId: number;
  readonly disk: SimDisk;
  readonly path: string;
  readonly position: number;
  readonly original: Uint8Array;
  readonly what: string;
  /** true: damage of the log; false: of a snapshot. */
  readonly ofLog: boolean;
  /** Default: it is repaired when the original bytes are back. */
  isRepaired?(): boolean;
}

/** Whole committed write groups of one segment, back to back. */
interface Stretch {
  readonly path: string;
  /** Position in the file. */
  readonly position: number;
  readonly sizeBytes: number;
}

/**
 * Damages committed, cold data on the disks of a broker group and records the damage. Another disk always has an intact
 * copy, so that repair is possible. Damage that is left at the end of a run was not repaired.
 */
export class Rot {
  readonly #prng: Prng;
  readonly #replicas: readonly SimReplica[];
  readonly #referee: GroupReferee;
  readonly derived: DerivedRot;
  #damages: Damage[] = [];

  constructor(prng: Prng, replicas: readonly SimReplica[], referee: GroupReferee) {
    this.#prng = prng;
    this.derived = new DerivedRot(prng);
    this.#replicas = replicas;
    this.#referee = referee;
  }

  /** @returns what was damaged; null when nothing may be */
  strike(victim: SimReplica): string | null {
    // Recovery rightly gives up when data that it has just repaired is damaged again, so a starting replica is left
    // alone.
    if (victim.process.alive && victim.handle?.status() == null) return null;
    // A replica that is being removed is not repaired any more.
    if (victim.leaving) return null;
    const kind = this.#prng.pick(ROT_KINDS);
    if (kind === 'derived') return this.derived.strike(victim);
    // Never damages the log and a snapshot of one replica at once: a later snapshot proves that the log before it is
    // complete.
    const standing = this.standing().filter(({ replicaId }) => replicaId === victim.id);
    if (standing.some(({ ofLog }) => ofLog === (kind === 'snapshot'))) return null;
    if (kind === 'snapshot') return this.#strikeSnapshot(victim, kind);
    // If retention has deleted all intact copies, the replica starts over with an empty log. That takes a majority of
    // the others, so only one replica is damaged at a time.
    if (victim.config.retentionBytes > 0 && this.standing().some(({ replicaId }) => replicaId !== victim.id))
      return null;
    const compressed = this.#prng.chance(0.5) ? this.#strikeCompressed(victim) : null;
    if (compressed !== null) return compressed;
    const stretch = this.#stretch(victim, kind === 'truncated');
    return stretch === null ? null : this.#strikeLog(victim, stretch, kind);
  }

  /** Damages the end of the log of a stopped replica. @returns what was damaged; null when nothing may be */
  strikeEnd(victim: SimReplica): string | null {
    const { disk } = victim.process;
    const path = disk.paths(LOG).findLast((one) => /\/\d{20}$/.test(one) && holdsGroups(disk, one));
    if (victim.leaving || victim.joining || path === undefined || this.standing().length > 0) return null;
    if (disk.exists(RING) && this.#prng.chance(RING_RATE)) return this.#strikeRing(victim);
    const groups = committedGroups(disk, path, this.#referee.committedIndex, Number.MAX_SAFE_INTEGER);
    if (groups.length === 0) return null;
    const kind = this.#prng.pick(END_KINDS);
    const last = groups.length - 1;
    const lost =
      kind === 'file gone' ? last : Math.min(last, Math.floor(this.#prng.exponential(this.#prng.pick([1, 5, 50]))));
    const first = groups[last - lost] as Stretch;
    const end = (groups[last] as Stretch).position + (groups[last] as Stretch).sizeBytes;
    const stretch = { path, position: first.position, sizeBytes: end - first.position };
    if (!this.#isElsewhere(victim, stretch)) return null;
    const original = (disk.platter(path, stretch.position, stretch.sizeBytes) as { bytes: Uint8Array }).bytes;
    if (kind === 'zeroed')
      disk.damage(path, first.position, (bytes) => bytes.fill(0), disk.visibleSize(path) - first.position);
    else if (kind === 'one block') disk.damage(path, first.position, (bytes) => bytes.fill(0), BLOCK_BYTES);
    else
      disk.shorten(
        path,
        kind === 'file gone'
          ? 0
          : first.position + (kind === 'cut in a group' ? this.#prng.between(1, BLOCK_BYTES - 1) : 0),
      );
    const losesCopies = disk.exists(RING) && this.#prng.chance(NO_COPIES_RATE);
    if (losesCopies) loseOlderCopies(disk);
    if (kind === 'meta.json too') disk.shorten(META, this.#prng.between(0, disk.visibleSize(META) - 3));
    return this.#note({
      replicaId: victim.id,
      disk,
      path,
      position: first.position,
      original,
      what: `end of the log: ${kind}${losesCopies ? ', without copies' : ''}`,
      ofLog: true,
    });
  }

  /** Drops the records of a replica whose disk was replaced or that has left the group. */
  forget(replicaId: number): void {
    this.#damages = this.#damages.filter((damage) => damage.replicaId !== replicaId);
  }

  /** Damage that still exists: neither repaired nor deleted with its file. */
  standing(): readonly Damage[] {
    this.#damages = this.#damages.filter(({ disk, path, position, original, ofLog, isRepaired }) => {
      if (isRepaired !== undefined) return !isRepaired();
      if (isExpanded(disk, path)) return true;
      if (!disk.exists(path)) return false;
      // The replica may have saved another, intact snapshot under the same name.
      if (!ofLog && isWholeState(disk, path)) return false;
      const now = disk.platter(path, position, original.length);
      if (now === null || !now.readable) return true;
      return Buffer.compare(now.bytes, original) !== 0 && !(ofLog && isSuperseded(original, now.bytes));
    });
    return this.#damages;
  }

  /**
   * Describes damage that is not repaired yet; null if there is none. Only snapshots at a segment's head are still
   * needed.
   */
  unrepaired(): string | null {
    const left = this.standing().find(({ ofLog, path }) => ofLog || this.#isHead(path));
    return left === undefined ? null : `${left.what} of replica ${left.replicaId} at ${left.path}+${left.position}`;
  }

  #isHead(path: string): boolean {
    const { segmentBytes } = (this.#replicas[0] as SimReplica).config;
    return positionOfSnapshot(path) % segmentBytes === BLOCK_BYTES;
  }

  #strikeLog(victim: SimReplica, { path, position, sizeBytes }: Stretch, kind: RotKind): string {
    const { disk } = victim.process;
    const prng = this.#prng;
    const original = (disk.platter(path, position, sizeBytes) as { bytes: Uint8Array }).bytes;
    const sectors = sizeBytes / SECTOR_BYTES;
    const blocks = sizeBytes / BLOCK_BYTES;
    if (kind === 'flip') {
      for (let n = prng.between(1, 3); n > 0; n--) {
        const at = prng.between(0, sizeBytes - 1);
        disk.damage(path, position + at, (bytes) => flip(bytes, 0, prng), 1);
      }
    } else if (kind === 'misdirected') {
      const [to, from] = [prng.between(0, blocks - 1), prng.between(0, blocks - 1)];
      // A block was written to the wrong place. If source and target are the same, the file's header block is used
      // instead.
      const source = to === from ? 0 : position + from * BLOCK_BYTES;
      const stray = (disk.platter(path, source, BLOCK_BYTES) as { bytes: Uint8Array }).bytes;
      disk.damage(path, position + to * BLOCK_BYTES, (bytes) => bytes.set(stray), BLOCK_BYTES);
    } else if (kind === 'lostWrite') {
      const first = prng.between(0, blocks - 1);
      const lost = prng.between(1, blocks - first);
      disk.damage(path, position + first * BLOCK_BYTES, (bytes) => bytes.fill(0), lost * BLOCK_BYTES);
    } else if (kind === 'truncated') disk.shorten(path, position);
    else {
      const certain = prng.between(0, sectors - 1);
      for (let sector = 0; sector < sectors; sector++) {
        if (sector === certain || prng.chance(SECTOR_ERROR_RATE))
          disk.spoilSector(path, position + sector * SECTOR_BYTES);
      }
    }
    return this.#note({ replicaId: victim.id, disk, path, position, original, what: kind, ofLog: true });
  }

  #strikeRing(victim: SimReplica): string | null {
    const { probe } = this.#referee;
    if (!this.#replicas.some((other) => other !== victim && hasCopies(other) && probe.covers(other.id, victim.id)))
      return null;
    const { disk } = victim.process;
    const struck = strikeRing(disk, this.#prng);
    return struck && this.#note({ replicaId: victim.id, disk, path: RING, ofLog: true, ...struck });
  }

  #strikeCompressed(victim: SimReplica): string | null {
    if (this.standing().some(({ ofLog }) => ofLog)) return null;
    const { disk } = victim.process;
    const others = this.#replicas
      .filter((replica) => replica !== victim && hasCopies(replica))
      .map(({ process }) => process.disk);
    const struck = strikeCompressed(disk, others, victim.config.segmentBytes, this.#prng);
    return struck && this.#note({ replicaId: victim.id, disk, position: 0, ofLog: true, ...struck });
  }

  #strikeSnapshot(victim: SimReplica, what: RotKind): string | null {
    const { disk } = victim.process;
    const others = this.#replicas.filter((replica) => replica !== victim && hasCopies(replica));
    const candidates = snapshotPaths(disk).filter((path) =>
      others.some(({ process }) => sameFile(process.disk.visibleBytes(path), disk.visibleBytes(path))),
    );
    if (candidates.length === 0) return null;
    const path = this.#prng.pick(candidates);
    const original = disk.visibleBytes(path) as Uint8Array;
    const at = this.#prng.between(0, original.length - 1);
    disk.damage(path, at, (bytes) => flip(bytes, 0, this.#prng), 1);
    return this.#note({ replicaId: victim.id, disk, path, position: 0, original, what, ofLog: false });
  }

  #note(damage: Damage): string {
    this.#damages.push(damage);
    return `rot: ${damage.what} in ${damage.path}+${damage.position}, ${damage.original.length} bytes`;
  }

  /**
   * Picks a few committed groups of which another disk has an intact copy.
   * @param closed of a completed segment, up to its end
   */
  #stretch(victim: SimReplica, closed: boolean): Stretch | null {
    const { disk } = victim.process;
    const segments = disk.paths(LOG).filter((path) => /\/\d{20}$/.test(path));
    const usable = closed ? segments.filter((_, at) => holdsGroups(disk, segments[at + 1])) : segments;
    if (usable.length === 0) return null;
    const path = this.#prng.pick(usable);
    const groups = this.#committedGroups(victim, path);
    if (groups.length === 0) return null;
    const first = this.#prng.between(0, groups.length - 1);
    const last = closed ? groups.length - 1 : Math.min(groups.length - 1, first + this.#prng.between(0, 3));
    const position = (groups[first] as Stretch).position;
    const end = (groups[last] as Stretch).position + (groups[last] as Stretch).sizeBytes;
    const stretch = { path, position, sizeBytes: end - position };
    return this.#isElsewhere(victim, stretch) ? stretch : null;
  }

  #isElsewhere(victim: SimReplica, { path, position, sizeBytes }: Stretch): boolean {
    const own = victim.process.disk.platter(path, position, sizeBytes);
    // After a failed write, a group is only in the page cache. Its empty blocks would equal those of a replica that is
    // behind.
    if (own === null || !own.readable || !areGroups(own.bytes)) return false;
    return this.#replicas.some((replica) => {
      const { process } = replica;
      if (replica === victim || !hasCopies(replica)) return false;
      const copy = process.disk.platter(path, position, sizeBytes);
      return copy?.readable === true && process.disk.nameIsDurable(path) && Buffer.compare(copy.bytes, own.bytes) === 0;
    });
  }

  /** Groups of one segment file that are committed and that recovery must not take for a torn last write. */
  #committedGroups(victim: SimReplica, path: string): Stretch[] {
    return committedGroups(
      victim.process.disk,
      path,
      this.#referee.committedIndex,
      this.#referee.probe.provenEnd(victim.id),
    );
  }
}

/**
 * Whether the groups of `original` are intact in `now` up to one that a leader has replaced by a group of another term.
 * A deposed leader's entries look committed to the injector once the commit index has passed them, but no repair brings
 * them back.
 */
export function isSuperseded(original: Uint8Array, now: Uint8Array): boolean {
  for (let at = 0; at < original.length;) {
    const [before, after] = [readGroupHeader(original, at), readGroupHeader(now, at)];
    if (typeof before === 'string' || typeof after === 'string' || after.position !== before.position) return false;
    const end = at + after.sizeBytes;
    // The replacement may be longer than the damaged part. Its header has a checksum of its own.
    if (after.term !== before.term) return end > now.length || verifyGroup(now.subarray(at, end)).ok;
    if (Buffer.compare(original.subarray(at, end), now.subarray(at, end)) !== 0) return false;
    at = end;
  }
  return false;
}

/** Whether the bytes are write groups back to back, judged by their headers. */
export function areGroups(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length;) {
    const header = readGroupHeader(bytes, at);
    if (typeof header === 'string') return false;
    at += header.sizeBytes;
  }
  return true;
}

/** Groups of one segment file up to an index and a position. */
function committedGroups(disk: SimDisk, path: string, lastIndex: number, endPosition: number): Stretch[] {
  const groups: Stretch[] = [];
  for (let at = BLOCK_BYTES; at + GROUP_HEADER_BYTES <= disk.visibleSize(path);) {
    const header = groupHeaderAt(disk.peek(path, at, GROUP_HEADER_BYTES), path, at);
    if (header === null) break;
    if (header.lastIndex > lastIndex || header.position + header.sizeBytes > endPosition) break;
    groups.push({ path, position: at, sizeBytes: header.sizeBytes });
    at += header.sizeBytes;
  }
  return groups;
}

/** Whether a segment has groups. A spare segment has none: the one before it is still being written. */
function holdsGroups(disk: SimDisk, path: string | undefined): boolean {
  if (path === undefined) return false;
  const head = disk.platter(path, BLOCK_BYTES, GROUP_HEADER_BYTES);
  return head !== null && groupHeaderAt(head.bytes, path, BLOCK_BYTES) !== null;
}

function flip(bytes: Uint8Array, at: number, prng: Prng): void {
  bytes[at] = (bytes[at] as number) ^ (1 << prng.between(0, 7));
}

function sameFile(a: Uint8Array | null, b: Uint8Array | null): boolean {
  return a !== null && b !== null && Buffer.compare(a, b) === 0;
}

/**
 * Whether all replicas can repair from this one. They no longer ask one that leaves, and may not know one that joins.
 */
const hasCopies = ({ leaving, joining }: SimReplica): boolean => !leaving && !joining;

function isWholeState(disk: SimDisk, path: string): boolean {
  const bytes = disk.visibleBytes(path) as Uint8Array;
  if (!disk.platter(path, 0, bytes.length)?.readable) return false;
  try {
    const { sizeBytes, stateChecksum } = decodeSnapshotHeader(bytes, path);
    return (
      bytes.length === SNAPSHOT_HEADER_BYTES + sizeBytes &&
      crc32(bytes.subarray(SNAPSHOT_HEADER_BYTES)) === stateChecksum
    );
  } catch {
    return false;
  }
}
