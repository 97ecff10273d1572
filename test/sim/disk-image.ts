import { Holes } from '../tools/support/holes.ts';
import type { Prng } from './prng.ts';
import { SparseBytes } from './sparse-bytes.ts';

/** Unit of atomic writes: after a torn write, each sector is either completely old or completely new. */
export const SECTOR_BYTES = 512;

/** `certain`: a durable write that followed unsynced ones. It survives a crash and keeps its order among them. */
interface PendingWrite {
  readonly position: number;
  readonly bytes: Uint8Array;
  readonly certain: boolean;
}
type Pending = PendingWrite | { readonly truncateTo: number };

/** One file: its visible contents, its durable contents, and the pending changes between them. */
export class Inode {
  readonly visible: SparseBytes;
  readonly durable: SparseBytes;
  #pending: Pending[] = [];
  readonly holes = new Holes();
  /** Sectors that cannot be read until they are written again. */
  readonly #unreadable = new Set<number>();

  constructor() {
    [this.visible, this.durable] = SparseBytes.twins();
  }

  get pendingCount(): number {
    return this.#pending.length;
  }

  spoilSector(sector: number): void {
    this.#unreadable.add(sector);
  }

  readable(position: number, sizeBytes: number): boolean {
    if (this.#unreadable.size === 0) return true;
    for (const sector of this.#unreadable) {
      if ((sector + 1) * SECTOR_BYTES > position && sector * SECTOR_BYTES < position + sizeBytes) return false;
    }
    return true;
  }

  /** Sectors that are overwritten completely become readable again. */
  #renew(position: number, sizeBytes: number): void {
    for (const sector of this.#unreadable) {
      if (sector * SECTOR_BYTES >= position && (sector + 1) * SECTOR_BYTES <= position + sizeBytes)
        this.#unreadable.delete(sector);
    }
  }

  /** Space that the file takes on the disk. */
  get allocatedBytes(): number {
    return this.visible.sizeBytes - this.holes.sizeBytes;
  }

