import type { Budget, Task } from '../../../../base/task.ts';
import { dlqTopicOf, retryTopicOf } from '../../../../protocol/names.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { queueIdOf, queueKey, type TopicState, type Topics, topicIdOf } from '../../../admin/topics/state/topics.ts';
import type { GroupControls } from '../../../jobs/controls/state/group-controls.ts';
import type { NoteTable } from '../../../jobs/notes/state/notes.ts';
import type { KeptOrders } from '../../../jobs/pop/state/kept-orders.ts';
import type { PopTable } from '../../../jobs/pop/state/pop-table.ts';
import type { GroupBeginnings } from '../../../jobs/state/beginnings.ts';
import type { WorkerGroups } from '../../../jobs/state/worker-groups.ts';
import { StateLimits } from '../../../limits.ts';
import type { Timers } from '../../../sending/delay/state/timers.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf, PlainCommand } from '../../../state/commands.ts';
import type { StateContext } from '../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, resultOf } from '../../../state/state-table.ts';
import { type Backlogs, BROADCAST_PREFIX } from '../../../storage/retention/backlog/state/backlogs.ts';
import type { Drops } from '../../../storage/retention/backlog/state/drops.ts';
import { isSendBack, type Retries } from '../../retries/state/retries.ts';
import type { GROUP_COMMANDS } from './commands.ts';
import type { GroupState, Groups } from './groups.ts';
import type { QueueLocks } from './queue-locks.ts';

/** The parts of the broker state that the commands use. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly locks: QueueLocks;
  readonly pop: PopTable;
  readonly workerGroups: WorkerGroups;
  readonly beginnings: GroupBeginnings;
  readonly keptOrders: KeptOrders;
  readonly notes: NoteTable;
  readonly controls: GroupControls;
  readonly retries: Retries;
  readonly timers: Timers;
  readonly backlogs: Backlogs;
  readonly drops: Drops;
  dropTopic(topic: TopicState): void;
}

/**
 * Below `LevelOf.lastingIdleGroups`, the table counts as crowded above this share of its limit of groups or offsets. An
 * idle group without a backlog then expires even if its topic would keep new messages for it.
 */
const CROWDED_SHARE = 0.9;

/**
 * The offsets of each member of a broadcasting group are stored as a group of their own: this prefix and the member's
 * name.
 */
export const broadcastPrefixOf = (group: string): string => `${BROADCAST_PREFIX}${group}%`;

/** Applies the commands that change, delete or expire consumer groups. */
export class GroupCommands implements CommandHandler<typeof GROUP_COMMANDS> {
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  handle(command: CommandsIn<typeof GROUP_COMMANDS>, { index, logTimeMs }: AppliedEntry): CommandResult {
    const { beginnings, featureLevel, groups, pop, listener } = this.#tables;
    const changed = (group: string, isChanged: boolean): CommandResult => {
      if (isChanged) this.#membersChanged(group);
      return resultOf(null);
    };
    switch (command.type) {
      case 'groupJoin':
      case 'groupJoinClient':
      case 'groupJoinBy': {
        const error = this.#isForPops(command.group) ? 'GROUP_MODE_CONFLICT' : groups.join(command, index);
        if (error === null) this.#membersChanged(command.group);
        if (error === null && command.type === 'groupJoinClient' && command.retries)
          this.#tables.topics.internal(retryTopicOf(command.group), 1);
        return resultOf(error);
      }
      case 'groupLeave':
        return changed(command.group, groups.leave(command.group, command.member, index));
      case 'groupExpire': {
        const { group, member, joinIndex } = command;
        const isCounted = featureLevel >= LevelOf.deathCounts;
        return changed(
          group,
          isCounted
            ? groups.expire(group, member, joinIndex, index, false)
            : groups.remove(group, member, joinIndex, index),
        );
      }
      case 'groupIsolate':
      case 'groupIsolationEnd':
        return resultOf(groups.isolate(command));
      case 'groupSilence':
        return changed(command.group, groups.expire(command.group, command.member, command.joinIndex, index, true));
      case 'groupRevokeTimeout':
        return changed(
          command.group,
          groups.revokeTimedOut(command.group, command.topicId, command.queueId, command.epoch, index),
        );
      case 'groupResetOffset': {
        const { group, topicId, queueId, offset } = command;
        const previous = groups.named(group)?.offsets.get(queueKey(topicId, queueId)) ?? -1;
        const error = groups.resetOffset(group, topicId, queueId, offset, index);
        if (error === null) {
          pop.reset(group, topicId, queueId, offset, previous < 0 ? offset : previous);
          if (featureLevel >= LevelOf.groupBeginnings)
            beginnings.reset(group, [topicId, queueId, offset], previous < 0);
          listener?.onGroupChanged(group);
        }
        return resultOf(error, [previous]);
      }
      case 'groupDelete':
        return this.#delete(command, logTimeMs);
      case 'groupForget':
        return this.#forget(command, logTimeMs);
      case 'groupsExpire':
        return this.#expire(command, logTimeMs);
    }
  }

