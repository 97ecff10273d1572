import { ADMIN_TIMEOUT_MS, type GroupOutcome } from '../../client/admin/every-group.ts';
import { type QueueNames, registerWorkers } from '../../client/jobs/register-workers.ts';
import type { Place } from '../../protocol/operations/routes.ts';
import type { AdminSession } from './admin-session.ts';

/** Registers a group of workers in every broker group of its topic. @throws LedgerError SECOND_GROUP */
export function registerQueue(session: AdminSession, names: QueueNames, placement: readonly Place[]): Promise<GroupOutcome> {
  return registerWorkers(
    session.groups(),
    placement.map(({ brokerName }) => brokerName),
    names,
    ADMIN_TIMEOUT_MS,
  );
}
