import { LevelOf } from '../../broker/admin/settings/state/feature-level.ts';
import { DISK_THRESHOLDS } from '../../broker/storage/retention/disk-thresholds.ts';
import type { BrokerConfig } from '../../config.ts';
import type { SegmentReuse } from '../../log/segments/spare-segments.ts';

/** Spares are gone this many points of disk use before retention would delete messages to free space. */
const MARGIN_PERCENT = 5;

/**
 * When a replica writes the files of deleted segments again: not while a downgrade is possible, and not on a disk that
 * needs the space.
 */
export function segmentReuseOf(
  { retentionDiskPercent }: Pick<BrokerConfig, 'retentionDiskPercent'>,
  guard: { readonly level: number },
): SegmentReuse {
  const deletingPercent = retentionDiskPercent > 0 ? retentionDiskPercent : DISK_THRESHOLDS.cleaning;
  return {
    isAllowed: () => guard.level >= LevelOf.segmentReuse,
    maxUsedPercent: Math.min(deletingPercent, DISK_THRESHOLDS.cleaning) - MARGIN_PERCENT,
  };
}
