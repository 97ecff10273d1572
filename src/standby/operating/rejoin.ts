/** `standby rejoin`: makes a site follow the newest history of the one that serves. */
import { sleep } from '../../io/waits.ts';
import { withRejoin } from '../handover.ts';
import { type GroupSurvey, Refusal, type Site, surveySite } from './survey.ts';

const POLL_MS = 500;
/** Members read the register every five seconds. */
const OBEY_MS = 30_000;

export interface RejoinOptions {
  /** Gives up the log that this site has not archived. */
  readonly isForced: boolean;
  /** How long it waits for the uploads of both sites. */
  readonly timeoutMs: number;
  onWait?(text: string): void;
}

export interface Rejoined {
  /** As they were before. */
  readonly groups: readonly GroupSurvey[];
  /** Replicas that are still members, as GROUP-ID. They become standby replicas when they reach the store. */
  readonly late: readonly string[];
  /** Groups of the other site of which no replica answers here. */
  readonly missing: readonly string[];
}

/** Safe to repeat. Rejects with a Refusal or a StoreError. */
export async function rejoin(site: Site, options: RejoinOptions): Promise<Rejoined> {
  const { clock, register, standbyOf } = site;
  const foreign = await untilArchived(site, options);
  const groups = foreign.filter(({ reports }) => reports.length > 0);
  const missing = foreign.flatMap(({ brokerName, reports }) => (reports.length === 0 ? brokerName : []));
  const formations = new Map(
    groups.map(({ brokerName, reports }) => [brokerName, reports.flatMap(({ member }) => member?.formation ?? [])]),
  );
  let isWritten = false;
  await register.change((now) => {
    const next = withRejoin(now, standbyOf, formations);
    isWritten = next !== null;
    return next;
  });
  if (!isWritten) throw new Refusal('nothing was changed, because this site has just been promoted', []);
  for (const deadlineMs = clock.monotonicMs() + OBEY_MS; ; await sleep(clock, POLL_MS)) {
    const members = (await site.reports()).filter(
      ({ brokerName, member }) => member !== null && formations.has(brokerName),
    );
    const late = members.map(({ brokerName, replicaId }) => `${brokerName}-${replicaId}`);
    if (late.length === 0 || clock.monotonicMs() >= deadlineMs) return { groups, late, missing };
  }
}

/** @returns the groups that the other site serves */
async function untilArchived(site: Site, { isForced, timeoutMs, onWait }: RejoinOptions): Promise<GroupSurvey[]> {
  const { clock, clusterId, standbyOf } = site;
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; ; await sleep(clock, POLL_MS)) {
    const groups = (await surveySite(site)).filter(({ isOwn }) => !isOwn);
    if (groups.length === 0)
      throw new Refusal(`site ${clusterId} serves all its broker groups; run this command at site ${standbyOf}`, []);
    const waits = groups.flatMap((group) => waitOf(site, group, isForced) ?? []);
    if (waits.length === 0) return groups;
    if (clock.monotonicMs() >= deadlineMs) throw new Refusal('nothing was changed:', waits, true);
    onWait?.(waits.join('; '));
  }
}

function waitOf({ standbyOf }: Site, { brokerName, reports, status }: GroupSurvey, isForced: boolean): string | null {
  if (reports.length === 0) return null;
  if (reports.some(({ copy, member }) => copy === null && member === null))
    return `a replica of broker group ${brokerName} is starting; if it cannot, stop it`;
  // Until then, the members here have the only other copy of the log.
  if (status === null) return `site ${standbyOf} has not finished its first upload of broker group ${brokerName}`;
  const members = reports.flatMap(({ member }) => member ?? []);
  if (isForced || members.length === 0 || members.some(({ isSuperseded, isArchived }) => isSuperseded && isArchived))
    return null;
  const leader = reports.find(({ member }) => member !== null && member.role !== 'other');
  const why = leader === undefined ? 'it has no leader' : leader.problem || 'its leader is still uploading';
  return `broker group ${brokerName} may have messages here that the archive lacks, because ${why}; --force gives them up`;
}
