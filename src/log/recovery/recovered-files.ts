import { GroupIndex } from '../../raft/group-index.ts';
import { Compressor } from '../compression/compressor.ts';
import { type LogCorrupt, LogShortened } from '../errors.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { ReuseMarks } from '../segments/reuse-marks.ts';
import { DEFAULT_SEGMENT_BYTES } from '../segments/segment.ts';
import { RESERVE_SEGMENTS, SegmentStore } from '../segments/segment-store.ts';
import { TailChain } from '../tail-chain.ts';
import type { CommitLogOptions, LogBoundary, LogCursor, RecoveryReport } from '../types.ts';
import { LogVerifier } from './log-verifier.ts';
import { type RecoveredEnd, recover } from './recovery.ts';
import { wholeEndOf } from './reused-end.ts';
import { rewriteTail } from './rewrite-tail.ts';
import { SegmentSummaries } from './segment-summaries.ts';
import { NOTHING_RECORDED } from './write-record.ts';
import type { WriteRecorder } from './write-recorder.ts';

export const EMPTY_LOG_START: LogBoundary = { index: 0, term: 0, position: BLOCK_BYTES, previousChecksum: 0 };

/** The parts of a CommitLog after its files were read. */
export interface RecoveredFiles {
  readonly store: SegmentStore;
  readonly compressor: Compressor;
  readonly summaries: SegmentSummaries | null;
  readonly index: GroupIndex;
  readonly chain: TailChain;
  readonly verifier: LogVerifier;
  readonly start: LogBoundary;
  /** See CommitLogOptions. */
  readonly verifyFrom: LogBoundary;
  readonly end: RecoveredEnd;
  readonly report: RecoveryReport;
  /** See CommitLog.open(). */
  readonly recorder: WriteRecorder | null;
}

/** Callbacks to the CommitLog that will use the files. They have no effect until it exists. */
export interface RunningLog {
  start(): LogBoundary | null;
  onFilled(): void;
  onReuseEnded(): void;
  onError(error: Error): void;
}

/** Reads the files of `options.directory` and cleans up after a crash. Rejects like CommitLog.open(). */
export async function recoverFiles(
  options: CommitLogOptions,
  recorder: WriteRecorder | null,
  running: RunningLog,
): Promise<RecoveredFiles> {
  const segmentBytes = options.segmentBytes ?? DEFAULT_SEGMENT_BYTES;
  const start = options.start ?? EMPTY_LOG_START;
  const verifyFrom = options.verifyFrom ?? start;
  const recorded = recorder?.found ?? NOTHING_RECORDED;
  const durableEndPosition = Math.max(options.durableEndPosition ?? 0, recorded.end?.endPosition ?? 0);
  const store = createStore(options, segmentBytes, recorder, running);

  try {
    await options.disk.mkdir(options.directory);
    const { repair, bridge } = options;
    const { leftOver } = await store.load(start.position, repair !== undefined);
    // Spares are not part of the log, and a repair may need their space.
    await store.space.spares.clear();
    await store.findOldBytes(recorder === null ? null : wholeEndOf(recorder));

    // Without segment files the log is complete only if it ended where it starts, as after a snapshot from a peer and a
    // clean stop.
    const isEndKnown = recorded.end !== null && recorded.end.endPosition >= durableEndPosition;
    const expectsSegments = durableEndPosition > 0 && durableEndPosition !== start.position;
    if (store.bases.length === 0 && !isEndKnown && expectsSegments) {
      throw new LogShortened('the segment files are missing');
    }

    const index = new GroupIndex({ startIndex: start.index, startTerm: start.term, startPosition: start.position });
    const chain = new TailChain();
    const { disk, clock } = options;
    let failure: Error | null = null;
    const onError = (error: Error): void => {
      failure = error;
      running.onError(error);
    };
    const freeBytes = async (): Promise<number> => (await disk.space(options.directory)).freeBytes;

    const compressor = new Compressor({
      clock,
      store,
      segmentBytes,
      endPosition: () => index.endPosition,
      freeBytes,
      onError,
    });
    const verifier = new LogVerifier({
      disk,
      store,
      compressor,
      index,
      segmentBytes,
      start: () => running.start() ?? start,
      onError,
    });

    const found = (from: LogCursor, damage: LogCorrupt) => ({
      verifier,
      from,
      damage,
      committedIndex: verifyFrom.index,
    });
    const repairFrom = async (from: LogCursor, damage: LogCorrupt): Promise<void> => {
      if (options.mayCompress === true) {
        await compressRepaired(compressor, Math.min(from.endPosition, verifyFrom.position));
      }
      if (failure !== null) throw failure;
      await repair?.(found(from, damage));
    };

    const summaries = await SegmentSummaries.open({
      disk,
      directory: options.summaryDirectory,
      store,
      index,
      segmentBytes,
    });
    const end = await recover({
      store,
      summaries,
      onSummary: (summary, endPosition) => {
        index.appendSummary(summary, endPosition);
        options.onSummary?.(summary, endPosition);
      },
      segmentBytes,
      start,
      verifyFrom,
      durableEndPosition,
      recorded,
      rewrite: (bytes, position) => verifier.rewrite(bytes, position),
      unsyncedTailLost: options.unsyncedTailLost ?? false,
      endAccepted: options.endAccepted ?? false,
      ...(repair === undefined ? {} : { repair: repairFrom }),
      ...(bridge === undefined
        ? {}
        : { bridge: (from, damage, laterIndex) => bridge(found(from, damage), laterIndex) }),
      onGroup: (group, previousChecksum, previousLogTimeMs, lone) => {
        index.append(group);
        chain.push(group.firstIndex, previousChecksum, previousLogTimeMs);
        options.onGroup?.(group, lone);
      },
    });

    // The directory is now known to belong to this log and to be usable, so it may be changed.
    await store.discard(leftOver);
    await store.restoreHeaders();
    const report = await settleEnd(options, store, segmentBytes, verifyFrom, end);
    // This step is the last, because the steps before it may have freed the space that it needs.
    await recorder?.reserveSpace();

    return { store, compressor, summaries, index, chain, verifier, start, verifyFrom, end, report, recorder };
  } catch (error) {
    await store.close();
    await recorder?.close();
    throw error;
  }
}

