import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';

/** Events of one kind with no finished job between them. */
export class Streak {
  length = 0;
  /** Monotonic time of the last one. */
  lastMs = 0;

  add(count: number, nowMs: number): void {
    this.length += count;
    this.lastMs = nowMs;
  }
}

/** How the attempts of one job queue or stream have ended at this leader. */
export class Attempts {
  finished = 0;
  failed = 0;
  /** The part of `failed` that were first attempts. */
  failedFirst = 0;
  died = 0;
  expired = 0;
  returned = 0;
  /** Only first attempts count, so one job that fails again and again makes no streak. */
  readonly failures: Streak = new Streak();
  readonly postponements: Streak = new Streak();
  /** Monotonic time at which a worker last reported a tag without a handler. */
  unknownTagMs: number = Number.NEGATIVE_INFINITY;
  /** The same for the last expired job, and the last report of progress. */
  expiredMs: number = Number.NEGATIVE_INFINITY;
  progressMs: number = Number.NEGATIVE_INFINITY;
  /** Messages that are about to be acknowledged or committed, although no handler has finished them. */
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
   * A stream reports no success. It has finished what it commits, and has not passed over.
   * @returns that number since the last call
   */
  settleCommits(committed: number, lag: number): number {
    const finished = this.settle(Math.max(0, committed - (this.#committed ?? committed)));
    this.#committed = committed;
    // A message is passed over twice if its member leaves before the commit.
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
   * Checkpoints of jobs that wait for other jobs without sleeping. A new leader learns of each at its next look, within
   * 30 s.
   */
  readonly dependent: WeakSet<Checkpoint> = new WeakSet();
  /** When each job that holds up a schedule has last reported progress (monotonic), by jobKeyOf(). */
  awaited: Map<string, number> = new Map();
  readonly #byGroup = new WeakMap<GroupState, WeakMap<TopicState, Attempts>>();

  find(group: GroupState, topic: TopicState): Attempts | undefined {
    return this.#byGroup.get(group)?.get(topic);
  }

  /** Without the group or the topic, the result is not kept. */
  of(group: GroupState | undefined, topic: TopicState | undefined): Attempts {
    if (group === undefined || topic === undefined) return new Attempts();
    const known = this.find(group, topic);
    if (known !== undefined) return known;
    const attempts = new Attempts();
    this.#byGroup.getOrInsertComputed(group, () => new WeakMap()).set(topic, attempts);
    return attempts;
  }
}
