import { assert } from '../../../../base/assert.ts';
import { firstWhere } from '../../../../base/sorted.ts';
import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../base/task.ts';
import { ERRORS, type ErrorCode } from '../../../../protocol/errors.ts';
import { retryTopicOf } from '../../../../protocol/names.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { queueKey, type TopicState, type Topics, topicIdOf } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandOf } from '../../../state/commands.ts';
import type { StateContext } from '../../../state/state-context.ts';
import type { Tokens } from '../../../state/tokens.ts';
import { applyDrop, type OffsetDrop, offsetDrops } from '../../offsets/state/offset-drops.ts';
import { type AssignableTopic, type Assigned, samePlan } from './assignment/assign.ts';
import { type AssignableGroup, Assignments, type FindTopic } from './assignment/assignments.ts';
import { SettledGroups } from './assignment/settled-groups.ts';
import { type AssignableMember, type AssignmentPlan, STICKY } from './assignment/types.ts';
import type { GatheredCommit, QueueOffset } from './commands.ts';
import { DeathCounts } from './death-counts.ts';
import { type OwnedQueue, Rebalance, sharesOf } from './group-rebalance.ts';
import { HangCounts } from './hang-counts.ts';

export interface MemberState extends AssignableMember {
  readonly address: string;
  /** Sorted. */
  readonly topics: readonly string[];
  readonly sessionTimeoutMs: number;
  /** Log index of the member's last join. Distinguishes sessions of the same member name. */
  readonly joinIndex: number;
  /** The member may own the queue of the group's %RETRY% topic. */
  readonly retries: boolean;
  /** Hash of the filters that the broker applies for the member; NO_FILTER_HASH if it sent none. */
  readonly filterHash: number;
}

export interface QueueLock {
  readonly holder: string;
  /** Index of the entry that granted or last renewed the lock. */
  readonly index: number;
}

/**
 * One consumer group. Its tables of queues are by queueKey(). Do not keep `owned`, `offsets` or `preset` over a turn of
 * the event loop: an entry may replace them.
 */
export class GroupState {
  readonly name: string;
  /** The fencing token of the entry that has last changed members, owners or targets. */
  epoch = 0;
  /**
   * The epoch that the last reset of an offset began. A member that has not seen it begins again at the committed
   * offset in each queue whose epoch has changed. Not part of the state: a restore takes the group's epoch, so at worst
   * a member that has missed this epoch repeats messages.
   */
  resetEpoch = 0;
  /** Assignment plan that all members share. An empty group keeps the plan of its last members. */
  plan: AssignmentPlan = STICKY;
  readonly members = new Map<string, MemberState>();
  /** The queues in this broker group that the strategy assigns, each with its owner. */
  owned = new Map<number, OwnedQueue>();
  /** Next offset to be consumed, by queue. */
  offsets = new Map<number, number>();
  /**
   * The queues whose offset an operator has set, and that the group has not begun to consume. Empty below feature level
   * 7: there, such an offset counts as consumed. In a self-assigned group, it also has the queues whose reset no member
   * has confirmed yet (isResetPending()).
   */
  preset = new Set<number>();
  /** By queue; null if there are none. QueueLocks changes and saves them. */
  locks: Map<number, QueueLock> | null = null;
  /** Log time until which the group counts as used; 0 below feature level 7. */
  usedMs = 0;

  constructor(name: string) {
    this.name = name;
  }
}

/** Notified of offset changes, in log order. */
export interface OffsetListener {
  /** All messages below `offset` are consumed. */
  committed(group: GroupState, key: number, offset: number): void;
  /** The offset was moved forward or back: messages from there on are delivered again. */
  reset(group: GroupState, key: number): void;
}

/** The effect of one entry on the queues of one group. */
interface Change {
  readonly name: string;
  readonly memorable: Assigned | null;
  readonly rebalance: Rebalance;
}

export type Join = CommandOf<'groupJoin'> | CommandOf<'groupJoinBy'> | CommandOf<'groupJoinClient'>;

const OK = 0;

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly tokens: Tokens;
  readonly retries: OffsetListener;
  readonly readers: { groupBegins(group: string, topicId: number): void };
}

