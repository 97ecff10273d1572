import { isDlqTopic } from '../../../../protocol/names.ts';
import type { OldBacklog } from '../../../../protocol/operations/backlogs.ts';
import type { BrokerContext } from '../../../context.ts';

/**
 * Adds to a backlog that `watch.ts` has found what it causes at this moment, for `ledgermq cluster check` and the error
 * `DISK_FULL`: whether full disks stop its workers, and whether retention waits for a backlog. While retention frees
 * space in steps, workers are stopped only for a moment, so that is not reported.
 */
export function reported({ observations, state }: BrokerContext, backlog: OldBacklog): OldBacklog {
  const isStuck = backlog.pinsDisk && observations.disksStopWorkers && !observations.isStepping;
  const hasWorkers = state.pop.queuesOf(backlog.group) !== undefined;
  const stopsWorkers = isStuck && hasWorkers && !isDlqTopic(backlog.topic);
  const pinsLog = observations.retentionWait?.reason === 'backlog';
  return { ...backlog, ...(stopsWorkers && { stopsWorkers }), ...(pinsLog && { pinsLog }) };
}
