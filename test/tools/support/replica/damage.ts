import { readGroupHeader } from '../../../../src/log/group-codec.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, Entry, GROUP_HEADER_BYTES } from '../../../../src/log/layout.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { Group } from './loaded-group.ts';

const LOG = '/data/commitlog';
const ALL = [1, 2, 3];

export interface FoundGroup {
  readonly path: string;
  /** Position in the file. */
  readonly at: number;
  readonly sizeBytes: number;
  readonly isMembership: boolean;
}

/** The write groups in the newest segment that is not empty. */
export function groupsOf(group: Group, id: number): FoundGroup[] {
  const disk = group.disk(id);
  for (const path of disk.paths(LOG).toReversed()) {
    const found: FoundGroup[] = [];
    for (let at = BLOCK_BYTES; ;) {
      const bytes = disk.peek(path, at, GROUP_HEADER_BYTES + ENTRY_HEADER_BYTES);
      const header = bytes.length < GROUP_HEADER_BYTES ? 'short' : readGroupHeader(bytes);
      if (typeof header === 'string') break;
      const { sizeBytes } = header;
      found.push({
        path,
        at,
        sizeBytes,
        isMembership: bytes[GROUP_HEADER_BYTES + Entry.type] === EntryType.membership,
      });
      at += sizeBytes;
    }
    if (found.length > 0) return found;
  }
  return [];
}

/**
 * Whether the replica's start has found that its log lost acknowledged entries, which neither the ring nor a peer has
 * restored.
 */
export function startedUnderFloor(group: Group, id: number): boolean {
  return (group.servers.get(id)?.recovered?.log.recovery.voteFloor ?? 0) > 0;
}

/** A broker group that started with one replica and got two more. */
export async function grown(seed: number, beforeGrowing = (_group: Group): void => {}): Promise<Group> {
  const group = new Group(seed);
  group.start(1, [1]);
  await group.run(3000);
  beforeGrowing(group);
  for (const id of [2, 3]) {
    group.start(id, [1, id]);
    await group.run(1000);
    await group.add(id);
  }
  await group.run(1000);
  return group;
}

/** Copies all files of a replica. @returns a function that restores them */
function copyOf(group: Group, id: number): () => void {
  const disk = group.disk(id);
  const files = disk.paths('/data').map((path) => [path, disk.visibleBytes(path) as Uint8Array] as const);
  return () => {
    for (const path of disk.paths('/data')) {
      const before = files.find(([name]) => name === path)?.[1] ?? new Uint8Array(0);
      disk.damage(path, 0, (bytes) => bytes.fill(0), disk.visibleSize(path));
      disk.damage(path, 0, (bytes) => bytes.set(before.subarray(0, bytes.length)), before.length);
      disk.shorten(path, before.length);
    }
  };
}

/** Leaves replica 1 of three cut off from the others, with committed entries that they have replaced by other ones. */
export async function diverge(group: Group): Promise<void> {
  group.kill(3);
  await group.run(500);
  group.kill(2);
  const restore = copyOf(group, 2);
  group.start(2, ALL);
  await group.run(3000);
  // Replica 1 knows of committed entries that the old copy lacks. No replica can tell this copy from the current data.
  for (const id of [2, 3]) group.cut(1, id);
  group.kill(2);
  restore();
  for (const id of [2, 3]) group.start(id, ALL);
  await group.run(4000);
}