  prepare(command: CommandsIn<typeof GROUP_COMMANDS>, index: number, budget: Budget): Task | null {
    const { groups } = this.#tables;
    switch (command.type) {
      case 'groupJoin':
      case 'groupJoinClient':
      case 'groupJoinBy':
        return this.#isForPops(command.group) ? null : groups.prepareJoin(command, index, budget);
      case 'groupLeave':
        return groups.prepareWithout(command.group, command.member, index, budget);
      case 'groupExpire':
      case 'groupSilence': {
        const isCurrent = groups.named(command.group)?.members.get(command.member)?.joinIndex === command.joinIndex;
        return isCurrent ? groups.prepareWithout(command.group, command.member, index, budget) : null;
      }
      default:
        return null;
    }
  }

  /**
   * When members come or go, the cursors of the group's former workers are removed. Workers that come back are then new
   * to the group, and must wait until its retries are done (`../../retries/unfinished-retries.ts`).
   */
  #membersChanged(group: string): void {
    const { featureLevel, listener, pop } = this.#tables;
    if (featureLevel >= LevelOf.streamTakeover) pop.forgetCursors(group);
    listener?.onGroupChanged(group);
  }

  /** Whether the group refuses members. A limit applies only to pops, so members would bypass it. */
  #isForPops(group: string): boolean {
    return this.#tables.pop.isPopping(group) || this.#tables.controls.isLimited(group);
  }

  /** Called after every command: marks its groups as used. Below feature level 7, the state has no times of use. */
  used(command: PlainCommand, logTimeMs: number): void {
    const { groups, featureLevel } = this.#tables;
    if (featureLevel < LevelOf.groupRemoval) return;
    if (command.type === 'offsetCommit') for (const [group] of command.commits) groups.used(group, logTimeMs);
    else if (command.type === 'featureLevelRaise') for (const { name } of groups.all()) groups.used(name, logTimeMs);
    else if (isSendBack(command)) groups.used(command.group, logTimeMs + this.#longestDelayMs(command.messages));
    else if ('group' in command) groups.used(command.group, logTimeMs);
  }

  /** Longest delay until a message that was sent back is delivered again. Its group counts as used until then. */
  #longestDelayMs(messages: readonly (readonly [offset: number, delayLevel: number, delayMs: number])[]): number {
    const { delaysMs } = this.#tables.timers.levels;
    return messages.reduce((longest, [, level, delayMs]) => Math.max(longest, delayMs, delaysMs[level - 1] ?? 0), 0);
  }

  #delete({ group: name, deadLetters }: CommandOf<'groupDelete'>, logTimeMs: number): CommandResult {
    const { controls, groups, topics } = this.#tables;
    const group = groups.named(name);
    if ((group ?? topics.named(dlqTopicOf(name)) ?? controls.of(name)) === undefined)
      return resultOf('GROUP_NOT_FOUND');
    if (group !== undefined && this.#isHandling(group, logTimeMs)) return resultOf('GROUP_IN_USE');
    if (!deadLetters && this.#wouldLoseLetters(name)) return resultOf('TOO_MANY');
    controls.dropGroup(name);
    this.#tables.drops.dropGroup(name);
    const prefix = broadcastPrefixOf(name);
    for (const member of groups.withPrefix(prefix)) {
      // With a further %, the name may belong to another broadcasting group: such offsets are left to expire.
      if (!member.name.includes('%', prefix.length)) this.#end(member.name, true);
    }
    return resultOf(null, [this.#end(name, deadLetters)]);
  }

  #forget({ group: name, topicId }: CommandOf<'groupForget'>, logTimeMs: number): CommandResult {
    const { backlogs, groups, pop, topics } = this.#tables;
    const group = groups.named(name);
    const topic = topics.withId(topicId);
    if (group === undefined || topic === undefined) return resultOf(null, [0, 0]);
    // Broadcasting members do not use the group's offsets.
    const isSubscribed =
      group.plan.strategy !== 'broadcasting' &&
      [...group.members.values()].some((member) => member.topics.includes(topic.name));
    if (isSubscribed || pop.inProgress(name, topicId, logTimeMs).messages > 0) return resultOf('GROUP_IN_USE');
    const own = backlogs.of(group).filter(({ queue }) => queue.topic === topic);
    const messages = own.reduce((sum, backlog) => sum + backlogs.countBefore(backlog, backlog.queue.nextOffset), 0);
    pop.forgetTopic(name, topic);
    this.#tables.beginnings.dropGroup(name, topicId);
    this.#tables.keptOrders.dropGroup(name, topicId);
    this.#tables.notes.dropGroup(name, topicId);
    return resultOf(null, [groups.forgetTopic(group, topic), messages]);
  }

  #isHandling(group: GroupState, logTimeMs: number): boolean {
    return group.members.size > 0 || this.#tables.pop.hasInvisible(group.name, logTimeMs);
  }

  /** Checks each group again, because it may have been used since the leader proposed to expire it. */
  #expire({ groups }: CommandOf<'groupsExpire'>, logTimeMs: number): CommandResult {
    const results = groups.map((name) => {
      if (!this.hasExpired(name, logTimeMs)) return 0;
      this.#end(name, false);
      return 1;
    });
    return resultOf(null, results);
  }

  /**
   * Whether the group was idle for `groupIdleMs` and has no backlog: each of its offsets is at the end of its queue, or
   * before the first retained message. For a group that is already deleted: whether its queue of dead letters is empty.
   */
  hasExpired(name: string, logTimeMs: number): boolean {
    const { groups, pop, topics } = this.#tables;
    const group = groups.named(name);
    const dead = topics.named(dlqTopicOf(name))?.queues[0];
    if (group === undefined) return dead !== undefined && dead.minOffset >= dead.nextOffset;
    const idleMs = this.#tables.setting('groupIdleMs');
    if (idleMs === 0 || group.members.size > 0 || group.usedMs + idleMs > logTimeMs || pop.isPopping(name))
      return false;
    if (this.#tables.controls.isPaused(name) || this.#keepsItsPlace(group)) return false;
    if (this.#wouldLoseLetters(name)) return false;
    const retry = topics.named(retryTopicOf(name));
    const retried = retry?.queues[0];
    if (retry !== undefined && retried !== undefined) {
      const next = Math.max(retried.minOffset, group.offsets.get(queueKey(retry.id, 0)) ?? 0);
      if (next < retried.nextOffset) return false;
    }
    for (const [key, offset] of group.offsets) {
      const queue = topics.queue(topicIdOf(key), queueIdOf(key));
      if (queue !== undefined && offset < queue.nextOffset && offset >= queue.minOffset) return false;
    }
    return true;
  }

  /**
   * Whether an idle group must stay because retention keeps messages for it, or would keep those that are sent from now
   * on. If it expired, it would begin as a new group, and miss the messages that were sent while it was away. An
   * operator who has set the idle time accepts that for messages that are not sent yet.
   */
  #keepsItsPlace(group: GroupState): boolean {
    const { backlogs, featureLevel, groups } = this.#tables;
    const isCrowded =
      groups.size > CROWDED_SHARE * groups.maxGroups || groups.offsetCount > CROWDED_SHARE * StateLimits.maxOffsets;
    const givesWay = isCrowded && featureLevel < LevelOf.lastingIdleGroups;
    if (!givesWay && this.#tables.setting('groupIdleIsSet') === 0 && backlogs.consumesKeptTopic(group)) return true;
    return backlogs.of(group).some(({ isKept }) => isKept);
  }

  /** Topics of dead letters outlive their groups, so the limit of groups does not bound their number. */
  get #hasRoomForLetters(): boolean {
    return this.#tables.topics.count < StateLimits.maxTopics + 3 * StateLimits.maxGroupsSinceV7;
  }

  /** Whether the group must stay for the sake of its dead letters. Below feature level 15, they went with it. */
  #wouldLoseLetters(name: string): boolean {
    const { featureLevel, retries } = this.#tables;
    return featureLevel >= LevelOf.lastingLetters && !this.#hasRoomForLetters && (retries.countDead(name) ?? 0) > 0;
  }

  /** Deletes the group. @returns number of dead letters that stay; below feature level 15, with the retried ones */
  #end(name: string, deadLetters: boolean): number {
    const { featureLevel, groups, listener, pop, retries, topics } = this.#tables;
    pop.dropGroup(name);
    this.#tables.workerGroups.dropGroup(name);
    this.#tables.beginnings.dropGroup(name);
    this.#tables.keptOrders.dropGroup(name);
    this.#tables.notes.dropGroup(name);
    this.#tables.locks.dropGroup(name);
    groups.delete(name);
    const retry = topics.named(retryTopicOf(name));
    if (retry !== undefined) this.#tables.dropTopic(retry);
    const dead = topics.named(dlqTopicOf(name));
    const kept = dead?.queues[0] === undefined ? 0 : dead.queues[0].nextOffset - dead.queues[0].minOffset;
    const stays = kept > 0 && !deadLetters && this.#hasRoomForLetters;
    if (dead !== undefined && !stays) this.#tables.dropTopic(dead);
    retries.dropGroup(name, !stays);
    // Restarts waiting pops of the group, so that they do not miss the next message.
    listener?.onGroupChanged(name);

    if (!stays) return 0;
    return featureLevel < LevelOf.lastingLetters ? kept : (retries.countDead(name) ?? 0);
  }
}
