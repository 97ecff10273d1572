/**
 * Invariant: for each consumer group, a message is waiting, finished, or dropped by a rule that an operator chose, and
 * the reported drops equal the real ones.
 *
 * Only apply knows what a group had finished at the instant of a trim. So this checker looks at the state before and
 * after each trim, message by message, and shares no code with the broker's backlogs. It does not trust the state
 * either: a message that was deleted as finished stays owed, and the workloads require that a consumer has had it.
 */

import {
  type QueueState,
  queueKey,
  type TopicState,
  topicIdOf,
} from '../../../src/broker/admin/topics/state/topics.ts';
import { type Command, decodeCommand } from '../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { TRIM_COMMANDS } from '../../../src/broker/storage/retention/state/commands.ts';
import type { GroupState } from '../../../src/broker/streams/groups/state/groups.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import { dlqTopicOf, isDlqTopic, retryTopicOf } from '../../../src/protocol/names.ts';
import { type AppliedEntry, EntryType } from '../../../src/replica/types.ts';
import { firstOffset, plainOffset } from '../shift.ts';
import { Violation } from './violation.ts';

type BacklogExpire = Extract<Command, { type: 'backlogExpire' }>;

/** The messages of one topic, as one group had them before a trim. */
interface Claim {
  readonly group: string;
  readonly topic: TopicState;
  readonly reported: number;
  readonly messages: readonly { readonly queue: QueueState; readonly offset: number; readonly isFinished: boolean }[];
}

/** The account of one broker group. */
export class AccountChecker {
  readonly #fail: (violation: Violation) => void;
  readonly #watched = new WeakSet<BrokerStateMachine>();
  readonly #deletedAsFinished = new Set<string>();
  /** Groups that have lost retries or dead letters. Any of their messages may have been among these. */
  readonly #unsure = new Set<string>();
  /** The log time at which the leader moved a stopped group past a message. */
  readonly #expiredAtMs = new Map<string, number>();
  #checkedIndex = 0;
  /** The state of a replica that has applied the newest entry. */
  #newest: BrokerStateMachine | null = null;

  constructor(fail: (violation: Violation) => void) {
    this.#fail = fail;
  }

  /**
   * Safe to repeat. Each entry is checked at the replica that applies it first: the digests prove that the others do
   * the same.
   */
  watch(state: BrokerStateMachine, config: BrokerConfig): void {
    if (this.#watched.has(state)) return;
    this.#watched.add(state);
    const apply = state.apply.bind(state);
    state.apply = (entry) => {
      const command = entry.index > this.#checkedIndex ? countedCommand(state, entry) : null;
      const claims =
        command !== null && (command.type in TRIM_COMMANDS || command.type === 'thin') ? claimsIn(state) : [];
      if (command?.type === 'backlogExpire') this.#noteExpired(state, command, entry.logTimeMs);
      if (entry.index >= this.#checkedIndex) this.#newest = state;
      this.#checkedIndex = Math.max(this.#checkedIndex, entry.index);
      apply(entry);
      for (const claim of claims) this.#check(state, config, claim);
    };
  }

  /** The retained messages of a topic that a group has not finished, each as `queue@offset`. */
  unfinished(group: string, topic: string): string[] {
    const claim =
      this.#newest && claimsIn(this.#newest).find((each) => each.group === group && each.topic.name === topic);
    return (claim?.messages ?? [])
      .filter(({ isFinished }) => !isFinished)
      .map(({ queue, offset }) => `${queue.queueId}@${firstOffset() + offset}`);
  }

  /**
   * Whether retention has deleted the message without a drop, so that a consumer of the group must get it or have had
   * it.
   */
  isOwed(group: string, topic: string, queueId: number, offset: number): boolean {
    return !this.#unsure.has(group) && this.#deletedAsFinished.has(nameOf(group, topic, queueId, offset));
  }

  /** @returns the log time at which the leader skipped the message as expired, while the group was stopped */
  expiredAtMs(group: string, topic: string, queueId: number, offset: number): number | undefined {
    return this.#expiredAtMs.get(nameOf(group, topic, queueId, plainOffset(offset)));
  }

  #noteExpired(
    state: BrokerStateMachine,
    { group, topicId, queueId, from, to }: BacklogExpire,
    logTimeMs: number,
  ): void {
    const topic = state.topics.withId(topicId)?.name ?? '';
    for (let offset = from; offset < to; offset++)
      this.#expiredAtMs.set(nameOf(group, topic, queueId, offset), logTimeMs);
  }

  #check(state: BrokerStateMachine, config: BrokerConfig, { group, topic, reported, messages }: Claim): void {
    let dropped = 0;
    for (const { queue, offset, isFinished } of messages) {
      if (offset >= queue.minOffset && !queue.gaps.has(offset)) continue;
      if (isFinished) this.#deletedAsFinished.add(nameOf(group, topic.name, queue.queueId, offset));
      else dropped++;
    }
    if (dropped > 0 && topic.internal) this.#unsure.add(group);
    const keeps = config.backlogPolicy === 'keep';
    if (!keeps && isDlqTopic(topic.name)) return;
    const record = state.drops.of(group)?.get(topic.name);
    const counted = (record?.messages ?? 0) - reported;
    const what = `entry ${state.appliedIndex} of ${config.brokerName} deleted ${dropped} messages of ${topic.name} that ${group} had not finished`;
    if (counted !== dropped) this.#fail(new Violation('drops miscounted', `${what}, and reported ${counted}`));
    const isByLimit = record?.cause === 'size' && config.retentionBytes > 0;
    if (dropped > 0 && keeps && !isByLimit)
      this.#fail(new Violation('backlog deleted', `${what}, because of ${record?.cause}`));
  }
}

