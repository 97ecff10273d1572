import type { Clock } from '../../io/clock.ts';
import type { Disk, DiskSpace } from '../../io/disk.ts';

const INTERVAL_MS = 1_000;

/** Disk use of this replica. Each keep-alive reports it to the peers, so that the leader knows the disks of the whole group. */
export class DiskUse {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #disk: Pick<Disk, 'space'>;
  readonly #directory: string;
  readonly #logEnd: () => number;
  #known: DiskSpace | null = null;
  #askedMs = Number.NEGATIVE_INFINITY;
  /** End of the log when the known values were asked for. */
  position = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, disk: Pick<Disk, 'space'>, directory: string, logEnd: () => number) {
    this.#logEnd = logEnd;
    this.#clock = clock;
    this.#disk = disk;
    this.#directory = directory;
  }

  /** Returns the last known values and refreshes them in the background, so a disk that hangs never blocks the caller. */
  read(): { readonly disk?: DiskSpace } {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#askedMs >= INTERVAL_MS) {
      this.#askedMs = nowMs;
      const position = this.#logEnd();
      this.#disk.space(this.#directory).then(
        (space) => {
          this.#known = space;
          this.position = position;
        },
        () => {
          this.#known = null;
        },
      );
    }
    return this.#known === null ? {} : { disk: this.#known };
  }
}
