/**
 * The times that bound how long a finished message stays on the disks. The *period* is `retentionHours`, with a lower
 * bound. An *overdue* segment is trimmed even if its copies do not pay (`../plan.ts`).
 *
 * With a period of 72 hours, a message's segment ends after 9 hours, and is overdue 144 hours later. If the message was
 * delivered late, it may be copied after 81 hours, and the copy is overdue after another 81. Both sums are below the 7
 * days that the manual promises.
 */

/** A shorter period would copy all that waits several times a day. */
const MIN_PERIOD_MS = 12 * 3_600_000;
const SEGMENTS_PER_PERIOD = 8;

/** Infinity if age deletes nothing. */
export const periodOf = (retentionMs: number): number =>
  retentionMs === 0 ? Number.POSITIVE_INFINITY : Math.max(retentionMs, MIN_PERIOD_MS);

/** The time after which the leader ends a segment. */
export const segmentMsOf = (retentionMs: number): number => periodOf(retentionMs) / SEGMENTS_PER_PERIOD;
