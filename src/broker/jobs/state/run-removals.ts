import { ERRORS } from '../../../protocol/errors.ts';
import type { CommandHandler } from '../../state/state-table.ts';
import type { PopTable } from '../pop/state/pop-table.ts';
import type { REMOVAL_COMMANDS } from './commands.ts';

const PASSED_OVER: ReadonlySet<number> = new Set([ERRORS.JOB_RUNNING.number, ERRORS.MESSAGE_NOT_FOUND.number]);

/**
 * Applies `popRemoveRuns`, the command of `removeAll()`, as one `popRemove` for each job, so that both commands decide
 * alike. The leader bounds the size of a command.
 */
export function runRemovals(pop: PopTable): CommandHandler<typeof REMOVAL_COMMANDS> {
  return {
    handle({ group, topicId, queueId, runs }, entry, placed) {
      let removed = 0;
      for (const [from, count] of runs) {
        for (let offset = from; offset < from + count; offset++) {
          const one = { type: 'popRemove', group, topicId, queueId, offset } as const;
          if (pop.removed.of(one)?.has(offset) === true) continue;
          const { error } = pop.handle(one, entry, placed);
          if (error === 0) removed++;
          else if (!PASSED_OVER.has(error)) return { error, results: [removed] };
        }
      }
      return { error: 0, results: [removed] };
    },
  };
}
