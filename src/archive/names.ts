import { BLOCK_BYTES } from '../log/layout.ts';

/**
 * The objects of an archive; docs/internals/formats.md has the details.
 *
 *     CLUSTER/GROUP/HISTORY/history.json       its description
 *     CLUSTER/GROUP/HISTORY/status/HOUR/TIME   how far the upload was at that time
 *     CLUSTER/GROUP/HISTORY/status.json        the same at feature level 8; the only object that is ever rewritten
 *     CLUSTER/GROUP/HISTORY/gap-FROM-TO.json   retention removed this log before it was uploaded
 *     CLUSTER/GROUP/HISTORY/SEGMENT/state      the snapshot at the segment's head
 *     CLUSTER/GROUP/HISTORY/SEGMENT/CHUNK      adjacent write groups of the segment
 *
 * The names are the manifest: they show which times can be restored, without a key and without a download.
 */
export const HISTORY_FILE = 'history.json';
export const STATUS_FILE = 'status.json';
export const STATUS_FOLDER = 'status';
export const STATE_FILE = 'state';

/** Everything that the name of a chunk says. */
export interface Chunk {
  /** Position of its first write group. */
  readonly position: number;
  readonly endPosition: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** Log time of its last entry. */
  readonly logTimeMs: number;
  /** Chain value of its last entry. */
  readonly lastChecksum: number;
  /** A restore to its end, or to any later entry, needs nothing before the segment with this base. */
  readonly neededFrom: number;
  /** No entry up to its end needs a higher feature level. */
  readonly featureLevel: number;
}

/** No chunk has more bytes of log. */
export const MAX_CHUNK_BYTES = 16 * 1024 * 1024;

const POSITION_DIGITS = 16;
const CHUNK_NAME = /^(\d{16})-(\d{1,16})_i(\d{1,16})-(\d{1,16})_t(\d{1,16})_c(\d{1,10})_n(\d{1,16})_f(\d{1,4})$/;
const HISTORY_NAME = /^\d{8}-\d{6}-[\da-f]{5}$/;
const HOUR_MS = 3_600_000;
const RANDOM_IDS = 2 ** 20;

const padded = (position: number): string => String(position).padStart(POSITION_DIGITS, '0');

export const segmentFolder = padded;

/** @returns null if the name is not that of a segment's folder */
export const segmentOf = (folder: string): number | null => (/^\d{16}$/.test(folder) ? Number(folder) : null);

export function chunkName(chunk: Chunk): string {
  const { position, endPosition, firstIndex, lastIndex, logTimeMs, lastChecksum, neededFrom, featureLevel } = chunk;
  return `${padded(position)}-${endPosition}_i${firstIndex}-${lastIndex}_t${logTimeMs}_c${lastChecksum}_n${neededFrom}_f${featureLevel}`;
}

/** Sorts directly before the names of the chunks that begin at this position. */
export const beforeChunksAt = padded;

/** @returns null if the name is not that of a chunk */
export function chunkOf(name: string): Chunk | null {
  const fields = CHUNK_NAME.exec(name)?.slice(1).map(Number);
  if (fields === undefined) return null;
  const [position = 0, endPosition = 0, firstIndex = 0, lastIndex = 0, ...rest] = fields;
  const [logTimeMs = 0, lastChecksum = 0, neededFrom = 0, featureLevel = 0] = rest;
  return { position, endPosition, firstIndex, lastIndex, logTimeMs, lastChecksum, neededFrom, featureLevel };
}

export const beginsSegment = (chunk: Chunk, base: number): boolean => chunk.position === base + BLOCK_BYTES;

/** Within STATUS_FOLDER. The names sort by term and time, so a late write of a deposed leader hides no newer status. */
export function statusName(term: number, logTimeMs: number): string {
  return `${String(term).padStart(10, '0')}-${padded(logTimeMs - (logTimeMs % HOUR_MS))}/${padded(logTimeMs)}-${STATUS_FILE}`;
}

export const isStatusHour = (folder: string): boolean => /^\d{10}-\d{16}$/.test(folder);

export const endOfStatusHour = (folder: string): number => Number(folder.slice(-POSITION_DIGITS)) + HOUR_MS;

/** A part of the log. */
export interface LogRange {
  readonly fromPosition: number;
  readonly toPosition: number;
}

export const gapName = ({ fromPosition, toPosition }: LogRange): string =>
  `gap-${padded(fromPosition)}-${padded(toPosition)}.json`;

/** @returns null if the name is not that of a gap's record */
export function gapOf(name: string): LogRange | null {
  const [, from, to] = /^gap-(\d{16})-(\d{16})\.json$/.exec(name) ?? [];
  return from === undefined ? null : { fromPosition: Number(from), toPosition: Number(to) };
}

/** Whether log that the archive lacks was never uploaded. Otherwise objects are lost. */
export const isKnownGap = (known: readonly LogRange[], { fromPosition, toPosition }: LogRange): boolean =>
  known.some((gap) => gap.fromPosition <= fromPosition && toPosition <= gap.toPosition);

/**
 * The id of a history that begins now: the second, and 20 random bits. It is a number, because the replicated state
 * stores it.
 */
export function newHistoryId(logTimeMs: number, random: number): number {
  return (Math.floor(logTimeMs / 1_000) % 2 ** 32) * RANDOM_IDS + (random % (RANDOM_IDS - 1)) + 1;
}

/** Such as 20270131-235959-3fa07, in UTC. So the names sort by age. */
export function historyName(id: number): string {
  const second = new Date(Math.floor(id / RANDOM_IDS) * 1_000)
    .toISOString()
    .slice(0, 19)
    .replace(/[-:]/g, '')
    .replace('T', '-');
  return `${second}-${(id % RANDOM_IDS).toString(16).padStart(5, '0')}`;
}

export const isHistoryName = (name: string): boolean => HISTORY_NAME.test(name);
