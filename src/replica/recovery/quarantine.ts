import type { Disk } from '../../io/disk.ts';
import { LogRefused } from '../../log/errors.ts';
import { LOCK_NAME, type Meta, replaceMeta } from '../../log/metadata/meta.ts';

const DIRECTORY = 'set-aside';
const REASON = 'reason.json';
/**
 * Maximum number of quarantined directories that one replica keeps. They are deleted only by an operator, or when the
 * disk runs short of space. A replica that would need a third place stops instead: something is wrong with its machine
 * that rejoining does not repair.
 */
export const MAX_QUARANTINED = 2;
/** Names that are not moved: the replica's identity, process lock and gossip generation, and earlier quarantines. */
export const STAYS: ReadonlySet<string> = new Set([
  'meta.json',
  'meta.json.tmp',
  LOCK_NAME,
  'gossip-generation',
  'lost+found',
  DIRECTORY,
]);

export interface QuarantineNote {
  /** Why the contents are no longer relied upon. */
  readonly reason: string;
  readonly wallMs: number;
}

/** Names below DIR/set-aside, which are incarnations. */
export function listQuarantined(disk: Disk, dataDirectory: string): Promise<string[]> {
  return disk.list(`${dataDirectory}/${DIRECTORY}`);
}

/**
 * Moves the directory's contents to DIR/set-aside/<its incarnation>, next to a note with the reason. The directory then
 * belongs to a replica with a new incarnation, which took no part in forming the group.
 *
 * The new meta.json comes first, in one rename. From then on the old contents do not belong to this replica, and a
 * start after a crash finishes the move. Rejects with LogRefused at MAX_QUARANTINED, or with a DiskError.
 */
export async function quarantine(
  disk: Disk,
  dataDirectory: string,
  meta: Meta,
  incarnation: string,
  why: QuarantineNote,
): Promise<Meta> {
  const kept = await listQuarantined(disk, dataDirectory);
  if (kept.length >= MAX_QUARANTINED && !kept.includes(meta.incarnation)) {
    throw new LogRefused(
      `${dataDirectory}/${DIRECTORY} already has ${kept.length} former data directories of this replica, the maximum. Find out why they were damaged, delete them, and start the replica again`,
    );
  }

  const target = `${dataDirectory}/${DIRECTORY}/${meta.incarnation}`;
  await disk.mkdir(target);
  await writeFile(disk, target, 'meta.json', meta);
  await writeFile(disk, target, REASON, { reason: why.reason, wallMs: why.wallMs });

  // Keep the known other voters. The log index at which they were recorded does not apply to the new incarnation.
  const { othersAsOf: _former, distrusted: _why, ...known } = meta;
  const renewed = { ...known, incarnation, setAside: meta.incarnation };
  const next = await replaceMeta(disk, dataDirectory, renewed);
  return finishQuarantine(disk, dataDirectory, next);
}

/** Safe to repeat. Rejects with a DiskError. */
export async function removeQuarantined(disk: Disk, dataDirectory: string, incarnation: string): Promise<void> {
  await disk.remove(`${dataDirectory}/${DIRECTORY}/${incarnation}`);
  await disk.syncDirectory(`${dataDirectory}/${DIRECTORY}`);
}

/** Finishes a move that a crash interrupted; otherwise does nothing. */
export async function finishQuarantine(disk: Disk, dataDirectory: string, meta: Meta): Promise<Meta> {
  if (meta.setAside === undefined) return meta;

  const target = `${dataDirectory}/${DIRECTORY}/${meta.setAside}`;
  await disk.mkdir(target);
  await disk.remove(`${dataDirectory}/spare`);

  for (const name of await disk.list(dataDirectory)) {
    if (!STAYS.has(name)) await disk.rename(`${dataDirectory}/${name}`, `${target}/${name}`);
  }
  await disk.syncDirectory(target);
  await disk.syncDirectory(dataDirectory);

  const { setAside: _done, ...rest } = meta;
  return replaceMeta(disk, dataDirectory, rest);
}

async function writeFile(disk: Disk, directory: string, name: string, value: object): Promise<void> {
  const path = `${directory}/${name}`;
  await disk.remove(path);

  const file = await disk.open(path, { access: 'readwrite', create: true });
  try {
    const text = `${JSON.stringify(value, null, 2)}\n`;
    await file.write(new TextEncoder().encode(text), 0);
    await file.sync();
  } finally {
    await file.close();
  }

  await disk.syncDirectory(directory);
}
