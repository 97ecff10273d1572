import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';

/** Events of one kind, such as failures, with no finished job between them. */
export class Streak {
  length = 0;
  /** Monotonic time of the last one. */
  lastMs = 0;

  add(count: number, nowMs: number): void {
    this.length += count;
    this.lastMs = nowMs;
  }
}

/**
 * How the attempts of one job queue or stream have ended at this leader. `events.ts` counts them, and `rule.ts` judges
 * the queue's health by them. They are not replicated.
 */
export class Attempts {
  finished = 0;
  failed = 0;
  /** The part of `failed` that were first attempts. */
  failedFirst = 0;
  /** Messages that have become dead letters. */
  died = 0;
  expired = 0;
  returned = 0;
  /** Only first attempts count, so one job that fails again and again makes no streak. */
  readonly failures: Streak = new Streak();
  /** Jobs that handlers have returned for a time. */
  readonly postponements: Streak = new Streak();
  /** Monotonic time at which a worker last reported a tag without a handler. */
  unknownTagMs: number = Number.NEGATIVE_INFINITY;
  /** Monotonic times of the last expired job, and of the last report of progress. */
  expiredMs: number = Number.NEGATIVE_INFINITY;
  progressMs: number = Number.NEGATIVE_INFINITY;
  /**
   * Messages that are about to be acknowledged or committed, although no handler has finished them: they have expired,
   * were filtered out, or were sent back. settle() subtracts them.
   */
  passedOver = 0;
  /** The committed messages of a stream at its last reading. */
  #committed: number | null = null;

  /** @param count acknowledged or committed messages @returns how many of them a handler has finished */
  settle(count: number): number {
    const unfinished = Math.min(count, this.passedOver);
    this.passedOver -= unfinished;
    return count - unfinished;
  }

  /**
   * A stream reports no success. So the messages that it commits count as finished, except those in `passedOver`.
   * @returns the number of finished messages since the last call
   */
  settleCommits(committed: number, lag: number): number {
    const finished = this.settle(Math.max(0, committed - (this.#committed ?? committed)));
    this.#committed = committed;
    // A message enters `passedOver` twice if its member leaves before the commit, so the lag bounds that count.
    this.passedOver = Math.min(this.passedOver, lag);
    return finished;
  }

  finish(count: number): void {
    if (count === 0) return;
    this.finished += count;
    this.failures.length = 0;
    this.postponements.length = 0;
  }

  fail(count: number, isFirst: boolean, nowMs: number): void {
    this.failed += count;
    if (!isFirst) return;
    this.failedFirst += count;
    this.failures.add(count, nowMs);
  }
}

export const jobKeyOf = (group: string, msgId: string): string => `${group} ${msgId}`;

/** The attempts of all job queues and streams. Those of a deleted group or topic are collected with it. */
export class AttemptTable {
  /**
   * Checkpoints of jobs that wait for other jobs without sleeping. They must not count as postponed. A new leader
   * learns of each when a worker next returns it, within 30 s.
   */
  readonly dependent: WeakSet<Checkpoint> = new WeakSet();
  /**
   * When each job that holds up a schedule has last reported progress (monotonic), by jobKeyOf(). Each search for such
   * jobs replaces the map (`../../sending/schedules/stuck.ts`).
   */
  awaited: Map<string, number> = new Map();
  readonly #byGroup = new WeakMap<GroupState, WeakMap<TopicState, Attempts>>();

  find(group: GroupState, topic: TopicState): Attempts | undefined {
    return this.#byGroup.get(group)?.get(topic);
  }

  /** Finds or creates the counters. Without the group or the topic, it returns counters that are not stored. */
  of(group: GroupState | undefined, topic: TopicState | undefined): Attempts {
    if (group === undefined || topic === undefined) return new Attempts();
    const known = this.find(group, topic);
    if (known !== undefined) return known;
    const attempts = new Attempts();
    this.#byGroup.getOrInsertComputed(group, () => new WeakMap()).set(topic, attempts);
    return attempts;
  }
}
