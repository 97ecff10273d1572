import type { SnapshotMeta } from '../log/metadata/snapshot-format.ts';
import type { CheckedGroup } from '../log/types.ts';

/** Where a snapshot belongs: it includes the entries up to `index`, and the log continues at `position`. */
export type SnapshotName = Pick<SnapshotMeta, 'position' | 'index'>;

export interface Snapshot {
  readonly meta: SnapshotMeta;
  readonly state: Uint8Array;
}

/** A write group whose bytes are all verified. They are valid until the next group is read. */
export interface SourceGroup extends CheckedGroup {
  readonly bytes: Uint8Array;
}

/** How a data directory stores a segment. */
export interface SegmentFile {
  readonly compressed: boolean;
  /** Length of the file. That of an uncompressed segment includes the space that is not written yet. */
  readonly fileBytes: number;
}

/**
 * The log of one broker group outside of a running replica: a data directory, or a history in an archive. A source
 * leaves out what is damaged or missing. It does not check that a group continues the one before: LogReplay does, and
 * reports the gaps.
 */
export interface LogSource {
  /** Names the source in messages. */
  readonly name: string;
  readonly brokerName: string;
  readonly segmentBytes: number;
  /** Position of the first group, if nothing is missing there. */
  readonly startPosition: number;
  /** The log is known to have reached this position, so groups that end before it lack their end. */
  readonly endPosition: number;
  /** Groups that begin before this position are committed. Later ones may be. */
  readonly committedPosition: number;
  /**
   * Only of an archive: the log times of its start and its end. Its group may have stored more before and after them.
   */
  readonly covers?: { readonly fromMs: number; readonly untilMs: number };
  /** Ascending. */
  readonly snapshots: readonly SnapshotName[];
  /** Describes the damaged files and objects that reads have met so far. */
  readonly faults: Faults;
  /** @returns null if the snapshot is damaged */
  loadSnapshot(name: SnapshotName): Promise<Snapshot | null>;
  /** Only of a data directory. @param base of a segment that has a group */
  segmentFile?(base: number): Promise<SegmentFile>;
  /** The intact groups that begin in [fromPosition, toPosition), in order, each once. */
  groups(fromPosition: number, toPosition: number): AsyncIterable<SourceGroup>;
  /**
   * Bytes within one group, which the caller must verify. They may be kept.
   * @returns null if the source does not have them
   */
  read(position: number, sizeBytes: number): Promise<Uint8Array | null>;
}

/** A source cannot be opened, or does not have what was asked for. */
export class SourceError extends Error {
  override name = 'SourceError';
}

const MAX_FAULTS = 100;

/** The first faults of a source, each once. */
export class Faults {
  readonly #texts = new Set<string>();

  add(text: string): void {
    if (this.#texts.size < MAX_FAULTS) this.#texts.add(text);
  }

  list(): string[] {
    return [...this.#texts];
  }
}
