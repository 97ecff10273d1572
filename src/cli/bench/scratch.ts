import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { counted } from '../../base/counted.ts';
import { spaceOf } from '../../io/node/disk-space.ts';
import { makeDirectory } from '../../io/node/make-directory.ts';
import { CommandError, Exit } from '../context.ts';
import type { GivenSettings } from '../local/inherited-settings.ts';
import { LocalCluster } from '../local/local-cluster.ts';
import { onStopSignal } from '../process/signals.ts';

/** Disk space for each group of three replicas: preallocated segments, and the reserve that each replica keeps free. */
const MIN_FREE_BYTES = 2 * 2 ** 30;

/**
 * The temporary directory of a benchmark. While it exists, a stop signal fails the running step, so that nothing is
 * left behind.
 */
export class Scratch {
  readonly dir: string;
  /** Free space of its file system at the start. */
  readonly freeBytes: number;
  readonly #groups: number;
  readonly #interrupted: Promise<never>;
  readonly #releaseSignals: () => void;

  /** @throws CommandError (failed) early, for a directory in which the replicas could not start */
  constructor(parent: string, groups: number) {
    try {
      makeDirectory(parent);
      this.freeBytes = spaceOf(statfsSync(parent)).freeBytes;
      const neededBytes = groups * MIN_FREE_BYTES;
      if (this.freeBytes < neededBytes)
        throw new Error(
          `only ${Math.floor(this.freeBytes / 2 ** 20)} MiB are free, but ${counted(3 * groups, 'replica')} need ${neededBytes / 2 ** 20} MiB`,
        );
      this.dir = mkdtempSync(join(parent, 'ledgermq-bench-'));
    } catch (error) {
      throw new CommandError(Exit.failed, `--dir ${parent}: ${(error as Error).message}`);
    }
    this.#groups = groups;
    const { promise, reject } = Promise.withResolvers<never>();
    this.#interrupted = promise;
    // The promise is awaited only during a step. An earlier rejection must not count as unhandled.
    promise.catch(() => undefined);
    this.#releaseSignals = onStopSignal(
      () => reject(new CommandError(Exit.failed, 'interrupted')),
      () => process.exit(Exit.failed),
    );
  }

  /** @throws CommandError (failed) at a stop signal, without waiting for the step */
  step<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#interrupted]);
  }

  /** Starts a cluster in the directory, and stops it after `run`. */
  async withCluster<T>(
    settings: GivenSettings,
    onProgress: (text: string) => void,
    run: (cluster: LocalCluster) => Promise<T>,
  ): Promise<T> {
    onProgress(`starting ${counted(3 * this.#groups, 'replica')} in ${this.dir}`);
    await using cluster = await LocalCluster.start({ dir: this.dir, groups: this.#groups, settings });
    return await this.step(run(cluster));
  }

  [Symbol.dispose](): void {
    rmSync(this.dir, { recursive: true, force: true });
    this.#releaseSignals();
  }
}