/**
 * Repairs leave raw files, and the disk may not hold one for each damaged segment.
 * @param position the log is committed up to here
 */
async function compressRepaired(compressor: Compressor, position: number): Promise<void> {
  compressor.markClosedBefore(position - 1);
  await compressor.settled();
  await compressor.stop();
}

function createStore(
  options: CommitLogOptions,
  segmentBytes: number,
  recorder: WriteRecorder | null,
  running: RunningLog,
): SegmentStore {
  return new SegmentStore({
    disk: options.disk,
    clock: options.clock,
    directory: options.directory,
    segmentBytes,
    clusterHash: options.clusterHash,
    flush: options.flush ?? 'sync',
    reserveBytes: options.reserveBytes ?? RESERVE_SEGMENTS * segmentBytes,
    holeWriteBytes: options.holeWriteBytes ?? null,
    fillScale: options.fillScale,
    spareDirectory: options.spareDirectory ?? null,
    marks: options.markDirectory === undefined ? null : new ReuseMarks(options.disk, options.markDirectory),
    reuse: recorder === null || options.flush === 'async' ? null : (options.reuse ?? null),
    onFilled: () => running.onFilled(),
    onReuseEnded: () => running.onReuseEnded(),
    onError: (error) => running.onError(error),
  });
}

/** Zeroes a torn write behind the log's end, and writes again the bytes before it that may not be durable. */
async function settleEnd(
  options: CommitLogOptions,
  store: SegmentStore,
  segmentBytes: number,
  verifyFrom: LogBoundary,
  end: RecoveredEnd,
): Promise<RecoveryReport> {
  // A log that lost its end may go on in segments that were closed.
  for (const base of store.bases) {
    if (base + segmentBytes > end.endPosition) await store.expand(base);
  }

  const hasTear = end.voteFloor === 0 && end.dirtyEnd > end.endPosition;
  if (hasTear) await store.zero(end.endPosition, end.dirtyEnd);

  // A synced write starts only after the previous one is durable, so only the last one is uncertain. Buffered writes
  // are all uncertain.
  const isBuffered = options.flush === 'async' || options.lastRunWasBuffered === true;
  const uncertainFrom = isBuffered ? verifyFrom.position : end.unprovenPosition;
  const from = Math.min(uncertainFrom, end.endPosition);
  const rewrittenBytes = await rewriteTail(store, options.disk, segmentBytes, from, end.endPosition);

  // This must follow the rewrite: until then, a power loss could still show old bytes within the last write.
  await store.truncateOldBytes();

  const { verifiedBytes, voteFloor, voteFloorTerm, laterIndex, isShortened } = end;
  const tornBytes = hasTear ? end.dirtyEnd - end.endPosition : 0;
  return { verifiedBytes, tornBytes, voteFloor, voteFloorTerm, laterIndex, rewrittenBytes, isShortened };
}
