import type { Clock } from '../../io/clock.ts';
import type { Disk, DiskSpace } from '../../io/disk.ts';
import type { Log } from '../../log/types.ts';
import type { PeerHealth } from '../../replica/leadership/leadership.ts';

const INTERVAL_MS = 1_000;

type DiskReport = Pick<PeerHealth, 'disk' | 'diskPosition'>;
/** Returns undefined until the log is recovered. */
type LogOf = () => Pick<Log, 'endPosition' | 'noteFreeSpace'> | undefined;

/** Disk use of this replica. Each keep-alive reports it to the peers, so that the leader knows the disks of the whole group. */
export class DiskUse {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #disk: Pick<Disk, 'space'>;
  readonly #directory: string;
  readonly #log: LogOf;
  readonly #isLeader: () => boolean;
  #known: DiskReport = {};
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>, disk: Pick<Disk, 'space'>, directory: string, log: LogOf, isLeader: () => boolean) {
    this.#isLeader = isLeader;
    this.#log = log;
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

  /** Also tells the log, so that a leader hands over whenever it has seen that its disk is full. Rejects with DiskError. */
  async measure(): Promise<DiskSpace> {
    const space = await this.#disk.space(this.#directory);
    this.#log()?.noteFreeSpace(space, this.#isLeader());
    return space;
  }

  refresh(): void {
    this.#askedMs = this.#clock.monotonicMs();
    const diskPosition = this.#log()?.endPosition;
    this.measure().then(
      (disk) => {
        this.#known = diskPosition === undefined ? { disk } : { disk, diskPosition };
      },
      () => {
        this.#known = {};
      },
    );
  }
}
