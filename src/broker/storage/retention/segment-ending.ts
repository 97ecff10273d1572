/**
 * A trim deletes whole segments, and a quiet log needs months to fill one. So the leader ends a segment by its age: the
 * next write group begins the next segment, and followers take it as it is. `state/periods.ts` has the times.
 */

import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { segmentMsOf } from './state/periods.ts';

/** Safe to repeat: the next check makes up for a refusal. */
export function endOldSegment(context: BrokerContext, commands: PendingCommands): void {
  const { replica, state } = context;
  const { usedSinceMs } = state.segments.earlyEnds;
  const isOld = usedSinceMs !== null && replica.logTimeMs() >= usedSinceMs + segmentMsOf(state.setting('retentionMs'));
  if (!isOld || !replica.endSegment()) return;

  // The new segment needs an entry. A trim to the log's start changes nothing, and holds no data that must go later.
  const position = state.startPosition();
  const asOf = state.appliedIndex;
  commands.propose({ type: 'trim', position, expired: position, asOf, cause: 'age', isForced: false }, () => {});
}
