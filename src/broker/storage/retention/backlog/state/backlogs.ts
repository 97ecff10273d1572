/**
 * A backlog is the part of a queue that a consumer group has not finished. Retention must not delete it, unless its
 * policy is `drop` or an operator has set a limit.
 *
 *  - Nothing is stored for a backlog. This file derives it from the ends of jobs (`QueueEnds`).
 *  - Apply enforces the promise: it refuses a trim that would pass a kept backlog, and counts the messages that a trim
 *    drops (`../../state/log-trims.ts`, `drops.ts`). So the leader may plan from a state that has changed since.
 *  - The leader copies a backlog to the log's head before it trims, a large one in steps (`../copy-costs.ts`,
 *    `../../plan.ts`, `../../relocation`). The copies are retained units, as those of an extended retention are.
 *    Finished jobs among unfinished ones get none (`../../gaps`).
 *  - A backlog that takes most of the log pins it. `../watch.ts` names it, and `../../disk-guard.ts` refuses sends when
 *    the disks are full.
 */

import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../../base/task.ts';
import {
  DLQ_TOPIC_PREFIX,
  dlqTopicOf,
  isDlqTopic,
  isRetryTopic,
  RETRY_TOPIC_PREFIX,
  retryTopicOf,
} from '../../../../../protocol/names.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { SettingName } from '../../../../admin/settings/state/settings.ts';
import {
  type QueueState,
  queueKey,
  type TopicState,
  type Topics,
  topicIdOf,
} from '../../../../admin/topics/state/topics.ts';
import type { PopQueue } from '../../../../jobs/pop/state/pop-queue.ts';
import { type EndTables, QueueEnds } from '../../../../jobs/state/queue-ends.ts';
import type { GroupState } from '../../../../streams/groups/state/groups.ts';
import type { Offsets, Segments } from '../../state/segments.ts';
import type { BacklogPolicies } from './policies.ts';

/** The offsets that a broadcasting member stores at the brokers are a group with this prefix. It has no backlog. */
export const BROADCAST_PREFIX = '%BROADCAST%';

/** The backlog of one group in one queue, or dead letters of the group. */
export interface Backlog {
  readonly group: string;
  readonly queue: QueueState;
  /** Offset of the first retained message that is not finished. */
  readonly from: number;
  /** Only for dead letters, which can be two backlogs: the offset at which this one ends. */
  readonly to?: number;
  /** Retention must keep it, unless an operator's limit forces a trim. */
  readonly isKept: boolean;
  /**
   * The group's pop state in the queue, while popped messages are unfinished. Messages after `from` may then be
   * finished.
   */
  readonly popped: PopQueue | null;
}

/** For each queue with a kept backlog, the first offset that must stay. */
export type KeptOffsets = ReadonlyMap<QueueState, number>;
export const NOTHING_KEPT: KeptOffsets = new Map();

/** Decides which dead letters are still kept. */
export interface Moment {
  readonly logTimeMs: number;
  /**
   * Segments that begin after this position are ignored: one may begin between the preparation of an entry and its
   * apply.
   */
  readonly upTo: number;
}

export interface BacklogSources extends EndTables {
  readonly topics: Topics;
  readonly segments: Segments;
  readonly backlogPolicies: BacklogPolicies;
  readonly featureLevel: number;
  setting(name: SettingName): number;
}

/**
 * A view of the state's tables that finds backlogs. Apply and the leader's plans use the same one, so that they agree.
 */
export class Backlogs {
  readonly #state: BacklogSources;

  constructor(state: BacklogSources) {
    this.#state = state;
  }

  /** Whether dead letters are kept only for `deadLetterMs`. From feature level 15 on, an operator must ask for that. */
  get lettersExpire(): boolean {
    return this.#state.featureLevel < LevelOf.lastingLetters || this.#state.setting('deadLetterIsSet') === 1;
  }

