import { RING_BYTES, RING_NAME, type RingRecord, ringRecords } from '../../src/log/recovery/ring.ts';
import { reaches } from '../../src/replica/recovery/vote-floor.ts';
import type { SimDisk } from './disk.ts';
import { SECTOR_BYTES } from './disk-image.ts';
import type { Prng } from './prng.ts';

export const RING = `/data/raft/${RING_NAME}`;

const KINDS = ['flip', 'unreadable', 'misdirected', 'zeroed', 'zeroed', 'cut', 'emptied'] as const;

export interface RingDamage {
  readonly what: string;
  readonly position: number;
  readonly original: Uint8Array;
  /** Whether the replica has recorded a log that is at least as good as the one before the damage. */
  isRepaired(): boolean;
}

/** Damages the newest records in the ring of a stopped replica. Power losses tear them. @returns null if it has none */
export function strikeRing(disk: SimDisk, prng: Prng): RingDamage | null {
  const records = recordsOn(disk);
  const newest = records.at(-1);
  if (newest === undefined) return null;
  const struck = records.slice(-1 - Math.floor(prng.exponential(prng.pick([1, 5, 50]))));
  const { offset, sizeBytes } = struck[0] as RingRecord;
  const sector = offset + prng.between(0, sizeBytes / SECTOR_BYTES - 1) * SECTOR_BYTES;
  const original = disk.peek(RING, offset, sizeBytes);
  const kind = prng.pick(KINDS);
  if (kind === 'flip')
    disk.damage(RING, sector + prng.between(0, SECTOR_BYTES - 1), (bytes) => bytes.set([(bytes[0] as number) ^ 1]), 1);
  else if (kind === 'unreadable') disk.spoilSector(RING, sector);
  else if (kind === 'misdirected')
    disk.damage(RING, sector, (bytes) => bytes.set(disk.peek(RING, RING_BYTES - SECTOR_BYTES, SECTOR_BYTES)));
  else if (kind === 'zeroed')
    for (const record of struck) disk.damage(RING, record.offset, (bytes) => bytes.fill(0), record.sizeBytes);
  else disk.shorten(RING, kind === 'cut' ? sector + prng.between(0, SECTOR_BYTES - 1) : 0);
  const left = recordsOn(disk).at(-1)?.sequence ?? 0;
  let isRepaired = false;
  return {
    what: `ring: ${kind}`,
    position: offset,
    original,
    isRepaired: () => {
      const now = isRepaired ? undefined : recordsOn(disk).at(-1);
      isRepaired ||= now !== undefined && now.sequence > left && disk.isReadable(RING, sector) && reaches(now, newest);
      return isRepaired;
    },
  };
}

/**
 * Damages all records of a stopped replica but the newest. It still knows the end of its log, but needs a peer to
 * repair damage before it.
 */
export function loseOlderCopies(disk: SimDisk): void {
  // One sector each: a whole damaged block behind the newest record would make the end unknown.
  for (const { offset } of recordsOn(disk).slice(0, -1))
    disk.damage(RING, offset, (bytes) => bytes.fill(0), SECTOR_BYTES);
}

/** The number of writes that a stopped replica has only in its ring. The log must be within its first segment. */
export function onlyInRing(disk: SimDisk): number {
  const segment = `/data/commitlog/${'0'.repeat(20)}`;
  return recordsOn(disk).filter(
    ({ position, copy }) => Buffer.compare(disk.peek(segment, position, copy.length), copy) !== 0,
  ).length;
}

export function recordsOn(disk: SimDisk): RingRecord[] {
  const bytes = new Uint8Array(RING_BYTES);
  bytes.set(disk.visibleBytes(RING) ?? []);
  return ringRecords(bytes);
}
