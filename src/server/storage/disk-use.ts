import type { Clock } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';
import type { PeerHealth } from '../../replica/leadership/leadership.ts';

const INTERVAL_MS = 1_000;

type DiskReport = Pick<PeerHealth, 'disk' | 'diskPosition'>;

/** Disk use of this replica. Each keep-alive reports it to the peers, so that the leader knows the disks of the whole group. */
export class DiskUse {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #disk: Pick<Disk, 'space'>;
  readonly #directory: string;
  readonly #logEnd: () => number | undefined;
  #known: DiskReport = {};
  #askedMs = Number.NEGATIVE_INFINITY;

  /** @param logEnd undefined until the log is recovered */
  constructor(clock: Pick<Clock, 'monotonicMs'>, disk: Pick<Disk, 'space'>, directory: string, logEnd: () => number | undefined) {
    this.#logEnd = logEnd;
    this.#clock = clock;
    this.#disk = disk;
    this.#directory = directory;
  }

  /** Returns the last known values and refreshes them in the background, so a disk that hangs never blocks the caller. */
  report(): DiskReport {
    if (this.#clock.monotonicMs() - this.#askedMs >= INTERVAL_MS) this.refresh();
    return this.#known;
  }

  /** Like report(), without the log's end. */
  read(): Pick<DiskReport, 'disk'> {
    const { disk } = this.report();
    return disk === undefined ? {} : { disk };
  }

  refresh(): void {
    this.#askedMs = this.#clock.monotonicMs();
    const diskPosition = this.#logEnd();
    this.#disk.space(this.#directory).then(
      (disk) => {
        this.#known = diskPosition === undefined ? { disk } : { disk, diskPosition };
      },
      () => {
        this.#known = {};
      },
    );
  }
}
