import { NEWEST_FEATURE_LEVEL } from '../broker/admin/settings/state/feature-level.ts';
import { StoreError, UnreadableObject } from '../io/object-store.ts';
import { verifyGroup } from '../log/group-codec.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import type { CheckedGroup, LogBoundary } from '../log/types.ts';
import { REPLACE_OR_GO_BACK } from './encrypted-store.ts';
import type { ArchivedSegment, History } from './history.ts';
import type { Chunk } from './names.ts';
import { readAhead, shareOfChunk } from './read-ahead.ts';

/** The place before the very first entry of a log. */
export const LOG_BEGIN: LogBoundary = { index: 0, term: 0, position: BLOCK_BYTES, previousChecksum: 0 };

/** A write group of which every byte is verified. Its memory is never reused. */
export interface ArchivedGroup extends CheckedGroup {
  readonly bytes: Uint8Array;
}

/** The archive lacks entries, although it has later ones. */
export class ArchiveGap extends StoreError {
  override name = 'ArchiveGap';
}

/** A chunk has other entries than the log that it should continue. */
export class ArchiveMismatch extends StoreError {
  override name = 'ArchiveMismatch';
}

/** The end of a write group, or the place before a log's first one. */
export type LogEnd = Omit<LogBoundary, 'term'>;

/**
 * Reads the write groups that follow `after`, each once, and verifies that they continue its chain. Yields those of one
 * chunk at a time. Rejects with ArchiveGap or another StoreError only after it has yielded all groups before the fault.
 * @param after LOG_BEGIN, the `meta` of a head snapshot, or the end of a group
 * @param lastIndex no chunk after the one with this entry is read. Default: up to the end of the history
 * @param segments for a caller that has listed them already
 */
export async function* readLog(
  history: History,
  after: LogEnd,
  lastIndex = Number.MAX_SAFE_INTEGER,
  segments: Iterable<ArchivedSegment> | AsyncIterable<ArchivedSegment> = history.segments(after.position),
): AsyncGenerator<readonly ArchivedGroup[], void, void> {
  let { index, previousChecksum } = after;
  for await (const [chunk, bytes] of readAhead(chunksAfter(segments, index, lastIndex), shareOfChunk, (next) =>
    history.chunk(next),
  )) {
    if (chunk.firstIndex > index + 1)
      throw new ArchiveGap(
        `${history.url} lacks the entries ${index + 1} to ${chunk.firstIndex - 1}, before ${history.urlOf(chunk)}; \`ledgermq archive status\` shows the times that do not need them`,
      );
    const groups = groupsIn(history, chunk, bytes).filter(({ header }) => header.lastIndex > index);
    if (groups[0]?.header.firstIndex !== index + 1 || groups[0].header.previousChecksum !== previousChecksum)
      throw new ArchiveMismatch(
        `${history.urlOf(chunk)} does not continue entry ${index}, so it belongs to another log; delete it`,
      );
    index = chunk.lastIndex;
    previousChecksum = chunk.lastChecksum;
    yield groups;
  }
}

/** The chunks that add entries. */
async function* chunksAfter(
  segments: Iterable<ArchivedSegment> | AsyncIterable<ArchivedSegment>,
  afterIndex: number,
  lastIndex: number,
): AsyncGenerator<Chunk, void, void> {
  let index = afterIndex;
  for await (const { chunks } of segments) {
    for (const chunk of chunks) {
      if (chunk.lastIndex <= index || index >= lastIndex) continue;
      index = chunk.lastIndex;
      yield chunk;
    }
    if (index >= lastIndex) break;
  }
}

/** Verifies the bytes of a chunk, and that they are what its name says. @throws StoreError */
export function groupsIn(history: History, chunk: Chunk, bytes: Uint8Array): ArchivedGroup[] {
  if (chunk.featureLevel > NEWEST_FEATURE_LEVEL)
    throw new StoreError(
      `${history.urlOf(chunk)} needs feature level ${chunk.featureLevel}, but this release supports only ${NEWEST_FEATURE_LEVEL}; use the release that wrote it, or a newer one`,
    );
  const damaged = (fault: string): StoreError =>
    new UnreadableObject(`${history.urlOf(chunk)} is damaged (${fault}); ${REPLACE_OR_GO_BACK}`);
  const groups: ArchivedGroup[] = [];
  for (let at = 0; at < bytes.length;) {
    const last = groups.at(-1);
    const expected = last && {
      position: chunk.position + at,
      index: last.header.lastIndex + 1,
      previousChecksum: last.lastChecksum,
    };
    const group = verifyGroup(bytes.subarray(at), expected);
    if (!group.ok) throw damaged(`${group.reason} at position ${chunk.position + at + group.at}`);
    const { header, lastChecksum } = group;
    groups.push({ header, lastChecksum, bytes: bytes.subarray(at, at + header.sizeBytes) });
    at += header.sizeBytes;
  }
  const first = groups[0];
  const last = groups.at(-1);
  const begins = first?.header.position === chunk.position && first.header.firstIndex === chunk.firstIndex;
  if (!begins || last?.header.lastIndex !== chunk.lastIndex || last.lastChecksum !== chunk.lastChecksum)
    throw damaged('it does not match its name');
  return groups;
}