  /**
   * Visits every backlog. The order is the same on all replicas, and the queues of one group and topic follow each
   * other.
   */
  *each(moment: Moment, budget: Budget, visit: (backlog: Backlog) => void): Task {
    const { groups, topics } = this.#state;
    for (const group of groups.all()) yield* this.#eachOf(group, budget, visit);

    let old: Offsets | null = null;
    for (const topic of topics.all()) {
      if (budget.shouldYield(1)) yield;
      if (!isDlqTopic(topic.name)) continue;

      old ??= yield* this.#oldOffsets(moment, budget);
      for (const letters of this.#deadLetters(topic.queues[0] as QueueState, moment, old)) visit(letters);
    }
  }

  *keptOffsets(moment: Moment, budget: Budget): Task<KeptOffsets> {
    if (!this.#state.backlogPolicies.keepsAny) return NOTHING_KEPT;

    const kept = new Map<QueueState, number>();
    yield* this.each(moment, budget, ({ queue, from, isKept }) => {
      if (isKept) kept.set(queue, Math.min(from, kept.get(queue) ?? from));
    });
    return kept;
  }

  /** The backlogs of all groups in one queue. */
  in(queue: QueueState, moment: Moment): Backlog[] {
    const { groups } = this.#state;
    const { topic } = queue;

    const consumers = new Set(groups.consumersOf(topic));
    const retrying = isRetryTopic(topic.name) ? groups.named(topic.name.slice(RETRY_TOPIC_PREFIX.length)) : undefined;
    if (retrying !== undefined) consumers.add(retrying);

    const mayHaveBacklog = (group: GroupState): boolean =>
      !group.name.startsWith(BROADCAST_PREFIX) && (group === retrying || hasOffsetIn(group, topic));
    const found = [...consumers]
      .filter(mayHaveBacklog)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map((group) => this.#backlog(group, queue, this.#isKept(group.name, topic)));

    if (isDlqTopic(topic.name)) {
      const old = atOnce(this.#oldOffsets(moment, NO_LIMIT));
      found.push(...this.#deadLetters(queue, moment, old));
    }
    return found.filter((backlog) => backlog !== null);
  }

  /**
   * Number of unfinished messages before an offset. One that was sent back or replayed is finished here: it continues
   * elsewhere.
   */
  countBefore({ group, queue, from, to }: Backlog, end: number): number {
    if (end <= from) return 0;
    const { retries } = this.#state;
    if (queue.topic.name === dlqTopicOf(group)) return retries.countDeadBetween(group, from, Math.min(end, to ?? end));
    return new QueueEnds(this.#state, group, queue).countLeft(from, end);
  }

  of(group: GroupState): Backlog[] {
    const found: Backlog[] = [];
    atOnce(this.#eachOf(group, NO_LIMIT, (backlog) => found.push(backlog)));
    return found;
  }

  /** Whether the messages that are sent from now on would be kept for the group. */
  consumesKeptTopic({ name, offsets }: GroupState): boolean {
    const { backlogPolicies, topics } = this.#state;
    if (name.startsWith(BROADCAST_PREFIX)) return false;

    for (const key of offsets.keys()) {
      const topic = topics.withId(topicIdOf(key));
      if (topic !== undefined && backlogPolicies.keeps(topic)) return true;
    }
    return false;
  }

  *#eachOf(group: GroupState, budget: Budget, visit: (backlog: Backlog) => void): Task {
    if (budget.shouldYield(1)) yield;

    for (const topic of yield* this.topicsOf(group, budget)) {
      const isKept = this.#isKept(group.name, topic);
      for (const queue of topic.queues) {
        const backlog = this.#backlog(group, queue, isKept);
        if (backlog !== null) visit(backlog);

        const checkpoints = backlog?.popped?.checkpoints.size ?? 0;
        if (budget.shouldYield(1 + checkpoints)) yield;
      }
    }
  }

  /** The topics in which the group has an offset, and that of its retries; by id. */
  *topicsOf({ name, offsets }: GroupState, budget: Budget): Task<TopicState[]> {
    const { topics } = this.#state;
    if (name.startsWith(BROADCAST_PREFIX)) return [];

    const retries = topics.named(retryTopicOf(name));
    const ids = new Set(retries === undefined ? [] : [retries.id]);
    for (const key of offsets.keys()) {
      ids.add(topicIdOf(key));
      if (budget.shouldYield(1)) yield;
    }

    return [...ids].sort((a, b) => a - b).flatMap((id) => topics.withId(id) ?? []);
  }

  /** Retries and dead letters of all topics share a queue. So they are kept if any topic of their group is. */
  #isKept(name: string, topic: TopicState): boolean {
    if (this.#state.backlogPolicies.keeps(topic)) return true;
    const group = topic.internal ? this.#state.groups.named(name) : undefined;
    return group !== undefined && this.consumesKeptTopic(group);
  }

  #backlog({ name }: GroupState, queue: QueueState, isKept: boolean): Backlog | null {
    const { firstLeft: from, popped } = new QueueEnds(this.#state, name, queue);
    return from < queue.nextOffset ? { group: name, queue, from, isKept, popped } : null;
  }

  /** The letters that are too old to be kept are a backlog of their own, so that a trim counts them as dropped. */
  #deadLetters(queue: QueueState, moment: Moment, old: Offsets): Backlog[] {
    const { featureLevel, retries } = this.#state;
    const { topic, gaps, minOffset, nextOffset } = queue;
    const group = topic.name.slice(DLQ_TOPIC_PREFIX.length);
    const letters = { group, queue, isKept: this.#isKept(group, topic), popped: null };
    const firstYoung = this.lettersExpire ? this.#firstYoungLetter(queue, moment, old) : minOffset;

    if (featureLevel < LevelOf.lastingLetters) {
      const from = gaps.skip(firstYoung);
      return from < nextOffset && letters.isKept ? [{ ...letters, from }] : [];
    }

    const expired = { ...letters, from: retries.firstDead(group, minOffset), to: firstYoung, isKept: false };
    const young = { ...letters, from: retries.firstDead(group, firstYoung), to: nextOffset };
    return [expired, young].filter(({ from, to }) => from < to);
  }

  /** Apply cannot read the times of messages in the log. It knows those of segments and of copies. */
  #firstYoungLetter({ topic, retained, minOffset }: QueueState, moment: Moment, old: Offsets): number {
    let firstYoungCopy = 0;
    if (retained?.begin === minOffset) {
      const unit = retained.unitAtTime(this.#oldestLetterMs(moment));
      firstYoungCopy = unit?.baseOffset ?? retained.end;
    }
    return Math.max(minOffset, firstYoungCopy, old.get(topic.id)?.[0] ?? 0);
  }

  /** The offsets after the segments that are older than any kept dead letter. */
  #oldOffsets(moment: Moment, budget: Budget): Task<Offsets> {
    const { segments } = this.#state;
    const oldestMs = this.#oldestLetterMs(moment);
    const last = segments.starts.findLast(({ position, logTimeMs }) => position <= moment.upTo && logTimeMs < oldestMs);
    return segments.offsetsAt(last?.position ?? 0, budget);
  }

  #oldestLetterMs({ logTimeMs }: Moment): number {
    return logTimeMs - this.#state.setting('deadLetterMs');
  }
}

/** Searches the shorter of the two lists: a trim can ask this for each pair of group and queue. */
function hasOffsetIn({ offsets }: GroupState, { id, queues }: TopicState): boolean {
  if (offsets.size < queues.length) return [...offsets.keys()].some((key) => topicIdOf(key) === id);
  return queues.some(({ queueId }) => offsets.has(queueKey(id, queueId)));
}
