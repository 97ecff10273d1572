import type { GroupState } from '../../groups/state.ts';
import type { Checkpoint } from '../../pop/checkpoints.ts';
import type { TopicState } from '../../topics/state.ts';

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

/** How the attempts of one job queue have ended at this leader. */
export class Attempts {
  finished = 0;
  failed = 0;
  returned = 0;
  /** Only first attempts count, so one job that fails again and again makes no streak. */
  readonly failures: Streak = new Streak();
  readonly postponements: Streak = new Streak();
  /** Monotonic time at which a worker last reported a tag without a handler. */
  unknownTagMs: number = Number.NEGATIVE_INFINITY;

  finish(count: number): void {
    this.finished += count;
    this.failures.length = 0;
    this.postponements.length = 0;
  }
}

/** The attempts of all job queues. Those of a deleted group or topic are collected with it. */
export class AttemptTable {
  /** Checkpoints of jobs that wait for other jobs without sleeping. A new leader learns of each at its next look, within 30 s. */
  readonly dependent: WeakSet<Checkpoint> = new WeakSet();
  readonly #byGroup = new WeakMap<GroupState, WeakMap<TopicState, Attempts>>();

  /** Without the group or the topic, the result is not kept. */
  of(group: GroupState | undefined, topic: TopicState | undefined): Attempts {
    if (group === undefined || topic === undefined) return new Attempts();
    const known = this.#byGroup.get(group)?.get(topic);
    if (known !== undefined) return known;
    const attempts = new Attempts();
    this.#byGroup.set(group, (this.#byGroup.get(group) ?? new WeakMap<TopicState, Attempts>()).set(topic, attempts));
    return attempts;
  }
}
