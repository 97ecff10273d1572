import { StateLimits } from '../../limits.ts';
import type { Volumes } from './disk-rules.ts';

/** A follower may not have deleted the files of a trim until the log has grown by this share of a segment. */
const DELETING_SHARE = 1 / 8;
/** The same in time, for a log that stands still. */
const DELETING_MS = 1_500;

/** A trim that this leader has made after copying messages. */
export interface MadeTrim {
  /** The start and the end of the log after it. */
  readonly startPosition: number;
  readonly endPosition: number;
  readonly freedBytes: number;
  /** By how much its copies, which are not compressed yet, are larger than the compressed segments that it deleted. */
  readonly expandedBytes: number;
  /** Monotonic time. */
  readonly madeMs: number;
}

interface LogExtent {
  readonly filesBegin: number;
  readonly endPosition: number;
  readonly segmentBytes: number;
}

/**
 * Disk space that the last steps of retention seem to have taken, but that becomes free by itself. `disk-guard.ts` adds
 * it to the measured space, so that it does not begin to refuse sends for nothing. Further copies do not rely on it.
 *
 *  - A follower's report of its disk can be two steps old. The guard deducts the log's growth since the report, which
 *    includes the copies of those steps. So the space that their trims have freed must count, too.
 *  - Copies out of compressed segments shrink again when their own segment is compressed, which is while the next one
 *    is written.
 */
export class ReturningSpace {
  /** Oldest first. A trim is forgotten when a later one deletes the log up to its `endPosition`. */
  #trims: readonly MadeTrim[] = [];
  /** `expandedBytes` of the trim whose copies are being written. */
  expandingBytes = 0;

  record(trim: MadeTrim): void {
    this.#trims = [...this.#trims.filter(({ endPosition }) => endPosition > trim.startPosition), trim].slice(
      -StateLimits.maxTrimPoints,
    );
  }

  /**
   * Call it when the replicas' reports of their disks have ended a refusal of sends. The log has stood still during the
   * refusal, so a report's position does not show which trims it includes. Counting the freed space of those trims
   * again would let sends use up the reserve. Only a very recent trim may be missing from the reports, so it goes on
   * counting, with at most one segment.
   */
  sendsResume(nowMs: number, segmentBytes: number): void {
    this.#trims = this.#trims.map((trim) => ({
      ...trim,
      freedBytes: nowMs < trim.madeMs + DELETING_MS ? Math.min(trim.freedBytes, segmentBytes) : 0,
    }));
  }

  /** The volumes as they will be once this space is free. */
  addTo(volumes: Volumes, { filesBegin, endPosition, segmentBytes }: LogExtent): Volumes {
    const within = (bytes: number): MadeTrim[] => this.#trims.filter((trim) => trim.endPosition > endPosition - bytes);
    const spaces = volumes.spaces.map((space) => {
      const { freeBytes, grownBytes } = space;
      if (grownBytes === 0) return space;
      // While the leader has the files of a trim, their space is deducted from the promised one.
      const unreported = within(grownBytes + DELETING_SHARE * segmentBytes).filter(
        ({ startPosition }) => startPosition <= filesBegin,
      );
      const freedBytes = unreported.reduce((sum, trim) => sum + trim.freedBytes, 0);
      return { ...space, freeBytes: freeBytes + Math.min(freedBytes, grownBytes + segmentBytes) };
    });

    const uncompressed = within(segmentBytes + (endPosition % segmentBytes));
    const expandedBytes = uncompressed.reduce((sum, trim) => sum + trim.expandedBytes, this.expandingBytes);
    return {
      ...volumes,
      spaces,
      promisedBytes: Math.max(0, volumes.promisedBytes - Math.min(expandedBytes, segmentBytes)),
    };
  }
}
