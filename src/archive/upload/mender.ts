import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Clock } from '../../io/clock.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';
import type { SnapshotMeta } from '../../log/metadata/snapshot-format.ts';
import type { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { LogCursor } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { Replica } from '../../replica/replica.ts';
import type { History } from '../history.ts';
import { beginsSegment, type Chunk } from '../names.ts';
import { LOG_BEGIN } from '../read-log.ts';
import { type ChunkReader, chunkFor, cursorAfter } from './chunk-reader.ts';

const CHECK_INTERVAL_MS = 3_600_000;

export interface MenderPorts {
  readonly clock: Clock;
  readonly config: BrokerConfig;
  readonly snapshots: SnapshotStore;
  readonly state: BrokerStateMachine;
  readonly replica: Pick<Replica, 'logTimeMs'>;
  readonly onEvent: ReportEvent;
  /** Not the one of the upload, which reads at the same time. */
  readonly reader: ChunkReader;
  readonly chunkBytes: number;
  /** Whether the leadership lasts. */
  isWanted(): boolean;
}

/**
 * Checks by the objects' names that the archive still has the whole retained log, and uploads again what it has lost.
 * One missing chunk would make every later time unrestorable, until retention has passed it. A Mender serves one
 * leadership, and runs beside the upload.
 */
export class Mender {
  /** Log time at which the last successful check began; 0: there was none. */
  checkedMs = 0;
  /** Objects are missing, and trims that can wait must leave their log alone. */
  hasHole = false;
  readonly #ports: MenderPorts;
  #failure = '';
  #isRunning = false;
  /** Monotonic. */
  #dueAtMs = 0;

  constructor(ports: MenderPorts) {
    this.#ports = ports;
  }

  /** '': none. */
  get problem(): string {
    if (!this.hasHole) return this.#failure;
    return `the archive has lost objects, so the present cannot be restored; ${this.#failure || 'they are being uploaded again'}`;
  }

  /**
   * Begins a check if one is due, or if none has begun after the log time `wantedMs`.
   * @param last the upload has stored all chunks up to this one
   */
  poll(history: History, last: Chunk | null, wantedMs: number): void {
    const isAsked = wantedMs >= this.checkedMs && this.#failure === '';
    if (!this.#isRunning && (isAsked || this.#ports.clock.monotonicMs() >= this.#dueAtMs))
      void this.#run(history, last);
  }

  async #run(history: History, last: Chunk | null): Promise<void> {
    const { clock, config, replica, isWanted, onEvent } = this.#ports;
    const beganMs = replica.logTimeMs();
    this.#isRunning = true;
    try {
      if (last === null || (await this.#check(history, last))) {
        this.checkedMs = beganMs;
        this.hasHole = false;
        this.#failure = '';
        this.#dueAtMs = clock.monotonicMs() + CHECK_INTERVAL_MS;
      }
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#failure && isWanted()) onEvent('archive fails', { error: message });
      this.#failure = message;
      this.#dueAtMs = clock.monotonicMs() + config.archiveIntervalMs / 2;
    }
    this.#isRunning = false;
  }

  /** @returns false if a trim or the end of the leadership has interrupted it */
  async #check(history: History, last: Chunk): Promise<boolean> {
    const start = this.#ports.state.startPosition();
    if (last.position < start) return true;
    const withSnapshot = new Set([0]);
    let previous: Chunk | null = null;
    for await (const { base, hasSnapshot, chunks } of history.segments(start)) {
      if (hasSnapshot) withSnapshot.add(base);
      for (const chunk of chunks) {
        if (chunk.firstIndex > last.lastIndex || chunk.lastIndex <= (previous?.lastIndex ?? 0)) continue;
        const continues = previous === null ? beginsSegment(chunk, start) : chunk.firstIndex <= previous.lastIndex + 1;
        if (!continues && !(await this.#fill(history, previous ?? start, chunk.firstIndex - 1, last))) return false;
        previous = chunk;
      }
    }
    if (
      (previous?.lastIndex ?? 0) < last.lastIndex &&
      !(await this.#fill(history, previous ?? start, last.lastIndex, last))
    )
      return false;
    if (withSnapshot.has(start)) return true;
    if (!this.#isNeeded(start)) return false;
    this.hasHole = true;
    const meta = this.#snapshotAt(start);
    await history.putSnapshot({ meta, state: await this.#ports.snapshots.load(meta) });
    this.#ports.onEvent('archive mended', { from: start, to: meta.position });
    return true;
  }

  /**
   * Uploads the entries up to `lastIndex`, one chunk at a time.
   * @param after the chunk before them, or the base of the segment that they begin
   * @returns false if it was interrupted
   */
  async #fill(history: History, after: Chunk | number, lastIndex: number, last: Chunk): Promise<boolean> {
    const { reader, chunkBytes, onEvent } = this.#ports;
    const [from, neededFrom] = typeof after === 'number' ? [after, 0] : [after.endPosition, after.neededFrom];
    if (!this.#isNeeded(from)) return false;
    this.hasHole = true;
    let cursor = typeof after === 'number' ? this.#cursorAt(after) : cursorAfter(after);
    while (cursor.index < lastIndex) {
      const run = this.#isNeeded(cursor.endPosition) ? await reader.read(cursor, lastIndex, chunkBytes) : null;
      if (run === null) return false;
      const needed = run.end.index >= last.lastIndex ? last.neededFrom : neededFrom;
      await history.putChunk(chunkFor(cursor, run, needed, last.featureLevel), run.bytes);
      cursor = run.end;
    }
    onEvent('archive mended', { from, to: cursor.endPosition });
    return true;
  }

  #isNeeded(position: number): boolean {
    return this.#ports.isWanted() && position >= this.#ports.state.startPosition();
  }

  #cursorAt(base: number): LogCursor {
    const { index, term, position, previousChecksum } = base === 0 ? LOG_BEGIN : this.#snapshotAt(base);
    return { index, term, endPosition: position, previousChecksum, logTimeMs: 0 };
  }

  #snapshotAt(base: number): SnapshotMeta {
    const meta = this.#ports.snapshots.list().find(({ position }) => position === base + BLOCK_BYTES);
    if (meta !== undefined) return meta;
    throw new Error(
      `the snapshot at the log's start, position ${base}, is missing; it is uploaded when it is repaired`,
    );
  }
}
