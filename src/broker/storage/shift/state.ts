/**
 * # The shift of offsets
 *
 * After a recovery, a restore or a forced promotion, the log continues from an earlier point, and new messages get the
 * offsets of lost ones. A reader that stores its own offset would skip them. So the state records the end of each
 * queue, the *fork*, and clients see all offsets plus a *shift* from then on. An offset below the shift is recognisably
 * old. Before the fork it means the same message, and a reader that was beyond the fork continues at the fork.
 *
 * For example, a reader is at offset 120, the restored queue ends at 100, and the shift is 10,000,000. Clients see the
 * next new message at 10,000,100. The reader asks for 120, and continues with that message.
 *
 * All other state, the log and the indexes have *plain* offsets, without the shift; `bodies.ts` translates them.
 * docs/internals/decisions/0042-shifted-offsets.md explains the numbers.
 */

import { SHIFT_STEP } from '../../../protocol/offset-fields.ts';
import type { OffsetKind } from '../../../protocol/schema.ts';
import { keepsOffsets } from '../../../replica/noop.ts';
import type { AppliedEntry } from '../../../replica/types.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../admin/topics/state/topics.ts';
import type { StateTable } from '../../state/state-table.ts';
import { TERM_GAP } from '../../state/tokens.ts';

/** The shift rises by one step in this time. Replicas must agree on these numbers, so they never change. */
const STEP_MS = 2_000;
const FIRST_STEP_MS = Date.UTC(2026, 0);
/** Reached in the year 2076. A clock that is wrong by centuries must not make offsets too large to be exact. */
const MAX_CLOCK_STEPS = 800_000_000;
/** Beyond this number of forks, the two oldest are merged. */
export const MAX_FORKS = 4;

/** The plain offset of a lost message. No queue reaches it. */
export const LOST_OFFSET = 10 ** 15;

interface Fork {
  /** The shift from then on. */
  readonly shift: number;
  /** The next offset of each queue, by topic id. Topics without messages are missing. */
  readonly ends: Map<number, readonly number[]>;
}

type Packed = readonly [
  term: number,
  forks: readonly (readonly [shift: number, ends: readonly (readonly [number, readonly number[]])[]])[],
];

export class OffsetShift implements StateTable {
  readonly name = 'offsetShift';
  readonly level = LevelOf.shiftedOffsets;
  readonly #topics: Topics;
  /** Up to this term, the log has lost nothing since the last fork. */
  #term = 0;
  /** Oldest first. */
  #forks: Fork[] = [];

  constructor(topics: Topics) {
    this.#topics = topics;
    this.clear();
  }

  /** 0 if the log has never lost its end. */
  get current(): number {
    return this.#forks.at(-1)?.shift ?? 0;
  }

  /** The shifts that are still known, oldest first. */
  all(): number[] {
    return this.#forks.map(({ shift }) => shift);
  }

  /** An offset as clients see it. Negative numbers stand for "none", and are not shifted. */
  shifted(plain: number): number {
    return plain < 0 ? plain : plain + this.current;
  }

  /**
   * The plain offset for one that a client has sent, whichever shift it has. An old offset from beyond its fork becomes
   * LOST_OFFSET if it names a message, and the fork if it is a boundary such as a reader's position.
   */
  plain(offset: number, kind: OffsetKind, topic: string, queueId: number): number {
    if (offset >= this.current) return offset - this.current;

    const at = this.#forks.findIndex(({ shift }) => offset < shift);
    const topicId = this.#topics.named(topic)?.id ?? 0;
    const end = this.#forks[at]?.ends.get(topicId)?.[queueId] ?? 0;
    const plain = offset - (this.#forks[at - 1]?.shift ?? 0);
    if (plain < end) return plain;
    if (kind === 'message') return LOST_OFFSET;

    // The offset may have the shift of an abandoned log, which this state does not know, and its reader may not have
    // reached the fork. All shifts are multiples of SHIFT_STEP, so remove the multiple that comes nearest to the fork.
    const nearest = plain - Math.round((plain - end) / SHIFT_STEP) * SHIFT_STEP;
    return Math.max(0, Math.min(nearest, end));
  }

  /** Whether clients may know the message at this plain offset with an earlier shift. */
  isBeforeFork(plain: number, topicId: number, queueId: number): boolean {
    return plain < (this.#forks.at(-1)?.ends.get(topicId)?.[queueId] ?? 0);
  }

  /** Makes enter() accept a jump in the terms up to this one without a shift. */
  keepUntil(term: number): void {
    this.#term = term;
  }

  /**
   * Shifts the offsets if a jump in the terms shows that the log may have lost its end. Call it for the first entry of
   * each leader. That entry has the present time, which fork() needs; those that a promotion or a restore appends do
   * not.
   * @returns whether the offsets were shifted
   */
  enter(entry: AppliedEntry): boolean {
    const mayHaveLost = entry.term - this.#term >= TERM_GAP && !keepsOffsets(entry);
    this.#term = entry.term;
    if (mayHaveLost) this.fork(entry.logTimeMs);
    return mayHaveLost;
  }

  /**
   * Records the ends of all queues, and raises the shift. The shift follows the clock, because it must also exceed that
   * of an earlier recovery that this log does not know.
   */
  fork(logTimeMs: number): void {
    const ends = new Map<number, readonly number[]>();
    let highest = 0;
    for (const { id, queues } of this.#topics.all()) {
      const own = queues.map(({ nextOffset }) => nextOffset);
      if (own.some((end) => end > 0)) ends.set(id, own);
      for (const end of own) highest = Math.max(highest, end);
    }

    const byClock = Math.min(Math.floor((logTimeMs - FIRST_STEP_MS) / STEP_MS), MAX_CLOCK_STEPS);
    const byOffsets = Math.ceil((this.current + highest) / SHIFT_STEP) + 1;
    this.#forks.push({ shift: Math.max(byClock, byOffsets) * SHIFT_STEP, ends });
    if (this.#forks.length <= MAX_FORKS) return;

    // The earlier ends stay: their readers may repeat messages, but skip none.
    const [first, second] = this.#forks as [Fork, Fork];
    this.#forks.splice(0, 2, { shift: second.shift, ends: first.ends });
  }

  topicDropped({ id }: TopicState): void {
    for (const { ends } of this.#forks) ends.delete(id);
  }

  clear(): void {
    this.unpack([0, []]);
  }

  pack(): Packed {
    const forks: Packed[1] = this.#forks.map(({ shift, ends }) => {
      const byTopicId = [...ends].sort(([a], [b]) => a - b);
      return [shift, byTopicId];
    });
    return [this.#term, forks];
  }

  unpack(packed: unknown): void {
    const [term, forks] = packed as Packed;
    this.#term = term;
    this.#forks = forks.map(([shift, ends]) => ({ shift, ends: new Map(ends) }));
  }
}
