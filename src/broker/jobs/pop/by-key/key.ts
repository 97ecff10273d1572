import type { SortedList } from '../../../../base/sorted-list.ts';
import type { KeyLimit, ListedKey } from '../../../../protocol/operations/group-controls.ts';
import { StateLimits } from '../../../limits.ts';
import type { LimitShare } from '../../controls/state/limit-share.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import { KeyFifo } from './key-fifos.ts';
import type { LimitOfKey } from './own-keys.ts';
import { SortedOffsets } from './sorted-offsets.ts';

/** The hash of the messages without an ordering key. They share a FIFO, but no order and no limits. */
export const NO_KEY = -1;

/** How the keys of a queue are served. At least one of the two modes is on. */
export interface Rule {
  /** A key has one unfinished delivery at a time. */
  readonly isOrdered: boolean;
  /** undefined: the group is not fair. */
  readonly limit: KeyLimit | undefined;
}

/**
 *  - `chosen`: a pop has reserved it.
 *  - `running`: a consumer has it. `finishing`: its acknowledgement is proposed.
 *  - `retrying`, `postponed`, `resting`: it is invisible after a failure, a return, or a back-off of its key.
 *  - `due`: it is visible again.
 */
export type JobState = 'chosen' | 'running' | EndState | 'due';
export type EndState = 'finishing' | 'retrying' | 'postponed' | 'resting';

/**
 * An unfinished message that has left its key's FIFO. Each change of state makes a new object, so a holder can tell if
 * it is outdated.
 */
export interface Job {
  /** It changes only if two keys turn out to have shared a hash (own-keys.ts). */
  key: Key;
  readonly offset: number;
  readonly state: JobState;
  /** null: it is chosen for its first delivery. */
  readonly checkpoint: Checkpoint | null;
}

export type WaitReason = NonNullable<ListedKey['heldBy']> | 'pause';
/** Whose rule holds a key back: that of all keys, its own limit, or its pause. */
export type RuleSource = 'common' | 'own' | 'paused';

/** The unfinished messages of one ordering key, and the rules for starting the next one. */
export class Key {
  readonly fifo: KeyFifo;
  /** undefined: the key is served like all others. */
  own: LimitOfKey | undefined;
  /** The offsets of its jobs, which are the messages that have left the FIFO, and of the jobs that are due. */
  readonly started: SortedOffsets = new SortedOffsets();
  readonly due: SortedOffsets = new SortedOffsets();
  /** The due jobs that go before those of all other keys; null: none so far. */
  urgent: SortedOffsets | null = null;
  readonly counts: Record<JobState, number> = {
    chosen: 0,
    running: 0,
    finishing: 0,
    retrying: 0,
    postponed: 0,
    resting: 0,
    due: 0,
  };
  /** What its deliveries have used of the rate. null: this index has seen none. */
  bucket: LimitShare | null = null;
  /** Rises when it is served. So the key with the lowest number has waited longest. */
  ticket: number;
  /** The list of KeyIndex that has this key, and the numbers by which it is sorted there: `rank`, then `order`. */
  list: SortedList<Key> | null = null;
  rank = 0;
  order = 0;
  /** Whether the index also lists it among the keys with a retry to start. */
  offersRetry = false;
  /** The head of its FIFO is behind a seal, before which the key may have unfinished messages in another queue. */
  isBarred = false;
  /** The messages that this key adds to KeyIndex.held, and the rule under which they count there. */
  heldCount = 0;
  heldBy: RuleSource = 'common';

  constructor(hash: number, ticket: number) {
    this.fifo = new KeyFifo(hash);
    this.ticket = ticket;
  }

  get isKeyless(): boolean {
    return this.fifo.hash === NO_KEY;
  }

  /** Number of unfinished messages. */
  get size(): number {
    return this.fifo.length + this.started.size;
  }

  /** Offset of the oldest unfinished message. */
  get first(): number {
    return Math.min(this.fifo.head, this.started.first);
  }

  get urgentCount(): number {
    return this.urgent?.size ?? 0;
  }

  get inProgress(): number {
    return this.counts.chosen + this.counts.running;
  }

  /** Each retry has a checkpoint. Without this bound, one failing key could use up those of its group. */
  get hasTooManyRetries(): boolean {
    const { retrying, resting, due } = this.counts;
    return !this.isKeyless && (retrying + resting + due >= StateLimits.maxKeyRetries || this.hasTooManyPostponed);
  }

  /** Postponed jobs have checkpoints, too. They are no sign of a fault, so a key may have more of them. */
  get hasTooManyPostponed(): boolean {
    return this.counts.postponed >= StateLimits.maxKeyPostponed;
  }

  /**
   * For order by key: whether nothing that is unfinished precedes the head of the FIFO, except jobs that are finishing.
   */
  get isHeadNext(): boolean {
    return this.started.size === this.counts.finishing || this.fifo.head < this.started.first;
  }

  add({ offset, state, checkpoint }: Job): void {
    this.counts[state]++;
    if (state !== 'due') return;

    this.due.add(offset);
    if (checkpoint?.isUrgent !== true) return;
    this.urgent ??= new SortedOffsets();
    this.urgent.add(offset);
  }

  remove({ offset, state }: Job): void {
    this.counts[state]--;
    if (state !== 'due') return;

    this.due.delete(offset);
    this.urgent?.delete(offset);
  }

  /**
   * Why the key may start no job now; null if it may.
   * @param bucket what the key has used of its rate (KeyRates.bucketOf())
   */
  waitReason({ isOrdered, limit }: Rule, bucket: LimitShare | null, logTimeMs: number): WaitReason | null {
    if (this.isKeyless) return null;
    if (this.own?.isPaused === true) return 'pause';
    if (limit !== undefined && this.counts.resting > 0) return 'backOff';
    const hasRetry = limit !== undefined && (isOrdered ? this.due.first === this.first : this.due.size > 0);
    if (isOrdered && (this.inProgress > 0 || !(hasRetry || this.isHeadNext))) return 'order';
    if (this.isBarred && !hasRetry) return 'order';
    if (limit === undefined) return null;
    const { concurrency } = this.own ?? limit;
    if (concurrency > 0 && this.inProgress >= concurrency) return 'concurrency';
    if (!isOrdered && !hasRetry && this.hasTooManyRetries) return 'retries';
    return bucket !== null && bucket.allowance(logTimeMs) <= this.counts.chosen ? 'rate' : null;
  }
}
