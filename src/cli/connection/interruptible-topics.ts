import type { GroupRequest } from '../../client/admin/group-port.ts';
import { TopicAdmin } from '../../client/admin/topics/topic-admin.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { note } from '../output/output.ts';
import { interruptible } from '../process/signals.ts';
import type { AdminSession } from './admin-session.ts';

const finishesParcel = ({ op, body }: GroupRequest): boolean =>
  op === Op.moveJobsIn || (op === Op.moveJobsOut && !('pack' in body));

/**
 * Runs a change that moves job queues or delayed messages. After Ctrl-C it only finishes the parcel in hand, whose jobs have no timers
 * (docs/internals/decisions/0045).
 */
export function changeInterruptibly<T>(
  context: Context,
  session: AdminSession,
  change: (topics: TopicAdmin) => Promise<T>,
): Promise<T> {
  return interruptible(Exit.failed, async (signal) => {
    signal.addEventListener('abort', () =>
      note(context, 'stopping when no delayed jobs are on their way; the command must be repeated'),
    );
    const port = session.port.through(async (request, send) => {
      if (signal.aborted && !finishesParcel(request)) throw new LedgerError('CLOSED');
      return await send(request);
    });

    try {
      const result = await change(new TopicAdmin(port));
      if (!signal.aborted) return result;
    } catch (error) {
      if (!(signal.aborted && error instanceof LedgerError && error.code === 'CLOSED')) throw error;
    }
    throw new CommandError(
      Exit.failed,
      'interrupted: repeat the command. Until then, schedules and delayed messages that have not moved may not run',
    );
  });
}
