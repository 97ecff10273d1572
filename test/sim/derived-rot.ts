import { DAMAGED } from '../../src/log/indexes/damage-mark.ts';
import type { SimReplica } from './broker-group.ts';
import type { SimDisk } from './disk.ts';
import { SECTOR_BYTES } from './disk-image.ts';
import type { Prng } from './prng.ts';

/**
 * Directories of files that are rebuilt from the log. All their contents have checksums (docs/internals/formats.md),
 * except the slots of an index file. These come after a million items, which no run writes.
 */
const DIRECTORIES = ['outline', 'consumequeue', 'index', 'keyindex', 'journal'] as const;

/**
 * Bytes to compare before and after a flipped one, to tell whether the place was overwritten: the size of the largest
 * header.
 */
const AROUND_BYTES = 72;

interface Damage {
  readonly disk: SimDisk;
  readonly path: string;
  readonly position: number;
  /** The damaged byte and those around it, after the damage; null for an unreadable sector. */
  readonly around: Uint8Array | null;
}

/**
 * Damages derived files: flips a bit or makes a sector unreadable. The replica must detect this when it reads the file,
 * reject the request, and rebuild the file at its next start, which an operator triggers. It needs no other replica for
 * that.
 */
export class DerivedRot {
  readonly #prng: Prng;
  /** Recorded damage, except that of outlines: these are rebuilt only by a start that needs them. */
  #damages: Damage[] = [];

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** @returns what was damaged; null if there are no files yet */
  strike({ process: { disk } }: SimReplica): string | null {
    const directories = DIRECTORIES.map((name) => disk.paths(`/data/${name}`)).filter((paths) => paths.length > 0);
    if (directories.length === 0) return null;
    const path = this.#prng.pick(this.#prng.pick(directories));
    const sizeBytes = disk.visibleSize(path);
    if (sizeBytes === 0) return null;
    const at = this.#prng.between(0, sizeBytes - 1);
    const flips = this.#prng.chance(0.5);
    const position = flips ? at : at - (at % SECTOR_BYTES);
    if (flips) this.#flip(disk, path, at);
    else disk.spoilSector(path, at);
    const around = flips ? aroundOf(disk, path, at) : null;
    if (!path.startsWith('/data/outline/')) this.#damages.push({ disk, path, position, around });
    return `rot: ${flips ? 'a bit flipped' : 'a sector unreadable'} in ${path}+${at}, ${sizeBytes} bytes`;
  }

  #flip(disk: SimDisk, path: string, at: number): void {
    const bit = 1 << this.#prng.between(0, 7);
    const flip = (bytes: Uint8Array): void => {
      bytes[0] = (bytes[0] as number) ^ bit;
    };
    disk.damage(path, at, flip, 1);
  }

  /**
   * Call it before the restarts. A start verifies only the newest file of a queue, but rebuilds a queue that a read has
   * marked.
   */
  forgetOlderQueueFiles(): void {
    this.#damages = this.#damages.filter(({ disk, path }) => {
      const directory = path.slice(0, path.lastIndexOf('/'));
      const isOlder = path.startsWith('/data/consumequeue/') && disk.paths(directory).some((other) => other > path);
      return !isOlder || disk.exists(`${directory}/${DAMAGED}`);
    });
  }

  /**
   * A place on this disk that may still be damaged; null if there is none. Later data may equal the damaged byte by
   * chance.
   */
  possible(disk: SimDisk): string | null {
    return this.#find(disk, ({ path, position, around }) => {
      const now = aroundOf(disk, path, position);
      return now !== null && around !== null && now[before(position)] === around[before(position)];
    });
  }

  /**
   * A place on this disk that is certainly still damaged, as the bytes around it are unchanged too; null if there is
   * none.
   */
  certain(disk: SimDisk): string | null {
    return this.#find(disk, ({ path, position, around }) => {
      const now = aroundOf(disk, path, position);
      return now !== null && around !== null && Buffer.compare(now, around) === 0;
    });
  }

  #find(disk: SimDisk, isThere: (flip: Damage) => boolean): string | null {
    const found = this.#damages.find(
      (damage) =>
        damage.disk === disk &&
        (damage.around === null ? !disk.isReadable(damage.path, damage.position) : isThere(damage)),
    );
    return found === undefined ? null : `${found.path}+${found.position}`;
  }
}

const before = (position: number): number => Math.min(position, AROUND_BYTES);

function aroundOf(disk: SimDisk, path: string, position: number): Uint8Array | null {
  return disk.exists(path) ? disk.peek(path, position - before(position), before(position) + AROUND_BYTES) : null;
}
