import { readU32 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import type { BrokerConfig } from '../../config.ts';
import { DiskError } from '../../io/disk.ts';
import type { Io } from '../../io/io.ts';
import { sleep } from '../../io/waits.ts';
import { CommitLog } from '../../log/commit-log.ts';
import { LARGEST_GROUP_BYTES } from '../../log/group-codec.ts';
import type { LogBoundary } from '../../log/types.ts';
import type { EntryType } from '../../replica/types.ts';
import type { ArchivedGroup } from '../read-log.ts';

/** Bytes that are appended at once, unless a single group is larger. */
const RUN_BYTES = 2 * 1024 * 1024;
const POLL_MS = 2;
/**
 * A disk counts as full while it is in its reserve, where writes still succeed. They may wait a second for their space
 * there.
 */
const STALLED_MS = 2_500;

/** Divides groups into runs of at most so many bytes. A larger group is a run of its own. */
export function* runsOf(groups: readonly ArchivedGroup[], maxBytes: number): Generator<ArchivedGroup[]> {
  let first = 0;
  let sizeBytes = 0;
  for (const [at, { bytes }] of groups.entries()) {
    if (at > first && sizeBytes + bytes.length > maxBytes) {
      yield groups.slice(first, at);
      first = at;
      sizeBytes = 0;
    }
    sizeBytes += bytes.length;
  }
  if (first < groups.length) yield groups.slice(first);
}

/**
 * Writes the CommitLog of a replica without Raft, as a follower would, and compresses its closed segments. All methods
 * reject with a DiskError.
 */
export class LogWriter {
  readonly log: CommitLog;
  readonly #io: Io;
  readonly #directory: string;

  /** @param directory of the log, for messages */
  constructor(log: CommitLog, io: Io, directory: string) {
    this.log = log;
    this.#io = io;
    this.#directory = directory;
  }

  /** Continues a log that exists. @param start null: the log begins with its very first entry */
  static async open(
    io: Io,
    config: Pick<BrokerConfig, 'dataDir' | 'clusterId' | 'segmentBytes'>,
    start: LogBoundary | null,
  ): Promise<LogWriter> {
    const directory = `${config.dataDir}/commitlog`;
    const log = await CommitLog.open({
      disk: io.disk,
      clock: io.clock,
      directory,
      clusterHash: crc32(new TextEncoder().encode(config.clusterId)),
      segmentBytes: config.segmentBytes,
      hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 8 },
      // The writes are large, so zeroing the space before would only double them.
      holeWriteBytes: 0,
      reserveBytes: 0,
      start,
      handlers: { onDurable: () => undefined, onPoisoned: () => undefined },
    });
    return new LogWriter(log, io, directory);
  }

  /** @param groups adjacent in their memory, as those of one chunk are */
  async appendGroups(groups: readonly ArchivedGroup[]): Promise<void> {
    for (const run of runsOf(groups, RUN_BYTES)) {
      const { buffer, byteOffset } = (run[0] as ArchivedGroup).bytes;
      const sizeBytes = run.reduce((sum, { bytes }) => sum + bytes.length, 0);
      await this.#until(() => this.#mayAppend(sizeBytes));
      const result = this.log.appendGroups(new Uint8Array(buffer, byteOffset, sizeBytes), run);
      if (!result.ok)
        throw (
          this.log.poisoned ?? new Error(`the archive does not continue entry ${this.log.lastIndex} (${result.reason})`)
        );
      this.log.compressBefore(this.log.lastIndex);
    }
  }

  /**
   * Appends an entry as a group of its own, with the log time of the last one. Resolves when the whole log is durable.
   */
  async appendEntry(type: EntryType, body: Uint8Array, term: number = this.log.lastTerm): Promise<void> {
    const { log } = this;
    await this.#until(
      () => typeof log.append(type, 0, 0, readU32(body, 0), body, term, log.lastLogTimeMs) === 'number',
    );
    log.closeGroup();
    await this.durable();
  }

  durable(): Promise<void> {
    return this.#until(() => this.log.durableIndex === this.log.lastIndex);
  }

  /** The compressor sees only durable segments, so the log must not run ahead of the disk either. */
  #mayAppend(sizeBytes: number): boolean {
    const { log } = this;
    return (
      log.hasCapacity(sizeBytes) &&
      !log.compressor.isBehind &&
      log.endPosition - log.durablePosition < log.verifier.segmentBytes
    );
  }

  async #until(isDone: () => boolean): Promise<void> {
    const { clock } = this.#io;
    for (const stalledAtMs = clock.monotonicMs() + STALLED_MS; !isDone();) {
      if (this.log.poisoned !== null) throw this.log.poisoned;
      // The log itself would wait for space for ever.
      if (this.log.diskFull && clock.monotonicMs() >= stalledAtMs)
        throw new DiskError('ENOSPC', 'write', this.#directory);
      await sleep(clock, POLL_MS);
    }
  }
}
