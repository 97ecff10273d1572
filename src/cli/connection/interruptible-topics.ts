import type { GroupPort } from '../../client/admin/every-group.ts';
import { type TopicAdmin, topicsOf } from '../../client/admin/topics/topic-admin.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Op, type RequestOp } from '../../protocol/operations.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { note } from '../output/output.ts';
import { interruptible } from '../process/signals.ts';
import type { AdminSession } from './admin-session.ts';

const finishesParcel = (op: RequestOp, body: object): boolean =>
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
    const port = session.groups();
    const askLeader: GroupPort['askLeader'] = async (brokerName, op, body, ...rest) => {
      if (signal.aborted && !finishesParcel(op, body)) throw new LedgerError('CLOSED');
      return await port.askLeader(brokerName, op, body, ...rest);
    };

    try {
      const result = await change(topicsOf(session.core, { ...port, askLeader }));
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
