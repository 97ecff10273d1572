/** The segment size with which a replica starts, and what it tells its peers about it. */
import { showNumber } from '../../config/setting.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Disk } from '../../io/disk.ts';
import { LogForeign } from '../../log/errors.ts';
import type { Meta } from '../../log/metadata/meta.ts';
import { DEFAULT_SEGMENT_BYTES, segmentFilesIn } from '../../log/segments/segment.ts';
import { readSegmentBytes, segmentBytesFor } from '../../log/segments/segment-size.ts';
import type { AnnouncedSize } from '../../replica/membership/formation.ts';

export const segmentBytesOf = (meta: Meta): number => meta.segmentBytes ?? DEFAULT_SEGMENT_BYTES;

/** Changes nothing. Rejects with LogForeign if the setting contradicts the log, or with a DiskError. */
export async function findSegmentBytes(config: BrokerConfig, disk: Disk, meta: Meta): Promise<number> {
  const { dataDir, segmentBytes: configured } = config;
  const files = segmentFilesIn(await disk.list(`${dataDir}/commitlog`));
  const paths = [...files].map(([base, name]) => [base, `${dataDir}/commitlog/${name}`] as const);
  const found = await readSegmentBytes(disk, paths);

  // With a wrong size, recovery would miss the start of a trimmed log, and take the directory for damaged.
  if (found !== null && configured !== 0 && found !== configured)
    throw new LogForeign(
      `${dataDir} has segments of ${showNumber(found, 'bytes')}, but the setting segmentBytes is ${showNumber(configured, 'bytes')}. A broker group keeps its size: remove the setting, or correct it`,
    );
  if (found !== null) return found;
  if (configured !== 0) return configured;

  const isNew = meta.segmentBytes === undefined && meta.formedWith === null && meta.following === undefined;
  return isNew ? segmentBytesFor((await disk.space(dataDir)).totalBytes) : segmentBytesOf(meta);
}

export function announcedSizeOf(config: BrokerConfig, meta: Meta): AnnouncedSize {
  if (config.segmentBytes !== 0 || meta.formedWith !== null) return { segmentBytes: segmentBytesOf(meta) };
  return { proposedSegmentBytes: segmentBytesOf(meta) };
}
