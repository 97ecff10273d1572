import type { BrokerConfig } from '../../config.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';
import { RESERVE_SEGMENTS } from '../../log/segments/segment-store.ts';
import type { ReportEvent } from '../../metrics/events.ts';

const INTERVAL_MS = 5_000;
/**
 * Besides the reserve, the log needs the segment that is being written, one to delete, and one as a margin below the
 * thresholds.
 */
export const MIN_SEGMENTS = RESERVE_SEGMENTS + 3;

/** Warns of a volume on which sends would stop before retention has a segment to delete. */
export async function checkVolume(
  { dataDir, segmentBytes }: Pick<BrokerConfig, 'dataDir' | 'segmentBytes'>,
  disk: Pick<Disk, 'space'>,
  event: ReportEvent,
): Promise<void> {
  const space = await disk
    .space(dataDir)
    .catch((error: unknown) => void event('disk space unknown', { error: String(error) }));
  const neededBytes = MIN_SEGMENTS * segmentBytes;
  if (space === undefined || space.totalBytes >= neededBytes) return;
  const remedy = `enlarge the volume to at least ${MIN_SEGMENTS} segments, or form the broker group with a smaller segmentBytes`;
  event('volume too small', { directory: dataDir, totalBytes: space.totalBytes, neededBytes, remedy });
}

/**
 * Warns each time the free space falls below the log's reserve. Otherwise only a metric and the errors of clients would
 * show it.
 */
export class ReserveWatch {
  readonly #clock: Pick<Clock, 'setTimer' | 'clearTimer'>;
  #timer: Timer;

  constructor(
    dataDir: string,
    segmentBytes: () => number,
    clock: Pick<Clock, 'setTimer' | 'clearTimer'>,
    isBelow: () => boolean,
    event: ReportEvent,
  ) {
    this.#clock = clock;
    let wasBelow = false;
    const check = (): void => {
      const below = isBelow();
      if (below && !wasBelow) {
        const remedy =
          'free space on this volume; the reserve is two segments, and a new broker group can have a smaller segmentBytes';
        event('disks nearly full, messages refused', {
          directory: dataDir,
          reserveBytes: RESERVE_SEGMENTS * segmentBytes(),
          remedy,
        });
      }
      wasBelow = below;
      this.#timer = clock.setTimer(INTERVAL_MS, check);
    };
    this.#timer = clock.setTimer(0, check);
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
  }
}
