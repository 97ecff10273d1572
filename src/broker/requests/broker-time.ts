import type { BrokerTime } from '../../protocol/operations/connection.ts';
import type { BrokerContext } from '../context.ts';

/**
 * The time for a client. A follower's own log time is that of its last entry, which is old in an idle group. The
 * leader's is old before a step, and a `ttlMs` that counted from it would be over at once.
 */
export function brokerTime({ leadership, replica }: BrokerContext): BrokerTime {
  return leadership.leader && !replica.clocks.isStepPending()
    ? { logTimeMs: replica.logTimeMs() }
    : { logTimeMs: replica.estimatedLogTimeMs(), isTimeEstimated: true };
}
