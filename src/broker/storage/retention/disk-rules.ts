/**
 * The arithmetic by which `disk-guard.ts` judges the disks of a broker group. Volumes count without their reserve, and
 * the majority decides. With 10, 40 and 70 GB free on three replicas, a commit needs the two best disks, so 40 GB
 * count.
 */

import type { DiskSpace } from '../../../io/disk.ts';
import { DISK_THRESHOLDS, RESERVE_LEFT, usablePart, usedPercent } from './disk-thresholds.ts';

export interface Volume extends DiskSpace {
  /**
   * The log has grown by this much since the replica measured its disk. In a peak, a second can use up a small reserve.
   */
  readonly grownBytes: number;
}

/** One measurement of a group's disks. */
export interface Volumes {
  readonly spaces: readonly Volume[];
  /** Including those whose disks are not known. */
  readonly voters: number;
  readonly reserveBytes: number;
  /** Space beyond the reserve that the running relocation, or the next one, needs. It counts as used. */
  readonly promisedBytes: number;
}

/** The inputs of mustRefuseSends(), besides the free space. */
export interface SendFacts {
  /** Sends are refused already. That goes on until the disks are below the threshold. */
  readonly refusesNow: boolean;
  /** The standard thresholds apply, and the log has segments to delete. */
  readonly canTrim: boolean;
  /** Space that the copies ahead may take beyond what they replace. Infinity: retention has no plan to free space. */
  readonly growthBytes: number;
}

/** Space to free so that no disk is above `percent`. */
export const excessOfAny = (volumes: Volumes, percent: number): number => excessBytes(usableOf(volumes), percent, 0);

/**
 * Space to free so that only a minority of the disks is above `percent`. Such a trim deletes unconsumed messages, so
 * one full disk of three must not cause it.
 */
export const excessOfDeciding = (volumes: Volumes, percent: number): number =>
  excessBytes(usableOf(volumes), percent, Math.floor((volumes.voters - 1) / 2));

/**
 * Sends stop at the reserve. Above DISK_THRESHOLDS.refusing they stop earlier, if they would take the space that the
 * copies of retention need.
 */
export function mustRefuseSends(volumes: Volumes, { refusesNow, canTrim, growthBytes }: SendFacts): boolean {
  const spareBytes = majorityFreeBytes(volumes) - volumes.reserveBytes - volumes.promisedBytes;
  if (spareBytes < 0) return true;

  const isAboveThreshold = canTrim && majorityUsedPercent(volumes) >= DISK_THRESHOLDS.refusing;
  return isAboveThreshold && (refusesNow || spareBytes < growthBytes);
}

/** Space that the copies of a step may take of so much free space. */
export const stepRoomBytes = (freeBytes: number, reserveBytes: number): number =>
  Math.max(freeBytes / 2, freeBytes - RESERVE_LEFT.runningWork * reserveBytes);

/** Free space on the fullest disk that a commit needs, once it has the whole log. */
export function majorityFreeBytes({ spaces, voters }: Volumes): number {
  const values = spaces.map(({ freeBytes, grownBytes }) => Math.max(0, freeBytes - grownBytes));
  return ofMajority(values, voters) ?? Number.POSITIVE_INFINITY;
}

/**
 * Space that is left below the threshold for refusals, on the fullest disk that a commit needs. Promised space is not
 * deducted.
 */
export function majoritySpareBytes(volumes: Volumes): number {
  const disks = usableOf({ ...volumes, promisedBytes: 0 }, Number.POSITIVE_INFINITY);
  const values = disks.map(
    ({ freeBytes, totalBytes }) => freeBytes - (1 - DISK_THRESHOLDS.refusing / 100) * totalBytes,
  );
  return Math.max(0, ofMajority(values, volumes.voters) ?? Number.POSITIVE_INFINITY);
}

/** Used part of the usable space on the fullest disk that a commit needs. */
export function majorityUsedPercent(volumes: Volumes): number {
  const freePercents = usableOf(volumes, Number.POSITIVE_INFINITY).map((disk) => 100 - usedPercent(disk));
  return 100 - (ofMajority(freePercents, volumes.voters) ?? 100);
}

/**
 * The volumes without their reserve, the promised space and the log's growth since their report.
 * @param maxGrownBytes limits the growth that counts. A replica that is far behind may compress most of what it lacks,
 * so its lag is no reason to delete messages
 */
const usableOf = ({ spaces, reserveBytes, promisedBytes }: Volumes, maxGrownBytes = reserveBytes): DiskSpace[] =>
  spaces.map(({ freeBytes, grownBytes, totalBytes }) =>
    usablePart(
      { freeBytes: freeBytes - Math.min(grownBytes, maxGrownBytes) - promisedBytes, totalBytes },
      reserveBytes,
    ),
  );

/** The greatest value after `skipped` greater ones. */
const ranked = (values: readonly number[], skipped: number): number | undefined =>
  values.toSorted((a, b) => b - a)[skipped];

/** The lowest value among the best disks that form a majority. */
const ofMajority = (values: readonly number[], voters: number): number | undefined =>
  ranked(values, Math.min(Math.floor(voters / 2), values.length - 1));

/** Space to free so that at most `ignored` disks are above `percent`; 0 = no threshold. */
function excessBytes(disks: readonly DiskSpace[], percent: number, ignored: number): number {
  const excesses = disks.map(
    ({ freeBytes, totalBytes }) => totalBytes - freeBytes - Math.floor((totalBytes * percent) / 100),
  );
  return percent === 0 ? 0 : Math.max(0, ranked(excesses, ignored) ?? 0);
}
