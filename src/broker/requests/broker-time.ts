import type { BrokerTime } from '../../protocol/operations/connection.ts';
import type { BrokerContext } from '../context.ts';

/**
 * The log time that a client gets with its `hello` and each ping. It is an estimate in two cases. A follower's own log
 * time is that of its last entry, which is old in an idle group. And a leader's is behind when it is about to jump
 * forwards, as after the machines have slept: a `ttlMs` that counted from it would be over at once.
 */
export function brokerTime({ leadership, replica }: BrokerContext): BrokerTime {
  return leadership.leader && !replica.clocks.isStepPending()
    ? { logTimeMs: replica.logTimeMs() }
    : { logTimeMs: replica.estimatedLogTimeMs(), isTimeEstimated: true };
}