const nameOf = (group: string, topic: string, queueId: number, offset: number): string =>
  `${group} ${topic}/${queueId}@${offset}`;

/** @returns null for other entries, and below the feature level at which drops are counted */
function countedCommand(state: BrokerStateMachine, { type, body }: AppliedEntry): Command | null {
  return type === EntryType.command && state.featureLevel >= state.drops.level
    ? decodeCommand(body, state.newestFeatureLevel)
    : null;
}

/**
 * A group claims the topics in which it has an offset, its retries, and its dead letters.
 */
function claimsIn(state: BrokerStateMachine): Claim[] {
  const { drops, groups, topics } = state;
  return [...groups.all()].flatMap((group) => {
    const { name, offsets } = group;
    if (name.startsWith('%BROADCAST%')) return [];
    const consumed = [...offsets.keys()].map((key) => topics.withId(topicIdOf(key)));
    const claimed = new Set([...consumed, topics.named(retryTopicOf(name)), topics.named(dlqTopicOf(name))]);
    return [...claimed]
      .filter((topic) => topic !== undefined)
      .map((topic) => ({
        group: name,
        topic,
        reported: drops.of(name)?.get(topic.name)?.messages ?? 0,
        messages: topic.queues.flatMap((queue) => messagesOf(state, group, queue)),
      }));
  });
}

function messagesOf(
  { pop, retries }: BrokerStateMachine,
  { name, offsets }: GroupState,
  queue: QueueState,
): Claim['messages'] {
  const { topic, queueId, minOffset, nextOffset } = queue;
  const key = queueKey(topic.id, queueId);
  const pops = pop.queue(name, topic.id, queueId);
  const open = new Set([
    ...(pops?.waiting.all ?? []),
    ...[...(pops?.checkpoints.values() ?? [])].flatMap((one) => one.offsetsLeft()),
  ]);
  // A removed job is neither dropped nor owed.
  const removed = pop.removed.of({ group: name, topicId: topic.id, queueId });
  const passed = pops?.isPopping() === true ? pops.cursor : (offsets.get(key) ?? 0);
  return Array.from({ length: nextOffset - minOffset }, (_, at) => {
    const offset = minOffset + at;
    if (topic.name === dlqTopicOf(name))
      return { queue, offset, isFinished: retries.marks(name, offset, offset + 1).length > 0 };
    return { queue, offset, isFinished: offset < passed ? !open.has(offset) : retries.isSentBack(name, key, offset) };
  }).filter(({ offset }) => removed?.has(offset) !== true && !queue.gaps.has(offset));
}
