import { isDlqTopic } from '../../../../../protocol/names.ts';
import type { AppliedEntry } from '../../../../../replica/types.ts';
import type { QueueState, Topics } from '../../../../admin/topics/state/topics.ts';
import type { GroupControls } from '../../../../jobs/controls/state/group-controls.ts';
import type { PopTable } from '../../../../jobs/pop/state/pop-table.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import type { StateContext } from '../../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, refused } from '../../../../state/state-table.ts';
import type { Groups } from '../../../../streams/groups/state/groups.ts';
import type { EXPIRY_COMMANDS } from '../../state/commands.ts';
import type { Backlog, Backlogs } from './backlogs.ts';

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly controls: GroupControls;
  readonly pop: PopTable;
  readonly backlogs: Backlogs;
}

/**
 * Finds the backlogs that no consumer works on, and applies `backlogExpire`, which moves their groups past expired
 * messages. Running consumers skip expired messages themselves; for these backlogs the leader does (`../expiry.ts`).
 * Nothing is stored here.
 */
export class StoppedBacklogs implements CommandHandler<typeof EXPIRY_COMMANDS> {
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /**
   * The backlogs of a queue whose group has no members or is paused, and has no popped message that is still invisible.
   * Dead letters are left out: they are kept for inspection, also if they have expired.
   */
  in(queue: QueueState, logTimeMs: number): Backlog[] {
    const { backlogs, controls, groups } = this.#tables;
    if (isDlqTopic(queue.topic.name)) return [];
    return backlogs
      .in(queue, { logTimeMs, upTo: 0 })
      .filter(
        ({ group, popped }) =>
          (groups.named(group)?.members.size === 0 || controls.isPaused(group)) && !popped?.hasInvisible(logTimeMs),
      );
  }

  handle(
    { group, topicId, queueId, from, to }: CommandsIn<typeof EXPIRY_COMMANDS>,
    { index, logTimeMs }: AppliedEntry,
  ): CommandResult {
    const { backlogs, groups, pop, topics, listener } = this.#tables;
    const queue = topics.queue(topicId, queueId);
    const backlog = queue && this.in(queue, logTimeMs).find((each) => each.group === group);
    // The reset ends all popped messages, so none may lie behind `to`.
    if (backlog === undefined || backlog.from < from || backlog.from >= to || (backlog.popped?.cursor ?? 0) > to)
      return refused('FENCED');
    const messages = backlogs.countBefore(backlog, to);
    const error = groups.resetOffset(group, topicId, queueId, to, index);
    if (error !== null) return refused(error);
    pop.reset(group, topicId, queueId, to, backlog.from);
    listener?.onGroupChanged(group);
    return { error: 0, results: [messages] };
  }
}
