/** What `standby status` makes of the echo; see `../echo.ts`. */
import { sleep } from '../../io/waits.ts';
import { hasOtherSite } from '../addresses.ts';
import { doubtOf, type GroupSurvey, obstacleOf, type Site, surveySite } from './survey.ts';

/** The leader looks for a first call every 5 s, and a standby replica reads the status every 10 s. */
const FIRST_ECHO_MS = 20_000;
const POLL_MS = 1_000;
const SAME_BUCKET =
  'Both sites need the same bucket, not a copy of it, with the same keys and the right to read and write';

function isUnheard({ isOwn, reports }: GroupSurvey): boolean {
  const answers = reports.flatMap(({ copy }) => copy?.isHeard ?? []);
  return !isOwn && answers.length > 0 && !answers.includes(true);
}

/** Like surveySite(), but waits if only an echo is missing: a standby that has just loaded must not fail for that. */
export async function surveyWithEcho(site: Site, onWait?: (text: string) => void): Promise<GroupSurvey[]> {
  const { clock, standbyOf } = site;
  const isSound = (group: GroupSurvey): boolean => group.isOwn || (obstacleOf(group) ?? doubtOf(site, group)) === null;
  for (const deadlineMs = clock.monotonicMs() + FIRST_ECHO_MS; ; await sleep(clock, POLL_MS)) {
    const groups = await surveySite(site);
    if (!groups.some(isUnheard) || !groups.every(isSound) || clock.monotonicMs() >= deadlineMs) return groups;
    onWait?.(`waiting for site ${standbyOf} to confirm that it reads what this site writes`);
  }
}

/**
 * A warning for the site that serves. It cannot tell a standby that has yet to start from one with a copied bucket; the
 * standby can. Rejects with a StoreError.
 */
export async function unseenStandbyOf(site: Site, groups: readonly GroupSurvey[]): Promise<string | null> {
  const { store, standbyOf } = site;
  const wasNeverReplaced = groups.every(({ isOwn, record }) => isOwn && record === undefined);
  if (!wasNeverReplaced || (await hasOtherSite(store, site))) return null;
  return `no replica of site ${standbyOf} has written to ${store.url}. If that site runs already, this one would not notice its promotion. ${SAME_BUCKET}`;
}

/** Why the site that serves would not learn of this one's promotion. */
export function deafnessOf({ standbyOf }: Site, groups: readonly GroupSurvey[]): string[] {
  return groups.filter(isUnheard).map(({ brokerName, reports }) => {
    const cause =
      reports.find(({ copy }) => copy?.callError)?.copy?.callError ??
      `${SAME_BUCKET}. Their clocks must agree within an hour`;
    return `broker group ${brokerName} of site ${standbyOf} has not confirmed that it reads what this site writes, so it may not stop for a promotion. ${cause}`;
  });
}