/**
 * The replicated state of consumer groups: their members, the owners of their queues, and their offsets.
 *
 * A queue gets a new owner only after the old one released it, left or expired. Each ownership has its own epoch, and
 * pulls and commits of an earlier epoch are rejected. So a queue never has two valid owners, even if one hangs.
 *
 * For example, member A owns queue 3 with epoch 100 when B joins. The strategy (`assignment/`) makes B the queue's
 * *target*, but A stays its owner, and is asked to release it. A's release commits offset 57, and makes B the owner
 * with epoch 120. B begins at 57, and a late commit of A is refused.
 *
 * Two kinds of groups have no owners here. In a *broadcasting* group, every member reads all queues. In a
 * *self-assigned* one (`byClients`), RocketMQ's classic clients share out the queues themselves.
 *
 * Assigning many queues takes long. So the prepare…() methods compute the effect of an entry in steps before it is
 * applied, and change no state. An entry without such a preparation computes the same at once.
 */
export class Groups {
  readonly hangCounts = new HangCounts();
  readonly deathCounts = new DeathCounts();
  readonly #byName = new Map<string, GroupState>();
  /** Sorted by name. Sorting 50,000 groups for each snapshot or scrape would be a long turn of the event loop. */
  #sorted: GroupState[] = [];
  readonly #assignments: Assignments;
  readonly #findTopic: FindTopic = (name) => this.#tables.topics.named(name);
  readonly #settled: SettledGroups;
  readonly #tables: Tables;
  /** Number of offsets in all groups; at most StateLimits.maxOffsets. */
  #offsetCount = 0;
  /**
   * By topic id: the name of the only group that may have offsets in the topic; null if there may be several. Deleting
   * a group deletes its topics for retries and dead letters, and must not search all other groups for offsets there.
   * Not part of the state.
   */
  readonly #consumers = new Map<number, string | null>();
  /**
   * Grows when a group may need messages that counted as consumed: it got a member or an offset, an offset moved back,
   * or the state was replaced. Retention compares it, to notice that a plan has become outdated. Not part of the state.
   */
  rewinds = 0;
  /** Result of the last preparation. Its entry uses it, unless the entry is refused or is a repetition. */
  #prepared: {
    readonly index: number;
    readonly changes: readonly Change[];
    readonly drops?: OffsetDrop[] | undefined;
  } | null = null;

  constructor(tables: Tables) {
    this.#tables = tables;
    this.#assignments = new Assignments(tables.brokerName, tables);
    this.#settled = new SettledGroups(this.#findTopic, tables);
  }

  named(group: string): GroupState | undefined {
    return this.#byName.get(group);
  }

  /** In an order that can differ between replicas. */
  names(): Iterable<string> {
    return this.#byName.keys();
  }

  /** Sorted by name, so that every replica processes the groups in the same order. */
  all(): GroupState[] {
    return this.#sorted.slice();
  }

  /** The groups that have members, sorted by name. */
  withMembers(): GroupState[] {
    return this.#sorted.filter(({ members }) => members.size > 0);
  }

  /** The groups from this name on, sorted by name. */
  from(name: string): GroupState[] {
    return this.#sorted.slice(this.#placeOf(name));
  }

  /** The groups whose names begin with the prefix, sorted by name. */
  withPrefix(prefix: string): GroupState[] {
    const first = this.#placeOf(prefix);
    let end = first;
    while (this.#sorted[end]?.name.startsWith(prefix) === true) end++;
    return this.#sorted.slice(first, end);
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Number of groups whose names come before this one. */
  #placeOf(name: string): number {
    return firstWhere(0, this.#sorted.length, (at) => (this.#sorted[at] as GroupState).name >= name);
  }

  #add(group: GroupState): void {
    this.#byName.set(group.name, group);
    this.#sorted.splice(this.#placeOf(group.name), 0, group);
  }

  get offsetCount(): number {
    return this.#offsetCount;
  }

  get maxGroups(): number {
    return this.#tables.featureLevel < LevelOf.manyGroups ? StateLimits.maxGroups : StateLimits.maxGroupsSinceV7;
  }

  /**
   * Error text for clients if the maximum number of groups prevents creating this one; undefined if it exists or can be
   * created.
   */
  fullText(name: string): string | undefined {
    if (this.#byName.has(name) || this.#byName.size < this.maxGroups) return undefined;
    return `cannot create consumer group ${name}: the broker group has ${this.maxGroups} consumer groups, the maximum. Delete unused ones (ledgermq group delete NAME), or lower groupIdleHours`;
  }

  /** @param logTimeMs log time until which the group counts as used */
  used(name: string, logTimeMs: number): void {
    const group = this.#byName.get(name);
    if (group !== undefined) group.usedMs = Math.max(group.usedMs, logTimeMs);
  }

  delete(name: string): void {
    this.#offsetCount -= this.#byName.get(name)?.offsets.size ?? 0;
    const existed = this.#byName.delete(name);
    if (existed) this.#sorted.splice(this.#placeOf(name), 1);

    this.hangCounts.forget(name);
    this.deathCounts.forget(name);
    this.#assignments.remember(name, null);
  }

  /** Gets or creates the group; null if it is missing and the maximum number of groups is reached. */
  #demand(name: string): GroupState | null {
    const known = this.#byName.get(name);
    if (known !== undefined) return known;
    if (this.#byName.size >= this.maxGroups) return null;

    const group = new GroupState(name);
    this.#add(group);
    return group;
  }

  join(command: Join, index: number): ErrorCode | null {
    const refusal = this.#refusalOf(command);
    if (refusal !== null) return refusal;
    const group = this.#demand(command.group);
    if (group === null) return 'TOO_MANY';

    const member = memberOf(command, index);
    // Self-assigned members own no queues in this state, so no rebalance would notify the other members.
    if (command.strategy === 'byClients' && !group.members.has(member.name))
      group.epoch = this.#tables.tokens.of(index);
    const isUnmoved = this.#settled.isUnmovedBy(group, member, planOf(command));
    group.members.set(member.name, member);
    if (isUnmoved) return null;

    group.plan = planOf(command);
    this.rewinds++;
    this.#rebalance(group, index);
    this.#settled.settle(group, member);
    return null;
  }

  #refusalOf(command: Join): ErrorCode | null {
    // One missing topic must not keep members from their other topics. Its queues are assigned when it is created.
    const lacksAllTopics =
      command.type !== 'groupJoinClient' &&
      command.topics.every((topic) => this.#tables.topics.named(topic) === undefined);
    if (lacksAllTopics) return 'TOPIC_NOT_FOUND';

    const known = this.#byName.get(command.group);
    if (known === undefined) return this.#byName.size >= this.maxGroups ? 'TOO_MANY' : null;

    // The holder of a lock may still be at work after its membership has ended.
    const getsQueuesAssigned = command.strategy !== 'byClients' && command.strategy !== 'broadcasting';
    if (known.locks !== null && getsQueuesAssigned) return 'GROUP_MODE_CONFLICT';
    if (!agrees(known, command, planOf(command)) || !filtersAlike(known, command)) return 'GROUP_MODE_CONFLICT';

    const isNewMember = !known.members.has(command.member);
    return isNewMember && known.members.size >= StateLimits.maxMembersPerGroup ? 'TOO_MANY' : null;
  }

  /** Does the long work of join(). Like the other preparations, it changes no state. @param index of the entry */
  *prepareJoin(command: Join, index: number, budget: Budget): Task {
    if (this.#refusalOf(command) !== null) return;
    const group = this.#byName.get(command.group);
    const member = memberOf(command, index);
    if (group !== undefined && this.#settled.isUnmovedBy(group, member, planOf(command))) return;

    const members = new Map(group?.members).set(member.name, member);
    const after = { name: command.group, plan: planOf(command), members };
    const change = yield* this.#changeOf(after, this.#findTopic, index, budget);
    this.#prepared = { index, changes: [change] };
  }

  /** Does the long work of remove(). */
  *prepareWithout(name: string, member: string, index: number, budget: Budget): Task {
    const group = this.#byName.get(name);
    if (group?.members.has(member) !== true) return;

    const members = new Map(group.members);
    members.delete(member);
    const change = yield* this.#changeOf({ name, plan: group.plan, members }, this.#findTopic, index, budget);
    this.#prepared = { index, changes: [change] };
  }

  /**
   * Does the long work of dropTopic() and topicChanged().
   * @param after the topic as the change leaves it; undefined: it is gone
   */
  *prepareTopic(topic: string, after: AssignableTopic | undefined, index: number, budget: Budget): Task {
    const find: FindTopic = (name) => (name === topic ? after : this.#findTopic(name));
    const dropped = after === undefined ? this.#tables.topics.named(topic) : undefined;
    const drops = dropped === undefined ? undefined : yield* offsetDrops(this.consumersOf(dropped), dropped, budget);
    const changes = yield* this.#changesFor(topic, find, index, budget);
    this.#prepared = { index, changes, drops };
  }

  /** Does the long work of retryTopicMade(). */
  *prepareRetryTopic(name: string, index: number, budget: Budget): Task {
    const group = this.#byName.get(name);
    if (group === undefined) return;

    const made = { name: retryTopicOf(name), placement: this.#tables.topics.ownPlacement(1) };
    const find: FindTopic = (topic) => this.#findTopic(topic) ?? (topic === made.name ? made : undefined);
    const change = yield* this.#changeOf(group, find, index, budget);
    this.#prepared = { index, changes: [change] };
  }

  *#changesFor(topic: string, find: FindTopic, index: number, budget: Budget): Task<Change[]> {
    const changes: Change[] = [];
    for (const group of this.#sorted) {
      const topics = group.members.values().next().value?.topics ?? [];
      if (topics.includes(topic)) changes.push(yield* this.#changeOf(group, find, index, budget));
      if (budget.shouldYield()) yield;
    }
    return changes;
  }

  /** @param after the group as the entry leaves it @param find the topics as the entry leaves them */
  *#changeOf(after: AssignableGroup, find: FindTopic, index: number, budget: Budget): Task<Change> {
    const { name, members } = after;
    const { parts, memorable } = yield* this.#assignments.of(after, find, budget);

    // A topic that is not here yet is the one that the entry creates.
    const idOf = (topic: string): number => this.#tables.topics.named(topic)?.id ?? this.#tables.topics.nextTopicId;
    const shares = sharesOf(parts, this.#tables.brokerName, idOf);

    const owned = this.#byName.get(name)?.owned ?? new Map<number, OwnedQueue>();
    const rebalance = yield* Rebalance.of(owned, members, shares, this.#tables.tokens.of(index), budget);
    return { name, memorable, rebalance };
  }

  /** The changes that were prepared for this entry, once; null if there are none. */
  #takePrepared(index: number): readonly Change[] | null {
    const prepared = this.#prepared;
    this.#prepared = null;
    return prepared?.index === index ? prepared.changes : null;
  }

  /** Called after each command entry: frees a preparation that the entry has not taken. */
  discardPrepared(): void {
    this.#prepared = null;
  }

  /** @param joinIndex of the session that ended; 0 = any session (leave). @returns whether anything changed */
  remove(groupName: string, memberName: string, joinIndex: number, index: number): boolean {
    const group = this.#byName.get(groupName);
    const member = group?.members.get(memberName);
    if (group === undefined || member === undefined) return false;
    if (joinIndex !== 0 && member.joinIndex !== joinIndex) return false;

    group.members.delete(memberName);
    group.epoch = this.#tables.tokens.of(index);
    this.#rebalance(group, index);
    return true;
  }

  /** Like remove(), at the member's own request. */
  leave(groupName: string, memberName: string, index: number): boolean {
    const owned = this.#byName.get(groupName)?.owned;
    this.deathCounts.left(groupName, (key) => owned?.get(key)?.owner === memberName);
    return this.remove(groupName, memberName, 0, index);
  }

  /** Like remove(), for a member that hangs or has died: this is counted at the next message of each of its queues. */
  expire(groupName: string, memberName: string, joinIndex: number, index: number, hangs: boolean): boolean {
    const group = this.#byName.get(groupName);
    if (group?.members.get(memberName)?.joinIndex !== joinIndex) return false;

    for (const [key, { owner, topicId, queueId }] of group.owned) {
      const offset = group.offsets.get(key);
      const isUndone = offset !== undefined && offset < (this.#tables.topics.queue(topicId, queueId)?.nextOffset ?? 0);
      if (owner !== memberName || !isUndone) continue;

      if (hangs) this.hangCounts.record(groupName, key, offset);
      else this.deathCounts.died(groupName, key, offset);
    }

    return this.remove(groupName, memberName, joinIndex, index);
  }

  /**
   * Records that the owner starts or stops running only the message at the committed offset.
   * @returns an error, or null
   */
  isolate(command: CommandOf<'groupIsolate' | 'groupIsolationEnd'>): ErrorCode | null {
    const { type, group: name, member, topicId, queueId, epoch, offset } = command;
    const group = this.#byName.get(name);
    if (group === undefined) return 'GROUP_NOT_FOUND';

    const key = queueKey(topicId, queueId);
    const refusal = ownership(group, member, topicId, queueId, epoch);
    if (refusal !== null) return refusal;
    if (group.offsets.get(key) !== offset) return 'FENCED';

    this.deathCounts.isolated(name, key, offset, type === 'groupIsolate');
    return null;
  }

  /** The owner releases queues and commits its final offsets. @returns one error number per queue, in order */
  release(groupName: string, member: string, queues: readonly QueueOffset[], index: number): number[] {
    const group = this.#byName.get(groupName);
    if (group === undefined) return queues.map(() => ERRORS.GROUP_NOT_FOUND.number);

    return queues.map((entry) => {
      const error = this.#commitOne(group, member, entry);
      if (error !== OK) return error;

      const key = queueKey(entry[0], entry[1]);
      this.deathCounts.released(groupName, key);
      // Can be missing while the group has no members: offsets with an empty member name are accepted then.
      const queue = group.owned.get(key);
      if (queue !== undefined) handOver(group, queue, this.#tables.tokens.of(index));
      return OK;
    });
  }

  /**
   * Takes a queue from an owner that has not released it in time. Only the logs of releases up to 0.8.0 ask for that.
   */
  revokeTimedOut(groupName: string, topicId: number, queueId: number, epoch: number, index: number): boolean {
    const group = this.#byName.get(groupName);
    const queue = group?.owned.get(queueKey(topicId, queueId));
    if (group === undefined || queue === undefined) return false;
    if (queue.ownerEpoch !== epoch || queue.owner === queue.target) return false;

    handOver(group, queue, this.#tables.tokens.of(index));
    return true;
  }

  /** @returns one error number per offset, in order */
  commit(commit: GatheredCommit, mayRewind = false): number[] {
    const [groupName, member, offsets] = commit;
    const known = this.#byName.get(groupName);
    if (known === undefined && member !== '') return offsets.map(() => ERRORS.UNKNOWN_MEMBER.number);

    const group = known ?? this.#demand(groupName);
    if (group === null) return offsets.map(() => ERRORS.TOO_MANY.number);
    return offsets.map((entry) => this.#commitOne(group, member, entry, mayRewind));
  }

  /** Like commit(), but an offset that the group has stays: a reset may have set it since the start was proposed. */
  start(groupName: string, starts: readonly QueueOffset[]): number[] {
    const known = this.#byName.get(groupName)?.offsets;
    const offsets = starts.map(
      ([topicId, queueId, offset]): QueueOffset => [
        topicId,
        queueId,
        known?.get(queueKey(topicId, queueId)) ?? offset,
        0,
      ],
    );
    return this.commit([groupName, '', offsets]);
  }

  #commitOne(
    group: GroupState,
    member: string,
    [topicId, queueId, offset, epoch]: QueueOffset,
    mayRewind = false,
  ): number {
    const queue = this.#tables.topics.queue(topicId, queueId);
    if (queue === undefined) return ERRORS.QUEUE_NOT_FOUND.number;
    // Each member of a broadcasting group consumes the whole queue at its own pace, so the group has no common offset.
    if (member !== '' && group.plan.strategy === 'broadcasting') return ERRORS.GROUP_MODE_CONFLICT.number;
    const refusal = ownership(group, member, topicId, queueId, epoch);
    if (refusal !== null) return ERRORS[refusal].number;
    if (offset > queue.nextOffset) return ERRORS.OFFSET_OUT_OF_RANGE.number;
    // A release may have no offset. Storing 0 would make the next owner begin at the first message, whatever start
    // it asked for.
    if (offset < 0) return OK;

    const key = queueKey(topicId, queueId);
    const old = group.offsets.get(key);
    // A self-assigned member has no epoch. It confirms a reset by committing exactly its offset; other commits were
    // made before it.
    if (isResetPending(group, key) && offset !== old) return ERRORS.FENCED.number;

    group.preset.delete(key);
    if (old === undefined) {
      if (this.#offsetCount >= StateLimits.maxOffsets) return ERRORS.TOO_MANY.number;
      this.#countOffset(group, topicId);
    }

    // An ordinary commit never moves an offset back, because it may be a late retry of an earlier commit.
    if (old === undefined || offset > old) {
      group.offsets.set(key, offset);
      this.#tables.retries.committed(group, key, offset);
    } else if (mayRewind && Math.max(offset, queue.minOffset) < old) {
      this.rewinds++;
      group.offsets.set(key, Math.max(offset, queue.minOffset));
      this.#tables.retries.reset(group, key);
    }
    return OK;
  }

  /** The group gets an offset in a queue in which it had none. */
  #countOffset({ name }: GroupState, topicId: number): void {
    this.#offsetCount++;
    this.rewinds++;
    this.#tables.readers.groupBegins(name, topicId);
    const known = this.#consumers.get(topicId);
    if (known !== name && known !== null) this.#consumers.set(topicId, known === undefined ? name : null);
  }

  /** The groups that may have an offset in the topic. It can include others, so callers must check each one. */
  consumersOf({ id }: TopicState): readonly GroupState[] {
    const name = this.#consumers.get(id);
    if (name === null) return this.#sorted;
    const group = name === undefined ? undefined : this.#byName.get(name);
    return group === undefined ? [] : [group];
  }

  /**
   * Moves the offset forward or back and starts a new ownership epoch, so that commits sent before the reset are
   * rejected.
   */
  resetOffset(groupName: string, topicId: number, queueId: number, offset: number, index: number): ErrorCode | null {
    const place = this.#tables.topics.queue(topicId, queueId);
    if (place === undefined) return 'QUEUE_NOT_FOUND';
    // An offset beyond the end would silently skip all messages up to it, and the lag would be negative.
    if (offset > place.nextOffset) return 'OFFSET_OUT_OF_RANGE';

    const key = queueKey(topicId, queueId);
    const known = this.#byName.get(groupName);
    if (!known?.offsets.has(key) && this.#offsetCount >= StateLimits.maxOffsets) return 'TOO_MANY';
    const group = this.#demand(groupName);
    if (group === null) return 'TOO_MANY';

    if (!group.offsets.has(key)) {
      this.#countOffset(group, topicId);
      if (this.#tables.featureLevel >= LevelOf.presetOffsets) group.preset.add(key);
    }
    if (offset < (group.offsets.get(key) ?? 0)) this.rewinds++;
    group.offsets.set(key, offset);
    if (isSelfAssigned(group)) group.preset.add(key);
    this.#tables.retries.reset(group, key);

    const queue = group.owned.get(key);
    if (queue !== undefined && queue.owner !== '') queue.ownerEpoch = this.#tables.tokens.of(index);
    group.epoch = this.#tables.tokens.of(index);
    group.resetEpoch = group.epoch;
    return null;
  }

  /** Removes the group's offsets in a topic. @returns how many */
  forgetTopic(group: GroupState, topic: TopicState): number {
    for (const { queueId } of topic.queues) this.#tables.retries.reset(group, queueKey(topic.id, queueId));
    dropQueues(group.preset, topic);
    const count = dropQueues(group.offsets, topic);
    this.#offsetCount -= count;
    return count;
  }

  /**
   * Starts a new epoch for every ownership, without changing an owner.
   * @returns sorted names of the groups that have members
   */
  renewEpochs(index: number): string[] {
    const token = this.#tables.tokens.of(index);
    const groups = this.withMembers();
    for (const group of groups) {
      group.epoch = token;
      for (const queue of group.owned.values()) {
        if (queue.owner !== '') queue.ownerEpoch = token;
      }
    }
    return groups.map(({ name }) => name);
  }

  /**
   * Like renewEpochs(), for the queues of one group in one topic. A group gets new fencing tokens when it passes a
   * seal.
   */
  renewEpochsIn(name: string, topicId: number, index: number): void {
    const group = this.#byName.get(name);
    if (group === undefined || group.owned.size === 0) return;

    group.epoch = this.#tables.tokens.of(index);
    for (const queue of group.owned.values()) {
      if (queue.topicId === topicId && queue.owner !== '') queue.ownerEpoch = group.epoch;
    }
  }

  /** Removes all members of all groups. @returns sorted names of the groups that had any */
  endMemberships(index: number): string[] {
    const groups = this.withMembers();
    for (const group of groups) {
      group.members.clear();
      group.epoch = this.#tables.tokens.of(index);
      this.#rebalance(group, index);
    }
    return groups.map(({ name }) => name);
  }

  /**
   * Sets the offset of a group without members, forward or back. The groups of workers store their progress with it.
   * @returns TOO_MANY at the maximum of groups or offsets
   */
  setOffset(groupName: string, topicId: number, queueId: number, offset: number): ErrorCode | null {
    const key = queueKey(topicId, queueId);
    const isNew = this.#byName.get(groupName)?.offsets.has(key) !== true;
    if (isNew && this.#offsetCount >= StateLimits.maxOffsets) return 'TOO_MANY';
    const group = this.#demand(groupName);
    if (group === null) return 'TOO_MANY';

    if (isNew) this.#countOffset(group, topicId);
    if (offset < (group.offsets.get(key) ?? 0)) this.rewinds++;
    group.offsets.set(key, offset);
    group.preset.delete(key);
    return null;
  }

  /** A topic was created, changed or deleted. @returns sorted names of the groups whose assignment changed */
  topicChanged(topic: string, index: number): string[] {
    const changes = this.#takePrepared(index) ?? atOnce(this.#changesFor(topic, this.#findTopic, index, NO_LIMIT));

    const changed: string[] = [];
    for (const change of changes) {
      const hasChanged = this.#make(change, index);
      if (hasChanged) changed.push(change.name);
    }
    return changed;
  }

  /** The group's %RETRY% topic was created. @returns whether anything changed */
  retryTopicMade(groupName: string, index: number): boolean {
    const group = this.#byName.get(groupName);
    return group !== undefined && this.#rebalance(group, index);
  }

  /** @param index of the entry, if it is a command for this topic */
  dropTopic(topic: TopicState, index?: number): void {
    const consumers = this.consumersOf(topic);
    this.#consumers.delete(topic.id);

    const drops = this.#prepared?.index === index ? this.#prepared?.drops : undefined;
    if (drops !== undefined) {
      for (const drop of drops) {
        applyDrop(drop);
        this.#offsetCount -= drop.count;
      }
      return;
    }

    for (const { offsets, preset } of consumers) {
      this.#offsetCount -= dropQueues(offsets, topic);
      dropQueues(preset, topic);
    }
  }

  /** Computes the targets from the current members, and gives queues without an owner to their targets. */
  #rebalance(group: GroupState, index: number): boolean {
    const change = this.#takePrepared(index)?.[0] ?? atOnce(this.#changeOf(group, this.#findTopic, index, NO_LIMIT));
    assert(change.name === group.name, 'an entry makes the change that was prepared for it');
    return this.#make(change, index);
  }

  #make({ name, memorable, rebalance }: Change, index: number): boolean {
    const group = this.#byName.get(name) as GroupState;
    this.#assignments.remember(name, memorable);
    this.#settled.unsettle(group);

    const changed = rebalance.applyTo(group);
    if (changed) group.epoch = this.#tables.tokens.of(index);
    return changed;
  }

  /** Whether the group has begun to consume the queue. An offset that an operator set before does not count. */
  hasBegun(groupName: string, key: number): boolean {
    const group = this.#byName.get(groupName);
    return group?.offsets.has(key) === true && !group.preset.has(key);
  }

  restore(group: GroupState): void {
    this.#add(group);
    for (const key of group.offsets.keys()) this.#countOffset(group, topicIdOf(key));
  }

  clear(): void {
    this.#byName.clear();
    this.#sorted = [];
    this.#assignments.clear();
    this.#prepared = null;
    this.#offsetCount = 0;
    this.#consumers.clear();
    this.rewinds++;
  }
}

/** Filter hash of a member that sent none: a client of an older release. */
export const NO_FILTER_HASH = -1;
/** The fields of a member whose join command lacks them. */
const NO_WISHES = { zone: '', queues: [], retries: false, filterHash: NO_FILTER_HASH } as const;

function memberOf(command: Join, joinIndex: number): MemberState {
  const { member: name, address, topics, sessionTimeoutMs } = command;
  const { zone, queues, retries, filterHash } = command.type === 'groupJoinBy' ? command : NO_WISHES;
  return { name, address, topics, sessionTimeoutMs, joinIndex, zone, queues, retries, filterHash };
}

export function planOf(command: Join): AssignmentPlan {
  if (command.type === 'groupJoin') return STICKY;
  if (command.type === 'groupJoinClient') return { ...STICKY, strategy: command.strategy };
  const { strategy, brokerZones, machineRooms } = command;
  return { strategy, brokerZones, machineRooms };
}

/** Whether the join has the same topics and plan as the other members. A member that is alone may change both. */
function agrees(group: GroupState, { type, member, topics }: Join, plan: AssignmentPlan): boolean {
  for (const other of group.members.values()) {
    if (other.name === member) continue;

    if (!samePlan(group.plan, plan)) return false;
    if (type === 'groupJoinClient') return true;
    return other.topics.length === topics.length && other.topics.every((topic, i) => topic === topics[i]);
  }
  return true;
}

/**
 * Whether the join has the same filters as the other members. Queues move between members, and a message that one
 * member filters out counts as consumed by the group. Members without a filter hash are accepted.
 */
function filtersAlike(group: GroupState, command: Join): boolean {
  if (command.type !== 'groupJoinBy' || command.filterHash === NO_FILTER_HASH) return true;
  // The member was compared with the others when it joined before.
  if (group.members.get(command.member)?.filterHash === command.filterHash) return true;

  for (const { name, filterHash } of group.members.values()) {
    if (name !== command.member && filterHash !== NO_FILTER_HASH && filterHash !== command.filterHash) return false;
  }
  return true;
}

/** Whether members or locks claim the queues of the group. Such a group cannot pop. */
export const isClaimed = (group: GroupState | undefined): boolean =>
  group !== undefined && (group.members.size > 0 || group.locks !== null);

/** Whether the group has members that share out its queues themselves. */
export const isSelfAssigned = (group: GroupState): boolean =>
  group.plan.strategy === 'byClients' && group.members.size > 0;

/** Whether the group has members that each read all queues, at offsets that the group does not store. */
export const isBroadcasting = (group: GroupState): boolean =>
  group.plan.strategy === 'broadcasting' && group.members.size > 0;

/** Whether an operator has set the offset of the queue, and the self-assigned members may not know it yet. */
export const isResetPending = (group: GroupState, key: number): boolean =>
  isSelfAssigned(group) && group.preset.has(key);

/**
 * Checks whether the member may consume and commit the queue now. An empty member name may while the group has no
 * members; in a broadcasting group every member may. In a self-assigned group every member may unless another has
 * locked the queue, and so may an empty name: after a reconnect, a gateway knows its client only from the next
 * heartbeat on.
 * @returns null if it may
 */
export function ownership(
  group: GroupState,
  member: string,
  topicId: number,
  queueId: number,
  epoch: number,
): ErrorCode | null {
  if (member === '') return group.members.size === 0 || isSelfAssigned(group) ? null : 'NOT_OWNER';
  if (!group.members.has(member)) return 'UNKNOWN_MEMBER';
  if (group.plan.strategy === 'broadcasting') return null;

  if (isSelfAssigned(group)) {
    const holder = group.locks?.get(queueKey(topicId, queueId))?.holder;
    return holder === undefined || holder === member ? null : 'NOT_OWNER';
  }

  const queue = group.owned.get(queueKey(topicId, queueId));
  if (queue === undefined || queue.owner !== member) return 'NOT_OWNER';
  return queue.ownerEpoch === epoch ? null : 'FENCED';
}

/**
 * Removes the keys of a topic's queues. Walks the keys or the queues, whichever are fewer.
 * @returns how many it removed
 */
function dropQueues(keys: Map<number, number> | Set<number>, { id, queues }: TopicState): number {
  const before = keys.size;
  if (before > queues.length) {
    for (let queueId = 0; queueId < queues.length; queueId++) keys.delete(queueKey(id, queueId));
  } else if (before > 0) {
    for (const key of keys.keys()) {
      if (topicIdOf(key) === id) keys.delete(key);
    }
  }
  return before - keys.size;
}

function handOver(group: GroupState, queue: OwnedQueue, token: number): void {
  queue.owner = queue.target;
  queue.ownerEpoch = token;
  group.epoch = token;
}
