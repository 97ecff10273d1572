/**
 * A trim deletes whole segments, and a quiet log needs months to fill one. So the leader ends a segment by its age: the
 * next write group begins the next segment, and followers take it as it is. `state/periods.ts` has the times.
 */

import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { segmentMsOf } from './state/periods.ts';

/**
 * Ends the open segment if its first data is old enough. Retention calls it at its checks, so a refused attempt is
 * repeated at the next one.
 */
export function endOldSegment(context: BrokerContext, commands: PendingCommands): void {
  const { replica, state } = context;
  const { usedSinceMs } = state.segments.earlyEnds;
  const isOld = usedSinceMs !== null && replica.logTimeMs() >= usedSinceMs + segmentMsOf(state.setting('retentionMs'));
  if (!isOld || !replica.endSegment()) return;

  // The new segment begins only with an entry. A trim to the log's start serves: it changes nothing, and has no data of
  // users, which would make that segment end by age, too.
  const position = state.startPosition();
  const asOf = state.appliedIndex;
  commands.propose({ type: 'trim', position, expired: position, asOf, cause: 'age', isForced: false }, () => {});
}
