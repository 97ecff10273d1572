import { crc32 } from '../../base/crc.ts';
import { type Disk, isOutOfSpace, isUnreadable } from '../../io/disk.ts';
import { LogRefused } from '../errors.ts';
import {
  META_COPY_NAME,
  type Meta,
  type MetaIdentity,
  NOT_DATA,
  parseMeta,
  readText,
  replaceMeta,
  writeText,
} from './meta.ts';

const IDENTITY = ['clusterId', 'brokerName', 'replicaId'] as const;
/** The copy is padded to this size, so that a full disk has space for its next version. */
const COPY_BYTES = 4096;

type CopyText = Meta & { readonly aheadOf?: number };

interface Copy {
  readonly meta: Meta;
  /** The copy has newer voters than the meta.json with this `othersAsOf`. null: it is not ahead of meta.json. */
  readonly aheadOf: number | null;
}

/**
 * Restores meta.json from its copy when it is missing, cannot be read, or names another replica.
 * @returns whether it did
 */
export async function repairMeta(disk: Disk, directory: string, identity: MetaIdentity): Promise<boolean> {
  const names = await disk.list(directory);
  if (!names.includes(META_COPY_NAME)) return false;

  // A directory without data was emptied, so meta.json is not restored there.
  const hasData = names.some((name) => name !== 'meta.json' && !NOT_DATA.has(name));
  if (!hasData) return false;

  const copy = (await orDamaged(() => readCopy(disk, directory)))?.meta;
  if (copy === undefined || !isOf(copy, identity)) return false;

  const readMeta = async (): Promise<Meta> => parseMeta(await readText(disk, `${directory}/meta.json`), directory);
  const meta = names.includes('meta.json') ? await orDamaged(readMeta) : null;
  if (meta !== null && isOf(meta, identity) && isOfSameLife(meta, copy)) return false;

  await replaceMeta(disk, directory, copy);
  return true;
}

/**
 * Writes DIR/meta.copy after each change of meta.json: a line with a CRC-32, then the same text. If the disk is full,
 * it overwrites the older copy. Rejects with a DiskError.
 */
export async function copyMeta(disk: Disk, directory: string, meta: Meta): Promise<void> {
  try {
    await writeText(disk, directory, META_COPY_NAME, encodeCopy(meta).toString());
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
    await overwriteCopy(disk, directory, meta);
  }
}

/**
 * Stores new voters in the copy when a full disk has refused a new meta.json. Rejects with a DiskError other than a
 * full disk.
 * @param aheadOf `othersAsOf` in meta.json; 0 if it has none
 * @returns whether the voters were stored
 */
export function copyAhead(disk: Disk, directory: string, meta: Meta, aheadOf: number): Promise<boolean> {
  return overwriteCopy(disk, directory, { ...meta, aheadOf });
}

/**
 * Overwrites the copy in place, which takes no space, except on file systems that copy on write. A torn write destroys
 * the copy, and the next start has only meta.json.
 * If this fails on a full disk, only the log has the new voters. If that part of the log is then damaged, the replica
 * knows only the former voters, and as the last of those it refuses to start. It then needs an empty directory, not
 * `raft recover`.
 * @returns false if there is no copy or no space
 */
async function overwriteCopy(disk: Disk, directory: string, contents: CopyText): Promise<boolean> {
  const names = await disk.list(directory);
  if (!names.includes(META_COPY_NAME)) return false;

  const file = await disk.open(`${directory}/${META_COPY_NAME}`, { access: 'readwrite' });
  try {
    await file.write(encodeCopy(contents), 0);
    await file.sync();
    return true;
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
    return false;
  } finally {
    await file.close();
  }
}

/**
 * @param meta the contents of meta.json
 * @returns `meta` with the voters that copyAhead() stored; null if the copy has no newer ones
 */
export async function loadAhead(disk: Disk, directory: string, meta: Meta): Promise<Meta | null> {
  const names = await disk.list(directory);
  if (!names.includes(META_COPY_NAME)) return null;

  const copy = await orDamaged(() => readCopy(disk, directory));
  if (copy?.aheadOf !== (meta.othersAsOf ?? 0) || copy.meta.incarnation !== meta.incarnation) return null;

  const { others = [], othersAsOf = 0 } = copy.meta;
  return { ...meta, others, othersAsOf };
}

function encodeCopy(contents: CopyText): Buffer {
  const text = JSON.stringify(contents);
  const lines = Buffer.from(`${crc32(Buffer.from(text))}\n${text}\n`);
  return Buffer.concat([lines, Buffer.alloc(Math.max(0, COPY_BYTES - lines.length), ' ')]);
}

const isOf = (meta: Meta, identity: MetaIdentity): boolean =>
  IDENTITY.every((field) => meta[field] === identity[field]);

/**
 * Whether both belong to the same incarnation and formation, which never change. During a move to quarantine the copy
 * is not compared.
 */
function isOfSameLife(meta: Meta, copy: Meta): boolean {
  if (meta.setAside !== undefined) return true;
  const isFormedAlike = copy.formedWith === null || JSON.stringify(meta.formedWith) === JSON.stringify(copy.formedWith);
  return meta.incarnation === copy.incarnation && isFormedAlike;
}

export async function readCopy(disk: Disk, directory: string): Promise<Copy | null> {
  const contents = await readText(disk, `${directory}/${META_COPY_NAME}`);
  const [checksum, text = ''] = contents.split('\n');
  if (checksum !== String(crc32(Buffer.from(text)))) return null;

  const { aheadOf, ...meta }: CopyText = parseMeta(text, directory);
  return { meta, aheadOf: aheadOf ?? null };
}

/** @returns null when the file cannot be read or is damaged */
async function orDamaged<T>(read: () => Promise<T | null>): Promise<T | null> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof LogRefused || isUnreadable(error)) return null;
    throw error;
  }
}
