import type { RecoveryReport } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { RepairCounts } from '../repair/repair.ts';

/**
 * Logs that the disk has lost the synced end of the log, and what became of it. It only reports: the vote floor
 * protects the missing entries, and a leader replicates them like any others.
 */
export class LostEnd {
  readonly #counts: RepairCounts;
  readonly #onEvent: ReportEvent;
  /** The missing entries; null: none, or their outcome is reported. */
  #lost: { readonly index: number; readonly toIndex: number } | null = null;

  constructor(counts: RepairCounts, onEvent: ReportEvent) {
    this.#counts = counts;
    this.#onEvent = onEvent;
  }

  /** A torn last write is not reported: it was never synced, and any power loss may leave one. */
  recovered({ isShortened, voteFloor }: RecoveryReport, lastIndex: number): void {
    if (!isShortened) return;

    this.#lost = { index: lastIndex + 1, toIndex: voteFloor };
    this.#counts.damages++;
    this.#onEvent('log end lost', {
      ...this.#lost,
      reason: 'entries that were synced to this disk are gone; check the disk',
    });
  }

  /** The log has reached its former end again. */
  restored(): void {
    if (this.#lost === null) return;

    this.#counts.repairs++;
    this.#onEvent('log end restored', this.#lost);
    this.#lost = null;
  }

  /** All other voters have answered, and none of their logs reaches the former end. */
  givenUp(): void {
    if (this.#lost === null) return;

    const reason =
      'no other replica has the last of these entries; a majority never stored it, unless other disks have lost data, too';
    this.#onEvent('log end not restored', { ...this.#lost, reason });
    this.#lost = null;
  }
}
