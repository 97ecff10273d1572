import { randomUUID } from 'node:crypto';
import { deafnessOf, surveyWithEcho, unseenStandbyOf } from '../../standby/operating/deafness.ts';
import { promote } from '../../standby/operating/promotion.ts';
import { rejoin } from '../../standby/operating/rejoin.ts';
import {
  doubtOf,
  type GroupSurvey,
  obstacleOf,
  problemsOf,
  Refusal,
  rivalOf,
  type Site,
} from '../../standby/operating/survey.ts';
import { IGNORES_CONDITION, probeStore, SEVERAL_WINNERS } from '../../standby/store-probe.ts';
import { CommandError, type Context, Exit, programName, usageError } from '../context.ts';
import { showTime } from '../input/times.ts';
import { noteFailure } from '../output/failure.ts';
import { formatTable, note, Progress, write, writeJson } from '../output/output.ts';
import { interruptible } from '../process/signals.ts';
import { lostTails, showLostTails } from './lost-tails.ts';
import { openSite, type SiteFlags } from './site.ts';

export interface PromoteFlags extends SiteFlags {
  readonly force?: boolean;
  readonly suspended?: boolean;
  readonly loseArchived?: boolean;
  readonly keepOffsets?: boolean;
}

export interface RejoinFlags extends SiteFlags {
  readonly force?: boolean;
  readonly timeout: number;
}

export async function showStatus(context: Context, flags: SiteFlags): Promise<void> {
  using site = await openSite(context, flags);
  const survey = await surveyWithEcho(site, waiting(context));
  const groups = survey.map((group) => describe(site, group));
  const rivals = await Promise.all(survey.map((group) => rivalOf(site, group)));
  const flaw = await probeStore(site.store, site, randomUUID());
  // Such a store refuses no promotion, which is safe while only one command runs.
  if (flaw === SEVERAL_WINNERS) note(context, `warning: ${flaw}`);
  const problems = [...rivals.flatMap((text) => text ?? []), ...(flaw === IGNORES_CONDITION ? [flaw] : [])];
  const pending = survey.filter(({ record }) => record !== undefined && record.rejoin < record.generation);
  const lost = await lostTails(context, site, pending);
  problems.push(...deafnessOf(site, survey));
  const unseen = await unseenStandbyOf(site, survey);
  if (unseen !== null) note(context, `warning: ${unseen}`);
  if (flags.json) writeJson(context, { clusterId: site.clusterId, standbyOf: site.standbyOf, groups, problems, lost });
  else {
    const rows = groups.map(({ brokerName, state, replicas, answering, lagMs }) => [
      brokerName,
      state,
      `${answering} of ${replicas}`,
      lagMs,
    ]);
    write(
      context,
      `site ${site.clusterId}, paired with ${site.standbyOf}\n${formatTable(['group', 'state', 'replicas', 'lag ms'], rows)}`,
    );
    showLostTails(context, lost);
  }
  for (const problem of [...groups.flatMap((group) => group.problems), ...problems]) noteFailure(context, problem);
  if (groups.some(({ answering, replicas }) => answering < replicas))
    for (const text of site.silences()) noteFailure(context, text);
}

