import type { BrokerTime } from '../protocol/operations/connection.ts';
import type { BrokerContext } from './context.ts';

/** The time for a client. A follower's own log time is that of its last entry, which is old in an idle group. */
export function brokerTime({ leadership, replica }: BrokerContext): BrokerTime {
  return leadership.leader
    ? { logTimeMs: replica.logTimeMs() }
    : { logTimeMs: replica.estimatedLogTimeMs(), isTimeEstimated: true };
}
