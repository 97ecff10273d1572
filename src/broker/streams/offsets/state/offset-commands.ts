import type { CommandsIn } from '../../../state/command.ts';
import type { StateContext } from '../../../state/state-context.ts';
import type { CommandHandler } from '../../../state/state-table.ts';
import type { OFFSET_COMMANDS } from '../../groups/state/commands.ts';
import type { Groups } from '../../groups/state/groups.ts';

interface Tables extends StateContext {
  readonly groups: Groups;
}

/**
 * Applies the commands with which consumers commit offsets and release queues. The results are error numbers, one for
 * each queue.
 */
export function offsetCommands(tables: Tables): CommandHandler<typeof OFFSET_COMMANDS> {
  return {
    handle: (command: CommandsIn<typeof OFFSET_COMMANDS>, { index }) => {
      const { groups, listener } = tables;
      if (command.type === 'offsetCommit')
        return { error: 0, results: command.commits.flatMap((commit) => groups.commit(commit)) };
      if (command.type === 'offsetRewind')
        return { error: 0, results: groups.commit([command.group, command.member, command.offsets], true) };
      if (command.type === 'offsetStart') return { error: 0, results: groups.start(command.group, command.offsets) };
      const results = groups.release(command.group, command.member, command.queues, index);
      if (results.includes(0)) listener?.onGroupChanged(command.group);
      return { error: 0, results };
    },
  };
}
