/** The health of a job queue in words, for the command line and the page. */
import type { Trouble } from '../../protocol/operations/job-health.ts';
import type { GroupPage } from '../api/groups.ts';
import type { QueueRow, QueueTrouble } from '../api/queues.ts';

export const TROUBLE_TEXTS: Readonly<Record<Trouble, { readonly title: string; readonly cause: string }>> = {
  noWorker: { title: 'No worker', cause: 'No worker is connected. Start one.' },
  failing: { title: 'Jobs fail', cause: 'Most jobs fail.' },
  stalled: { title: 'Stalled', cause: 'Jobs could run, but no worker takes them.' },
  postponed: {
    title: 'All jobs postponed',
    cause: 'The workers postpone every job with giveBack() or backOff(), and finish none. Look at what they wait for.',
  },
  paused: { title: 'Paused for long', cause: 'Jobs have waited in a pause for over half an hour.' },
  unknownTag: {
    title: 'Unknown tag',
    cause: 'No worker knows the tag of some jobs. They are postponed, and fail after an hour. Deploy a worker with a handler for it.',
  },
  failingWorker: { title: 'A worker fails', cause: 'One worker fails every job, while others finish theirs. Restart it, or roll it back.' },
  blocked: { title: 'Blocked key', cause: 'Jobs wait behind a failed or slow job of their ordering key.' },
  behind: { title: 'Behind', cause: 'New jobs wait behind a backlog that will not be gone soon.' },
  limited: { title: 'Over its limit', cause: 'For over half an hour, more jobs have arrived than a limit or back-off lets through.' },
};

export const troubleCause = ({ kind, worker }: QueueTrouble): string =>
  TROUBLE_TEXTS[kind].cause.replace(/^One worker/, (anyone) => (worker === undefined ? anyone : `The worker ${worker}`));

const HOLDS = { pause: 'Paused', limit: 'At its limit', keyLimit: 'A key is at its limit' } as const;

/** A few words. @param isPartial a broker group did not answer */
export function healthText({ trouble, isJudged, heldBy, dependent }: QueueRow, isPartial: boolean): string {
  if (trouble !== null) return TROUBLE_TEXTS[trouble.kind].title;
  if (isPartial || !isJudged) return 'Not known yet';
  return heldBy !== null ? HOLDS[heldBy] : dependent > 0 ? 'Waits for other jobs' : 'Healthy';
}

/** For the command line, which has no buttons. */
export function causeWithCommand({ group, cause, remedy }: Pick<GroupPage, 'group' | 'cause' | 'remedy'>): string | null {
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
