import { unlessUnreadable } from '../io/object-store.ts';
import type { ArchivedSegment, History, HistoryStatus } from './history.ts';
import { beginsSegment, type Chunk, type LogRange } from './names.ts';
import { readAhead, shareOfChunk } from './read-ahead.ts';
import { type ArchivedGroup, groupsIn } from './read-log.ts';
import { describeHole, holeBetween, surveyOf, type TimeRange } from './restore-points.ts';

/** With a wrong key, every object has the same problem. */
const MAX_PROBLEMS = 20;

export interface Verified {
  readonly objects: number;
  readonly logBytes: number;
  /** Each names an object. The check ends after MAX_PROBLEMS. */
  readonly problems: readonly string[];
  /** Log that was never uploaded. Its leader has reported that, and nothing can mend it. */
  readonly knownGaps: readonly string[];
  /** The times that can be restored; none is promised if there are problems. */
  readonly ranges: readonly TimeRange[];
}

/** Downloads every object of a history, and checks its bytes and its place in the chain. Rejects if the store fails. */
export function verifyHistory(history: History, onProgress: (logBytes: number) => void): Promise<Verified> {
  return new Verification(history, onProgress).run();
}

class Verification {
  readonly #history: History;
  readonly #onProgress: (logBytes: number) => void;
  readonly #found = { objects: 0, logBytes: 0, knownGaps: [] as string[] };
  #problems: { readonly position: number; readonly text: string }[] = [];
  #last: Chunk | null = null;

  constructor(history: History, onProgress: (logBytes: number) => void) {
    this.#history = history;
    this.#onProgress = onProgress;
  }

  async run(): Promise<Verified> {
    const history = this.#history;
    const status = await history.status().catch(this.#damageAt(Number.POSITIVE_INFINITY));
    const gaps = await history.knownGaps();
    const firstHead = await firstHeadOf(history);
    for await (const segment of history.segments()) {
      const before = this.#problems.length;
      await this.#check(segment, status, gaps);
      // A leader may prune the oldest segments while they are read.
      const head = this.#problems.length > before ? await firstHeadOf(history) : firstHead;
      if (head > firstHead) this.#problems = this.#problems.filter(({ position }) => position >= head);
      if (this.#problems.length >= MAX_PROBLEMS) return this.#result(`the rest of ${history.url} was not checked`);
    }
    const lastIndex = this.#last?.lastIndex ?? 0;
    if (status !== null && lastIndex < status.lastIndex)
      return this.#result(
        `the status of ${history.url} names entry ${status.lastIndex}, but the objects after entry ${lastIndex} are missing`,
      );
    if (this.#problems.length > 0) return this.#result();
    const { newest, lacksEnd, ranges } = await surveyOf(history);
    if (newest === null)
      return this.#result(
        `${history.url} cannot be restored: its first upload is not complete, or objects at its beginning are missing`,
      );
    if (lacksEnd)
      return this.#result(`the end of ${history.url} cannot be restored: objects after its last gap are missing`);
    return { ...this.#result(), ranges };
  }

  async #check(
    { base, hasSnapshot, chunks }: ArchivedSegment,
    status: HistoryStatus | null,
    gaps: readonly LogRange[],
  ): Promise<void> {
    const history = this.#history;
    const report = (text: string, position = base): void => void this.#problems.push({ position, text });
    const read = async (chunk: Chunk): Promise<ArchivedGroup[]> => groupsIn(history, chunk, await history.chunk(chunk));
    const head = hasSnapshot ? await history.snapshot(base).catch(this.#damageAt(base)) : null;
    this.#found.objects += Number(hasSnapshot);
    for await (const [chunk, groups] of readAhead(chunks, shareOfChunk, (next) =>
      read(next).catch(this.#damageAt(base)),
    )) {
      if (this.#problems.length >= MAX_PROBLEMS) return;
      const last = this.#last;
      const follows = (index: number, checksum: number): boolean =>
        groups?.some(({ header }) => header.firstIndex === index + 1 && header.previousChecksum === checksum) ?? true;
      this.#found.objects++;
      if (head !== null && beginsSegment(chunk, base) && !follows(head.meta.index, head.meta.previousChecksum))
        report(`${history.urlOf(chunk)} does not continue the snapshot of its segment`);
      if (last !== null && chunk.lastIndex <= last.lastIndex) continue;
      if (last !== null && chunk.firstIndex > last.lastIndex + 1) {
        const hole = holeBetween(last, chunk, status, gaps);
        if (hole.kind === 'pending') continue;
        if (hole.kind === 'gap') this.#found.knownGaps.push(describeHole(history, hole));
        else report(describeHole(history, hole), last.position);
      } else if (last !== null && !follows(last.lastIndex, last.lastChecksum))
        report(
          `${history.urlOf(chunk)} does not continue entry ${last.lastIndex}, so it belongs to another log; delete it`,
        );
      this.#last = chunk;
      this.#found.logBytes += chunk.endPosition - chunk.position;
      this.#onProgress(this.#found.logBytes);
    }
  }

  #damageAt(position: number): (error: Error) => null {
    return (error) => {
      unlessUnreadable(error);
      if (this.#problems.length < MAX_PROBLEMS) this.#problems.push({ position, text: error.message });
      return null;
    };
  }

  #result(...more: string[]): Verified {
    return { ...this.#found, ranges: [], problems: [...this.#problems.map(({ text }) => text), ...more] };
  }
}

/** Base of the oldest segment that pruning has not begun to delete. */
async function firstHeadOf(history: History): Promise<number> {
  for await (const { base, hasSnapshot, chunks } of history.segments())
    if (hasSnapshot || (chunks[0] !== undefined && beginsSegment(chunks[0], 0))) return base;
  return 0;
}
