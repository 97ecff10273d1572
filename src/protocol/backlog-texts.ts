import { counted } from '../base/counted.ts';
import { DLQ_TOPIC_PREFIX, isDlqTopic, isRetryTopic, RESULTS_TOPIC } from './names.ts';
import {
  type DropCause,
  type DroppedMessages,
  EXTENDED_RETENTION,
  type OldBacklog,
  UNREAD,
} from './operations/backlogs.ts';
import type { LostResults } from './operations/retentions.ts';

/* Errors, warnings of clients and findings describe a backlog in the same words. */

/** Names a backlog, and the ways to end it. */
export function backlogText({ group, topic, messages, pinsDisk, oldJob, stopsWorkers }: OldBacklog, shift = 0): string {
  if (topic === DLQ_TOPIC_PREFIX + group)
    return `consumer group ${group} has ${counted(messages, 'dead letter')}. Retry them with \`ledgermq dlq retry ${group} --all\`, or delete them with \`ledgermq dlq purge ${group}\``;
  const skip = `skip them (\`ledgermq group skip ${group} --topic ${topic}\`)`;
  if (stopsWorkers === true)
    return `consumer group ${group} has not finished ${counted(messages, 'message')} of ${topic}, and its workers cannot go on: their results, progress and acknowledgements need space, and the reserve is used up. Enlarge the disks, or remove other files from them. If the jobs may be lost, ${skip}`;
  if (oldJob !== undefined) {
    const later = pinsDisk ? ', and all later ones are kept with it' : '';
    const job = `the message at offset ${oldJob.offset + shift} in queue ${oldJob.queueId} of ${topic}`;
    return `consumer group ${group} has not finished ${job}${later}. Let a consumer acknowledge it, make it a dead letter, or run \`ledgermq message remove MSGID --topic ${topic} --group ${group}\``;
  }
  const end =
    isRetryTopic(topic) || isDlqTopic(topic)
      ? `ledgermq group delete ${group}`
      : `ledgermq group forget ${group} --topic ${topic}`;
  return `consumer group ${group} has not finished ${counted(messages, 'message')} of ${topic}. Consume them, ${skip}, or run \`${end}\` if it no longer needs the topic`;
}

const CAUSES: Readonly<Record<DropCause, string>> = {
  age: 'they were older than retentionHours. `ledgermq retention backlog keep` prevents that',
  size: 'the log had reached retentionBytes. Raise that limit, or consume sooner',
  disk: 'the disks were nearly full. Add space; with the backlog policy keep and without retentionDiskPercent, sends are refused instead',
};

const LETTER_CAUSES: Readonly<Record<DropCause, string>> = {
  age: 'they were older than deadLetterHours, or than retentionHours with the backlog policy drop',
  size: 'the log had reached retentionBytes',
  disk: 'the disks were nearly full, and deadLetterHours, retentionDiskPercent or the backlog policy drop allowed it',
};

/** The ways to end the state of an unread topic; without a full stop. */
export const unreadRemedy = (topic: string): string =>
  `Start a consumer, or keep them all for workers with \`ledgermq topic create ${topic} --workers\`. If no group needs them, run \`ledgermq retention backlog drop --topic ${topic}\``;

export function dropText({ group, topic, messages, logTimeMs, cause }: DroppedMessages): string {
  const time = new Date(logTimeMs).toISOString();
  if (group === UNREAD)
    return `retention deleted ${counted(messages, 'message')} of ${topic}, which no consumer has read yet, last at ${time}: the quota of unread topics or the disks had no room for them. ${unreadRemedy(topic)}`;
  if (group === EXTENDED_RETENTION)
    return `retention deleted ${counted(messages, 'message')} of ${topic} before the end of their longer retention, last at ${time}: the disks had no room for them, or the broker group had reached its limit of kept runs. Add space or a broker group, or lower the sizes that \`ledgermq retention list\` shows`;
  if (topic === DLQ_TOPIC_PREFIX + group)
    return `retention deleted ${counted(messages, 'dead letter')} of consumer group ${group}, last at ${time}: ${LETTER_CAUSES[cause]}`;
  return `retention deleted ${counted(messages, 'message')} of ${topic} that consumer group ${group} had not finished, last at ${time}: ${CAUSES[cause]}`;
}

/** Why results were deleted early, and the remedy. It is short, because it becomes part of a dead letter's reason. */
export function lostResultsText({ cause, retentionMs, maxBytes }: LostResults): string {
  const quota = `their quota of ${counted(maxBytes, 'byte')}`;
  if (cause === 'unpacked')
    return `the log was trimmed before they were copied into ${quota} (${RESULTS_TOPIC}). Add disk space, or raise retentionBytes`;
  const command = `ledgermq retention set ${RESULTS_TOPIC} --hours ${Math.ceil(retentionMs / 3_600_000)} --max-bytes SIZE`;
  return `${quota} or the disks had no room. Raise the quota with \`${command}\`, or add disk space`;
}

export function skipText(group: string, topic: string, messages: number): string {
  return `consumer group ${group} is new in ${topic}, and begins after ${counted(messages, 'retained message')}. To get them, run \`ledgermq group reset-offset ${group} --topic ${topic} --to first\`; consumeFromWhere chooses where a new group begins`;
}

/** Why a consumer group cannot be deleted. */
export function groupUsersText(group: string, names: readonly string[], kind: 'members' | 'workers'): string {
  const shown = `${names.slice(0, 3).join(', ')}${names.length > 3 ? ', …' : ''}`;
  return `consumer group ${group} has ${names.length} ${kind} (${shown}): stop them first`;
}