export async function promoteSite(context: Context, given: PromoteFlags): Promise<void> {
  const { force = false, suspended = false, loseArchived = false, keepOffsets = false, ...flags } = given;
  if (loseArchived && !force) throw usageError('--lose-archived needs --force: a planned promotion loses nothing');
  using site = await openSite(context, flags);
  const { clusterId, standbyOf } = site;
  const options = { isForced: force, isSuspended: suspended, losesArchived: loseArchived, keepsOffsets: keepOffsets };
  const promoting = interruptible(Exit.failed, (signal) =>
    promote(site, { ...options, signal, onWait: waiting(context) }),
  );
  const { groups, skipped, givenUp } = await promoting.catch(asCommandError);

  const shown = groups.map(({ brokerName, takeover, isServing }) => ({
    brokerName,
    promoted: takeover !== null,
    lastMomentMs: takeover?.point.logTimeMs ?? null,
    isComplete: takeover?.isComplete ?? null,
    isServing,
  }));
  if (flags.json) writeJson(context, { clusterId, groups: shown, skipped, givenUp });
  for (const { brokerName, lastMomentMs, isComplete } of flags.json ? [] : shown) {
    const loss = isComplete ? 'nothing is lost' : `what site ${standbyOf} has stored later is lost`;
    write(
      context,
      `group ${brokerName} ${lastMomentMs === null ? `belongs to site ${clusterId} already` : `continues from ${showTime(lastMomentMs)}; ${loss}`}\n`,
    );
  }
  for (const text of givenUp) note(context, `given up: ${text}`);
  for (const reason of skipped) noteFailure(context, `not promoted: ${reason}`);
  for (const { brokerName } of groups.filter(({ isServing }) => !isServing)) {
    note(
      context,
      `group ${brokerName} has no leader yet; \`${programName(context)} standby status\` shows its replicas`,
    );
    context.exit = Exit.timedOut;
  }
  if (!shown.some(({ promoted }) => promoted)) return;
  if (suspended)
    note(context, `clients are kept out until \`${programName(context)} cluster resume\` at site ${clusterId}`);
  note(context, `to make site ${standbyOf} the standby, run \`${programName(context)} standby rejoin\` there`);
}

export async function rejoinSite(context: Context, { force = false, timeout, ...flags }: RejoinFlags): Promise<void> {
  using site = await openSite(context, flags);
  const { groups, late, missing } = await rejoin(site, {
    isForced: force,
    timeoutMs: 1_000 * timeout,
    onWait: waiting(context),
  }).catch(asCommandError);
  const lost = await lostTails(context, site, groups);
  if (flags.json)
    writeJson(context, {
      clusterId: site.clusterId,
      groups: groups.map(({ brokerName }) => brokerName),
      late,
      missing,
      lost,
    });
  else {
    for (const { brokerName } of groups) write(context, `group ${brokerName} follows site ${site.standbyOf}\n`);
    showLostTails(context, lost);
  }
  for (const name of missing)
    noteFailure(context, `no replica of broker group ${name} answers here; start it, and repeat this command`);
  if (late.length === 0) return;
  note(context, `replica ${late.join(', ')} has not read the order yet; it obeys when it reaches the archive`);
  context.exit = Exit.timedOut;
}

interface GroupRow {
  readonly brokerName: string;
  readonly state: string;
  readonly replicas: number;
  readonly answering: number;
  /** Of the standby replica that is furthest behind. */
  readonly lagMs: number | null;
  readonly problems: readonly string[];
}

function describe(site: Site, group: GroupSurvey): GroupRow {
  const { brokerName, reports, replicas, isOwn } = group;
  const lags = reports.flatMap(({ copy }) => copy?.lagMs ?? []);
  const state = stateOf(group);
  const ofGroup = isOwn
    ? state === 'no leader' && `broker group ${brokerName} has no leader`
    : (obstacleOf(group) ?? doubtOf(site, group));
  const problems = [...(ofGroup ? [ofGroup] : []), ...problemsOf(reports)];
  return {
    brokerName,
    state,
    replicas,
    answering: reports.length,
    lagMs: lags.length === 0 ? null : Math.max(...lags),
    problems,
  };
}

function stateOf({ reports, isOwn, record }: GroupSurvey): string {
  const members = reports.flatMap(({ member }) => member ?? []);
  if (reports.length === 0) return 'missing';
  if (record?.stop) return 'handing over';
  const leader = members.find(({ role }) => role !== 'other');
  if (isOwn) {
    if (leader === undefined) return 'no leader';
    if (leader.isSuperseded) return 'superseded';
    return leader.isSuspended ? 'suspended' : 'serving';
  }
  if (members.length > 0) return 'superseded';
  return (
    ['waiting', 'loading'].find((state) => reports.some(({ copy }) => (copy?.state ?? 'waiting') === state)) ??
    'following'
  );
}

export function waiting(context: Context): (text: string) => void {
  const progress = new Progress(context, 3_000);
  return (text) => progress.tick(() => text);
}

export function asCommandError(error: unknown): never {
  throw error instanceof Refusal
    ? new CommandError(error.isTimeout ? Exit.timedOut : Exit.failed, error.message)
    : error;
}
