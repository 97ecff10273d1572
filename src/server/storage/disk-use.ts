import type { Clock, Timer } from '../../io/clock.ts';
import type { Disk, DiskSpace } from '../../io/disk.ts';
import type { Log } from '../../log/types.ts';
import type { PeerHealth } from '../../replica/leadership/leadership.ts';

const INTERVAL_MS = 1_000;
/**
 * A crowded disk is measured again shortly before its next report. One measurement makes a follower compress, and only
 * the next shows the gain. With reports that are a second old, the leader refuses sends meanwhile.
 */
const CROWDED = { freeShare: 1 / 3, againMs: 800 } as const;

type DiskReport = Pick<PeerHealth, 'disk' | 'diskPosition'>;
/** Returns undefined until the log is recovered. */
type LogOf = () => Pick<Log, 'endPosition' | 'noteFreeSpace'> | undefined;

/**
 * Disk use of this replica. Each keep-alive reports it to the peers, so that the leader knows the disks of the whole
 * group.
 */
export class DiskUse {
  readonly #clock: Clock;
  readonly #disk: Pick<Disk, 'space'>;
  readonly #directory: string;
  readonly #log: LogOf;
  readonly #isLeader: () => boolean;
  #known: DiskReport = {};
  #again: Timer | null = null;
  #isClosed = false;
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, disk: Pick<Disk, 'space'>, directory: string, log: LogOf, isLeader: () => boolean) {
    this.#isLeader = isLeader;
    this.#log = log;
    this.#clock = clock;
    this.#disk = disk;
    this.#directory = directory;
  }

  /**
   * Returns the last known values and refreshes them in the background, so a disk that hangs never blocks the caller.
   */
  report(): DiskReport {
    if (this.#clock.monotonicMs() - this.#askedMs < INTERVAL_MS) return this.#known;

    this.refresh();
    const { disk } = this.#known;
    const isCrowded = disk !== undefined && disk.freeBytes < CROWDED.freeShare * disk.totalBytes;
    if (isCrowded && !this.#isClosed) this.#again = this.#clock.setTimer(CROWDED.againMs, () => this.#update());
    return this.#known;
  }

  /** Like report(), without the log's end. */
  read(): Pick<DiskReport, 'disk'> {
    const { disk } = this.report();
    return disk === undefined ? {} : { disk };
  }

  /**
   * Also tells the log, so that a leader hands over whenever it has seen that its disk is full. Rejects with DiskError.
   */
  async measure(): Promise<DiskSpace> {
    const space = await this.#disk.space(this.#directory);
    this.#log()?.noteFreeSpace(space, this.#isLeader());
    return space;
  }

  refresh(): void {
    this.#askedMs = this.#clock.monotonicMs();
    this.#update();
  }

  close(): void {
    this.#isClosed = true;
    if (this.#again !== null) this.#clock.clearTimer(this.#again);
  }

  #update(): void {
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
