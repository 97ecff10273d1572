import { StateLimits } from '../../limits.ts';
import type { Trim, Wait, WaitReason } from './plan.ts';

/** For each reason why retention waits: the cause, and what an operator can do about it. */
const CAUSES: { readonly [Reason in WaitReason]: (topic: string) => string } = {
  withinLimits: () => 'no message has reached a limit of the retention. Lower retentionHours or retentionBytes',
  freeing: () => 'the files of deleted messages are still being removed. Wait a moment',
  noSegment: () => 'the log has only the segment that is being written. Remove other files from the disks',
  unconsumed: () =>
    'the oldest messages are within retentionHours, and not consumed. Consume them, or lower retentionHours',
  archive: () => 'the archive does not have the oldest segments yet. `ledgermq cluster check` says why',
  results: () =>
    "the results of jobs in the oldest segments are being copied. If that fails, the leader's log has `results not packed`",
  backlog: () =>
    'the oldest segments hold a backlog that is too large to be copied. Consume or skip it; `ledgermq cluster check` names its group',
  delayedMessages: (topic) =>
    `the oldest segments hold too many delayed messages, retries or open transactions${topic && `, most of them for ${topic}`}. Wait until they are due, which \`ledgermq delay list\` shows, or delete their topic`,
  recentDeliveries: () =>
    'the oldest segments hold messages that were delivered late, and are retained from their delivery on. Consume them, or lower retentionHours',
  extendedRetention: () =>
    'the oldest segments hold too many messages with a longer retention, or of unread topics. `ledgermq retention list` shows the retentions: lower their sizes',
  relocationLimit: () =>
    `more than ${StateLimits.maxRelocatedBatches} batches would be read from copies. Let the waiting retries end`,
  missingSegments: () =>
    'the leader lacks the oldest segments and cannot serve their messages, but another replica may have them. Start all replicas, and then restart the leader, which fetches them',
  dueMessages: () => 'delayed messages in the oldest segments are about to be delivered. Wait a moment',
  outdated: () => 'groups or settings changed while a trim was prepared. Wait for the next one',
  contended: () =>
    'new retries and deliveries keep referring to the oldest segments. Pause the groups that retry old messages',
  failed: () =>
    "messages that are still needed could not be copied. The leader's log has the error, as `log not carried on`",
};

/** Says why the log is not trimmed, and what ends that. Errors, the log and findings use the same words. */
export const waitText = ({ reason, topic = '' }: Pick<Wait, 'reason' | 'topic'>): string => CAUSES[reason](topic);

const TRIM_CAUSES = {
  age: 'the oldest segments are older than retentionHours',
  overdue: 'the oldest segments are far older than retentionHours, so all that is still needed of them is copied',
  size: 'the log is larger than retentionBytes',
  consumed: 'a disk is crowded, and every consumer group has consumed the oldest segments',
  disk: 'the disks are nearly full, so messages that are no kept backlog are deleted early',
  diskLimit: 'the disks are fuller than retentionDiskPercent',
} as const;

function trimCauseOf({ cause, isForced, isOfConsumed, isOverdue }: Trim): keyof typeof TRIM_CAUSES {
  if (isOverdue) return 'overdue';
  if (isOfConsumed) return 'consumed';
  return cause === 'disk' && isForced ? 'diskLimit' : cause;
}

/** Says why the log is trimmed, as the fields of an event. */
export function whyTrimmed(trim: Trim): {
  readonly reason: string;
  readonly cause: string;
} {
  const reason = trimCauseOf(trim);
  const aboutStep = trim.isStep ? '; this is one step, and later ones free the space' : '';
  return { reason, cause: `${TRIM_CAUSES[reason]}${aboutStep}` };
}
