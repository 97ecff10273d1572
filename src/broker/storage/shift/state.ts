/**
 * # The shift of offsets
 *
 * A log that continues from an earlier point gives new messages the offsets of lost ones. A reader that keeps its own
 * offset would skip them. So the state notes the end of each queue, the *fork*, and clients see all offsets plus a
 * *shift* from then on. An offset below the shift is recognisably old. Before the fork it means the same message, and a
 * reader that was beyond the fork continues there.
 *
 * All other state, the log and the indexes have plain offsets. docs/internals/decisions/0042-shifted-offsets.md
 * explains the numbers.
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

  /** The plain offset for one that a client has sent, whichever shift it has. */
  plain(offset: number, kind: OffsetKind, topic: string, queueId: number): number {
    if (offset >= this.current) return offset - this.current;

    const at = this.#forks.findIndex(({ shift }) => offset < shift);
    const topicId = this.#topics.named(topic)?.id ?? 0;
    const end = this.#forks[at]?.ends.get(topicId)?.[queueId] ?? 0;
    const plain = offset - (this.#forks[at - 1]?.shift ?? 0);
    if (plain < end) return plain;
    if (kind === 'message') return LOST_OFFSET;

    // The offset may have the unknown shift of an abandoned log, and its reader may not have reached the fork there.
    const nearest = plain - Math.round((plain - end) / SHIFT_STEP) * SHIFT_STEP;
    return Math.max(0, Math.min(nearest, end));
  }

  /** Whether clients may know the message at this plain offset with an earlier shift. */
  isBeforeFork(plain: number, topicId: number, queueId: number): boolean {
    return plain < (this.#forks.at(-1)?.ends.get(topicId)?.[queueId] ?? 0);
  }

  /** A gap in the terms up to this one shifts nothing. */
  keepUntil(term: number): void {
    this.#term = term;
  }

  /**
   * Call it for the first entry of each leader. Unlike the entries that a promotion or a restore appends, that one has
   * the present time.
   * @returns whether the offsets were shifted
   */
  enter(entry: AppliedEntry): boolean {
    const mayHaveLost = entry.term - this.#term >= TERM_GAP && !keepsOffsets(entry);
    this.#term = entry.term;
    if (mayHaveLost) this.fork(entry.logTimeMs);
    return mayHaveLost;
  }

  /**
   * The shift follows the clock, because it must also exceed that of an earlier recovery that this log does not know.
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
