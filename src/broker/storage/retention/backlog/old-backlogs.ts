import { isDlqTopic } from '../../../../protocol/names.ts';
import type { OldBacklog } from '../../../../protocol/operations/backlogs.ts';
import type { BrokerContext } from '../../../context.ts';

/**
 * A backlog that `watch.ts` has found, as errors and findings report it now. While retention frees space in steps,
 * workers are stopped only for a moment, so that is not reported.
 */
export function reported({ observations, state }: BrokerContext, backlog: OldBacklog): OldBacklog {
  const isStuck = backlog.pinsDisk && observations.disksStopWorkers && !observations.isStepping;
  const hasWorkers = state.pop.queuesOf(backlog.group) !== undefined;
  const stopsWorkers = isStuck && hasWorkers && !isDlqTopic(backlog.topic);
  const pinsLog = observations.retentionWait?.reason === 'backlog';
  return { ...backlog, ...(stopsWorkers && { stopsWorkers }), ...(pinsLog && { pinsLog }) };
}
