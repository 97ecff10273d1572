import { BucketCounts } from '../metrics/bucket-counts.ts';
import { METRICS } from '../metrics/definitions.ts';
import { SlowWrites } from './slow-writes.ts';

/** Counters of the CommitLog since it was opened, from which the metrics are made. */
export class LogCounts {
  writtenBytes = 0;
  writeGroups = 0;
  /** Padding in the groups that were added to the log. */
  paddingBytes = 0;
  /** Runs of groups read from the hot tail, for followers. */
  hotReads = 0;
  /** Runs of groups read from segment files: for followers, for apply, for verification. */
  coldReads = 0;
  coldReadBytes = 0;
  /** Runs with a wrong checksum. */
  corruptions = 0;
  readonly writeSeconds = new BucketCounts(METRICS.ledgermq_log_write_seconds.buckets);
  readonly writeBytes = new BucketCounts(METRICS.ledgermq_log_write_bytes.buckets);
  readonly slowWrites: SlowWrites = new SlowWrites();

  wrote(sizeBytes: number, groups: number, startedMs: number, nowMs: number): void {
    const ms = nowMs - startedMs;
    this.slowWrites.note(ms, nowMs);

    this.writtenBytes += sizeBytes;
    this.writeGroups += groups;
    this.writeSeconds.observe(ms / 1000);
    this.writeBytes.observe(sizeBytes);
  }
}
