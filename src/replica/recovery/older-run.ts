/**
 * Undoes the run of a release that does not know the ring.
 *
 * Version 0.4.0 does not lock older releases out of its directory until it has saved a snapshot. Such a release finds a
 * log without the deferred writes, takes part in an election, stores the new term's no-op in their place, and ends when
 * it applies the raise of the feature level. The no-op's term would win every later election against the acknowledged
 * entries in the rings. That release has served no client, so each replica removes those no-ops, which restores the log
 * as it was at the crash. Terms and votes stay.
 */
import type { Disk } from '../../io/disk.ts';
import type { HardStateFile } from '../../log/metadata/hard-state.ts';
import { hiddenRingEnd, uncoverRing } from '../../log/recovery/write-recorder.ts';
import type { Log } from '../../log/types.ts';
import { NOTHING_STORED } from '../durable-state.ts';
import { EntryType } from '../types.ts';

export interface OlderRunPorts {
  readonly disk: Disk;
  /** DIR/raft. */
  readonly directory: string;
  readonly hardState: HardStateFile;
  /** Opens the log by `last-write`, and leaves the ring alone. `restored` is the snapshot that it has used. */
  open(): Promise<{ readonly log: Log; readonly restored: { readonly index: number } | null }>;
}

/** Does nothing unless `last-write` hides a ring. Safe to repeat after a crash. */
export async function undoOlderRun(ports: OlderRunPorts): Promise<void> {
  const { disk, directory, hardState } = ports;
  const ringEnd = await hiddenRingEnd(disk, directory);
  if (ringEnd === null) return;

  const { log, restored } = await ports.open();
  try {
    // The record in last-write stands for entries that the log has lost.
    if (log.recovery.voteFloor > 0) return;

    // Remove one entry at a time: a power loss could tear a longer truncation, and leave what looks like damage.
    while (log.lastIndex > (restored?.index ?? 0) && log.lastTerm > ringEnd.term) {
      if (!(await isNoop(log, log.lastIndex))) break;

      const stored = hardState.load() ?? NOTHING_STORED;
      const keptPosition = log.groupAt(log.lastIndex - 1)?.position ?? log.start.position;
      const durableEndPosition = Math.min(stored.durableEndPosition, keptPosition);
      await hardState.save({ ...stored, durableEndPosition });
      await log.truncateFrom(log.lastIndex);
    }
  } finally {
    await log.close();
  }

  if (log.poisoned !== null) throw log.poisoned;
  // Other entries of a later term come from a leader that has replaced the ring's entries for good.
  if (log.lastTerm <= ringEnd.term) await uncoverRing(disk, directory);
}

async function isNoop(log: Log, index: number): Promise<boolean> {
  let type = 0;
  await log.visitCold(index, index, (entry) => {
    type = entry.type;
  });
  return type === EntryType.noop;
}
