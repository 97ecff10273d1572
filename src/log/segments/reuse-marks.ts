import type { Disk } from '../../io/disk.ts';
import { segmentBase, segmentName } from './segment.ts';

export const REUSE_MARK_PREFIX = 'reused-';

/**
 * Empty files that name the segments which may have old bytes. The segment's own header can't say so: it is the same on
 * all replicas. A mark that stays too long loses nothing, because the rule of reused-end.ts is right for every segment
 * whose writes were recorded.
 */
export class ReuseMarks {
  readonly #disk: Disk;
  readonly #directory: string;

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /** Bases of the marked segments. */
  async list(): Promise<number[]> {
    const names = await this.#disk.list(this.#directory);
    const marks = names.filter((name) => name.startsWith(REUSE_MARK_PREFIX));
    const bases = marks.map((name) => segmentBase(name.slice(REUSE_MARK_PREFIX.length)));
    return bases.filter((base) => base !== null);
  }

  /** Durable when it resolves. */
  async add(base: number): Promise<void> {
    const file = await this.#disk.open(this.#pathOf(base), { access: 'readwrite', create: true });
    await file.close();
    await this.#disk.syncDirectory(this.#directory);
  }

  /** Durable when it resolves. */
  async remove(base: number): Promise<void> {
    await this.#disk.remove(this.#pathOf(base));
    await this.#disk.syncDirectory(this.#directory);
  }

  /**
   * Removes all marks, and syncs even if there are none: a killed process may have removed a mark without a sync, and
   * this run may not record its writes.
   */
  async clear(): Promise<void> {
    for (const base of await this.list()) await this.#disk.remove(this.#pathOf(base));
    await this.#disk.syncDirectory(this.#directory);
  }

  #pathOf(base: number): string {
    return `${this.#directory}/${REUSE_MARK_PREFIX}${segmentName(base)}`;
  }
}
