import { type Disk, DiskError } from '../../io/disk.ts';

const FILE = 'raft/clean-stop';

/**
 * An empty file that a clean stop leaves, and the next start removes. It tells planned restarts from crashes for the
 * alerts, and nothing else depends on it. So it is not synced, and a disk that refuses it only makes a stop count as a
 * crash.
 */
export class StopMark {
  /** The last process had stopped cleanly. false until take(). */
  wasFound = false;
  readonly #disk: Disk;
  readonly #path: string;
  #isTaken = false;

  constructor(disk: Disk, dataDir: string) {
    this.#disk = disk;
    this.#path = `${dataDir}/${FILE}`;
  }

  /** Call it when the start has succeeded: one that is refused must not change the directory. */
  async take(): Promise<void> {
    this.#isTaken = true;
    await unlessDiskFails(async () => {
      if (!(await this.#disk.exists(this.#path))) return;
      await this.#disk.remove(this.#path);
      this.wasFound = true;
    });
  }

  async leave(): Promise<void> {
    if (!this.#isTaken) return;
    await unlessDiskFails(async () => {
      const file = await this.#disk.open(this.#path, { access: 'readwrite', create: true });
      await file.close();
    });
  }
}

async function unlessDiskFails(work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
  }
}