  writeBuffered(bytes: Uint8Array, position: number): void {
    if (this.#unreadable.size > 0) this.#renew(position, bytes.length);
    this.holes.fill(position, position + bytes.length);
    this.visible.write(bytes, position);
    this.#pending.push({ position, bytes: new Uint8Array(bytes), certain: false });
  }

  writeDurable(bytes: Uint8Array, position: number): void {
    if (this.#unreadable.size > 0) this.#renew(position, bytes.length);
    this.holes.fill(position, position + bytes.length);
    this.visible.writeBoth(bytes, position);
    if (this.#pending.length > 0) this.#pending.push({ position, bytes: new Uint8Array(bytes), certain: true });
  }

  /**
   * Applies parts of an unfinished write, to the cache only. If a restarted process relies on them without a sync, the
   * next power loss exposes that.
   */
  tear(bytes: Uint8Array, position: number, prng: Prng): void {
    for (const { at, part } of tornParts(bytes, prng)) this.writeBuffered(part, position + at);
  }

  truncate(sizeBytes: number): void {
    this.holes.resize(this.visible.sizeBytes, sizeBytes);
    this.visible.truncate(sizeBytes);
    // Truncation frees the blocks of these sectors.
    for (const sector of this.#unreadable) if (sector * SECTOR_BYTES >= sizeBytes) this.#unreadable.delete(sector);
    this.#pending.push({ truncateTo: sizeBytes });
  }

  /** @param count number of changes that were pending when the sync was requested; it doesn't cover later ones */
  sync(count: number): void {
    for (const pending of this.#pending.splice(0, count)) this.#settle(pending);
  }

  /** Power loss: a random subset of the unsynced sectors survives. */
  lose(prng: Prng): void {
    for (const pending of this.#pending) {
      if ('truncateTo' in pending) {
        if (prng.chance(0.5)) this.#settle(pending);
      } else if (pending.certain) this.#settle(pending);
      else for (const { at, part } of tornParts(pending.bytes, prng)) this.durable.write(part, pending.position + at);
    }
    this.#pending = [];
    this.visible.revert();
    this.holes.fill(this.visible.sizeBytes, Number.POSITIVE_INFINITY);
  }

  #settle(pending: Pending): void {
    if ('truncateTo' in pending) this.durable.truncate(pending.truncateTo);
    else this.durable.write(pending.bytes, pending.position);
  }
}

/** Draws the parts of a torn write that survive: all, none, the head, or any subset of the sectors. */
function tornParts(bytes: Uint8Array, prng: Prng): { readonly at: number; readonly part: Uint8Array }[] {
  const shape = prng.between(0, 3);
  if (shape === 0) return [];
  if (shape === 1) return [{ at: 0, part: bytes }];
  const sectors = Math.ceil(bytes.length / SECTOR_BYTES);
  const head = prng.between(0, sectors);
  if (shape === 2) return [{ at: 0, part: bytes.subarray(0, head * SECTOR_BYTES) }];
  const parts: { at: number; part: Uint8Array }[] = [];
  for (let at = 0; at < bytes.length; at += SECTOR_BYTES) {
    if (prng.chance(0.5)) parts.push({ at, part: bytes.subarray(at, Math.min(bytes.length, at + SECTOR_BYTES)) });
  }
  return parts;
}

interface NameChange {
  readonly directories: readonly string[];
  apply(names: Map<string, Inode>): void;
}

export function parentOf(path: string): string {
  const slash = path.lastIndexOf('/');
  return slash <= 0 ? '/' : path.slice(0, slash);
}

/** Names of all files: the visible ones, the durable ones, and the pending changes between them, in order. */
export class Names {
  readonly visible = new Map<string, Inode>();
  #durable = new Map<string, Inode>();
  #pending: NameChange[] = [];

  create(path: string, inode: Inode): void {
    this.#change({ directories: [parentOf(path)], apply: (names) => names.set(path, inode) });
  }

  /** A file, or a directory with all that is in it. */
  rename(from: string, to: string): void {
    const moved = [...this.visible].filter(([path]) => path === from || path.startsWith(`${from}/`));
    this.#change({
      directories: [parentOf(from), parentOf(to)],
      apply: (names) => {
        for (const [path, inode] of moved) {
          names.delete(path);
          names.set(to + path.slice(from.length), inode);
        }
      },
    });
  }

  remove(path: string): void {
    const gone = [...this.visible.keys()].filter((name) => name === path || name.startsWith(`${path}/`));
    if (gone.length === 0) return;
    this.#change({
      directories: [parentOf(path)],
      apply: (names) => {
        for (const name of gone) names.delete(name);
      },
    });
  }

  /** Makes the changes in this directory durable; one that touches two directories is atomic, as a journal has it. */
  sync(directory: string): void {
    const left: NameChange[] = [];
    for (const change of this.#pending) {
      if (change.directories.includes(directory)) change.apply(this.#durable);
      else left.push(change);
    }
    this.#pending = left;
  }

  /** The file that would have this name after a power loss in the worst case. */
  durable(path: string): Inode | undefined {
    return this.#durable.get(path);
  }

  durablePaths(): string[] {
    return [...this.#durable.keys()].sort();
  }

  /** Power loss: the first few of the pending changes survive, in the order of the journal. */
  lose(prng: Prng): void {
    const kept = prng.between(0, this.#pending.length);
    for (const change of this.#pending.slice(0, kept)) change.apply(this.#durable);
    this.#pending = [];
    this.visible.clear();
    for (const [path, inode] of this.#durable) this.visible.set(path, inode);
    for (const inode of new Set(this.visible.values())) inode.lose(prng);
  }

  #change(change: NameChange): void {
    change.apply(this.visible);
    this.#pending.push(change);
  }
}
