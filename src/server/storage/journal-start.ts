/**
 * # Where the journal of jobs may begin
 *
 * Like an index, the journal covers the whole log, and a start that finds it damaged replays the log from its beginning.
 * There is one exception. Releases before 0.9.0 write no journal, and a replay of their whole log could delay an upgrade
 * by hours. So until the feature level is raised, a new journal is built from only the newest segments.
 * It then keeps that beginning until retention passes it, and the histories of older jobs say that they are incomplete.
 */

import { LevelOf } from '../../broker/admin/settings/state/feature-level.ts';
import type { Segments } from '../../broker/storage/retention/state/segments.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';

export const MAX_FIRST_REPLAY_BYTES = 2 * 1024 ** 3;

interface Parts {
  /** The state of the snapshot that recovery has just restored. */
  readonly state: { readonly featureLevel: number; readonly segments: Segments };
  readonly segmentBytes: number;
  /** Limit for the log between a new journal's beginning and the newest snapshot. */
  readonly maxReplayBytes: number;
}

/** Serves one recovery, which tries the snapshots from the newest to the oldest. */
export class JournalStart {
  readonly #parts: Parts;
  #newFrom: number | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Whether recovery may replay from a snapshot although the journal begins behind the log's start.
   * @param begin of the journal; `position` if the journal is empty
   */
  allows(begin: number, position: number): boolean {
    const { segmentBytes } = this.#parts;
    this.#newFrom ??= this.#oldestPlaceInReach(position);

    // A journal that begins amid a segment has lost its first file.
    return begin < position ? begin % segmentBytes === BLOCK_BYTES : position <= this.#newFrom + BLOCK_BYTES;
  }

  /** The last segment counts as in reach even if it alone exceeds the limit. @returns 0 for the whole log */
  #oldestPlaceInReach(newestPosition: number): number {
    const { state, maxReplayBytes } = this.#parts;
    const { earlyEnds, startPosition, starts } = state.segments;
    const isInReach = (position: number): boolean => earlyEnds.bytesBetween(position, newestPosition) <= maxReplayBytes;
    if (state.featureLevel >= LevelOf.jobHistory || isInReach(startPosition)) return 0;

    return (starts.find(({ position }) => isInReach(position)) ?? starts.at(-1))?.position ?? 0;
  }
}
