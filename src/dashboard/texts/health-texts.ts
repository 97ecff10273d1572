/** The health of a job queue or a stream in words, for the command line and the page. */
import type { Trouble } from '../../protocol/operations/job-health.ts';
import type { GroupPage } from '../api/groups.ts';
import type { QueueRow, QueueTrouble } from '../api/queues.ts';
import { LIMITS } from '../diagnosis/limits.ts';

interface Words {
  readonly title: string;
  readonly cause: string;
}

const SKIPS =
  'A schedule skips every occurrence, because its last job hangs or keeps failing. `ledgermq schedule list` names it.';

const FAILS_EVERY_JOB = 'fails every job, while others finish theirs. Restart it, or roll it back.';

const OF_JOBS: Readonly<Record<Trouble, Words>> = {
  noWorker: { title: 'No worker', cause: 'No worker is connected. Start one.' },
  failing: { title: 'Jobs fail', cause: 'Most jobs fail.' },
  stalled: {
    title: 'Stalled',
    cause:
      'Jobs could run, but no worker takes them. If the running jobs are long, let their handlers call setProgress().',
  },
  postponed: {
    title: 'All jobs postponed',
    cause: 'The workers postpone every job with giveBack() or backOff(), and finish none. Look at what they wait for.',
  },
  paused: { title: 'Paused for long', cause: 'Jobs have waited in a pause for over half an hour.' },
  expiring: {
    title: 'Jobs expire',
    cause: 'Most jobs expire before a worker starts them. Add workers, or give the jobs a longer ttlMs.',
  },
  skipping: {
    title: 'Schedule skips',
    cause: `${SKIPS} Mend or remove that job, or let it call setProgress() if it is only long.`,
  },
  unknownTag: {
    title: 'Unknown tag',
    cause:
      'No worker knows the tag of some jobs. They are postponed, and fail after an hour. Deploy a worker with a handler for it.',
  },
  failingWorker: {
    title: 'A worker fails',
    cause: `One worker ${FAILS_EVERY_JOB}`,
  },
  blocked: {
    title: 'Blocked key',
    cause: 'A job keeps failing, is slow or waits, and the later jobs of its ordering key cannot pass it.',
  },
  partlyFailing: {
    title: 'Retries pile up',
    cause: 'Some jobs keep failing while others are finished. Look for a tag or key that they share.',
  },
  behind: { title: 'Behind', cause: 'New jobs wait behind a backlog that will not be gone soon.' },
  sealed: {
    title: 'Waits for older messages',
    cause:
      'Keys have moved, and newer messages have waited for older ones for over half an hour. `ledgermq group explain` names one, and `ledgermq group end-wait` gives up their order.',
  },
  limited: {
    title: 'Over its limit',
    cause: 'For over half an hour, more jobs have arrived than a limit or back-off lets through.',
  },
};

const OF_STREAMS: Readonly<Record<Trouble, Words>> = {
  ...OF_JOBS,
  noWorker: { title: 'No consumer', cause: 'No consumer is connected. Start one.' },
  failing: {
    title: 'Messages fail',
    cause: 'Most messages fail. Their retries and dead letters are no part of the lag.',
  },
  stalled: { title: 'Stalled', cause: 'Messages wait, but no member commits any.' },
  skipping: { title: 'Schedule skips', cause: `${SKIPS} Mend or remove that job.` },
  paused: { title: 'Paused for long', cause: 'Messages have waited in a pause for over half an hour.' },
  expiring: {
    title: 'Messages expire',
    cause: 'Most messages expire before a handler starts them. Add members, or give the messages a longer ttlMs.',
  },
  partlyFailing: {
    title: 'Retries pile up',
    cause: 'Some messages keep failing while others are finished. Look for a tag or key that they share.',
  },
  behind: { title: 'Behind', cause: 'New messages wait behind a backlog.' },
};

const wordsOf = ({ kind, isStream }: QueueTrouble): Words => (isStream ? OF_STREAMS : OF_JOBS)[kind];

export const troubleTitle = (trouble: QueueTrouble): string => wordsOf(trouble).title;

export const troubleCause = (trouble: QueueTrouble): string =>
  trouble.kind === 'failingWorker' && trouble.worker !== undefined
    ? `The worker ${trouble.worker} ${FAILS_EVERY_JOB}`
    : wordsOf(trouble).cause;

/** The leaders report `keyLimit` also for a key that is paused or rests. */
const WAIT_REASONS = { pause: 'Paused', limit: 'At its limit', keyLimit: 'A key is held back' } as const;

/** A few words. @param isPartial a broker group did not answer */
export function healthText(queue: QueueRow, isPartial: boolean): string {
  const { trouble, isJudged, heldBy, dependent, hasNewDeadLetters, crashes } = queue;
  if (trouble !== null) return troubleTitle(trouble);
  if (isPartial || !isJudged) return 'Not known yet';
  if (crashes !== undefined && heldBy !== 'pause') return 'Workers die';
  if (hasNewDeadLetters && heldBy !== 'pause') return 'New dead letters';
  if (queue.isQuietAfterDeaths && heldBy !== 'pause') return 'Has dead letters';
  if (heldBy !== null) return WAIT_REASONS[heldBy];
  return dependent > 0 ? 'Waits for other jobs' : 'Healthy';
}

/** For `group explain`, which finds a blocked queue sooner than the leaders report a trouble. */
export function explainedHealth(
  health: QueueRow,
  { blockedAt, isPartial }: Pick<GroupPage, 'blockedAt' | 'isPartial'>,
): string {
  if (blockedAt === null || health.trouble !== null) return healthText(health, isPartial === true);
  return `A queue is blocked. That counts as a trouble at the latest when its message has waited ${LIMITS.oldestMs / 60_000} min`;
}

/** For the command line, which has no buttons. */
export function causeWithCommand({
  group,
  cause,
  remedy,
}: Pick<GroupPage, 'group' | 'cause' | 'remedy'>): string | null {
  if (cause === null || remedy === undefined) return cause;
  const place = `${group} --topic ${remedy.topic}`;
  const commands = {
    resume: `\`ledgermq group resume ${group}\` ends the pause`,
    limit: `\`ledgermq group limit ${place}\` changes the limit`,
    fair: `\`ledgermq group fair ${place}\` makes it fair`,
    retry: `\`ledgermq group jobs ${place} --state retrying\` lists their errors, and \`ledgermq group retry ${place}\` runs them now`,
  };
  return `${cause} ${commands[remedy.act]}.`;
}
