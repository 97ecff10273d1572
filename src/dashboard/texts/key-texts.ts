/** The keys of a fair group in words, for the command line and the page. */
import type { BusyKey } from '../../client/admin/group-controls-types.ts';
import type { GroupPage } from '../api/groups.ts';

/** Ordering keys can have 32 KB. */
const MAX_KEY_CHARACTERS = 100;

/** With a smaller part of the lag, paused or resting keys hardly change when a backlog is gone. */
const NOTABLE_PART = 0.1;

export const jobsOf = (keys: readonly BusyKey[]): number => keys.reduce((sum, { unfinished }) => sum + unfinished, 0);

/** Whether a notable part of the lag belongs to keys that are paused or rest. No rate tells when those jobs run. */
export function hasStoppedKeys({ busiestKeys = [], lag }: Pick<GroupPage, 'busiestKeys' | 'lag'>): boolean {
  const all = busiestKeys.flatMap(({ keys }) => keys);
  const stopped = all.filter(({ heldBy }) => heldBy === 'pause' || heldBy === 'backOff');
  return stopped.length > 0 && jobsOf(stopped) >= NOTABLE_PART * lag;
}

/** What holds a key back: its name in a table, and a sentence about the key. */
interface WaitReason {
  readonly name: string;
  readonly cause: string;
}

export function waitReasonOf({ heldBy, arePostponed }: BusyKey): WaitReason | null {
  return heldBy === null ? null : WAIT_REASONS[arePostponed === true ? 'postponed' : heldBy];
}

const WAIT_REASONS: Readonly<Record<NonNullable<BusyKey['heldBy']> | 'postponed', WaitReason>> = {
  pause: { name: 'its pause', cause: 'It is paused; `ledgermq group resume` with `--ordering-key` ends that.' },
  concurrency: {
    name: 'concurrency',
    cause: 'It has reached the concurrency of a key; `ledgermq group fair` changes that.',
  },
  rate: { name: 'rate', cause: 'It has reached the rate of a key; `ledgermq group fair` changes that.' },
  backOff: {
    name: 'back-off',
    cause: 'It rests, because a handler has called backOff(); `ledgermq message run` with one of its jobs ends that.',
  },
  retries: {
    name: 'its retries',
    cause: 'So many of them wait for a retry that it starts no new ones: look at the errors of the workers.',
  },
  postponed: {
    name: 'postponed jobs',
    cause:
      'Its handlers have postponed so many with giveBack(ms) that it starts no new ones: add delayed jobs instead.',
  },
  order: { name: 'order', cause: 'They run in order, one at a time.' },
};

/** The key, shortened; or the queue, if there is no key to show. */
export function keyText({ key, isKeyless, brokerName, queueId }: BusyKey): string {
  if (key === null) return `(${isKeyless ? 'no key' : 'a key'} in queue ${brokerName}/${queueId})`;
  const characters = [...key];
  return characters.length > MAX_KEY_CHARACTERS ? `${characters.slice(0, MAX_KEY_CHARACTERS).join('')}…` : key;
}
