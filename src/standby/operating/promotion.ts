/** `standby promote`: steps 1 and 4 of a handover; see `../handover.ts`. */
import { History } from '../../archive/history.ts';
import { sleep } from '../../io/waits.ts';
import {
  ABANDONED_MS,
  type Handovers,
  PROMOTION_TERMS,
  recordOf,
  type Takeover,
  withoutStop,
  withStop,
  withTakeovers,
} from '../handover.ts';
import type { ReplicaReport } from '../report.ts';
import { IGNORES_CONDITION, ignoresCondition } from '../store-probe.ts';
import { PATIENCE_MS, Patience } from './patience.ts';
import {
  doubtOf,
  type GroupSurvey,
  isFollowing,
  majorityOf,
  obstacleOf,
  problemsOf,
  Refusal,
  replicasOf,
  type Site,
  type StandbyReport,
  surveySite,
} from './survey.ts';
import { lastArchivedIndex, unreadBy } from './unread.ts';

const POLL_MS = 100;
/** A forced stop is written again at this age, so that the other site does not take it for abandoned. */
const RENEW_MS = ABANDONED_MS / 3;
/**
 * Once a majority of each group is final, the other standby replicas get this long, so that they vote from the start.
 */
const STRAGGLER_MS = 1_500;
const START_MS = 120_000;
const WOULD_LOSE_ARCHIVED =
  'nothing was promoted, because archived messages would be lost. Remove the cause and repeat the command, or add --lose-archived:';

export interface PromoteOptions {
  /** Does not wait for the other site, and leaves out the groups that cannot be promoted. */
  readonly isForced: boolean;
  readonly isSuspended: boolean;
  /** Goes on although this site cannot read all that the other one has archived. */
  readonly losesArchived?: boolean;
  readonly keepsOffsets?: boolean;
  /** Cancels the promotion, unless that is decided. */
  readonly signal?: AbortSignal;
  onWait?(text: string): void;
}

export interface Promoted {
  /** All groups that this site has now. `takeover` null: it had the group before. */
  readonly groups: readonly {
    readonly brokerName: string;
    readonly takeover: Takeover | null;
    readonly isServing: boolean;
  }[];
  /** Why other groups were left out. */
  readonly skipped: readonly string[];
  /** What the archive has, and the promoted groups lack. */
  readonly givenUp: readonly string[];
}

/** The terms and epochs that a broker group has used at either site. */
type Used = Pick<Takeover, 'term' | 'epoch'>;

/**
 * Safe to repeat, also at the same time. Rejects with a Refusal, or with a StoreError after which the outcome is
 * unknown.
 */
export async function promote(site: Site, options: PromoteOptions): Promise<Promoted> {
  const survey = await surveySite(site);
  const foreign = survey.filter(({ isOwn }) => !isOwn);
  const skipped = foreign.flatMap((group) => obstacleOf(group) ?? []);
  const ready = foreign.filter((group) => obstacleOf(group) === null);
  const problems = problemsOf(foreign.flatMap(({ reports }) => reports));
  if (skipped.length > 0 && (ready.length === 0 || !options.isForced))
    throw new Refusal('nothing was promoted:', [...skipped, ...problems]);
  if (ready.length > 0 && !options.isForced) {
    const doubts = [
      ...ready.flatMap((group) => doubtOf(site, group) ?? []),
      ...((await ignoresCondition(site.store, site)) ? [IGNORES_CONDITION] : []),
    ];
    if (doubts.length > 0)
      throw new Refusal(`nothing was promoted. If site ${site.standbyOf} is lost, add --force:`, [
        ...doubts,
        ...problems,
      ]);
  }

  const ends = (options.isForced ? ready : []).map(
    async (group) => [group.brokerName, await lastArchivedIndex(site, group)] as const,
  );
  const archived = new Map(await Promise.all(ends));
  const now = ready.length === 0 ? null : await handOver(site, ready, archived, options);

  const own = survey.filter((group) => group.isOwn || ready.includes(group));
  const serving = await untilServing(site, own, options);
  const groups = own.map(({ brokerName, isOwn }) => {
    const takeover = isOwn || now === null ? null : (recordOf(now, brokerName)?.takeover ?? null);
    return { brokerName, takeover, isServing: serving.has(brokerName) };
  });
  const givenUp = now === null ? [] : ready.flatMap((group) => givenUpIn(now, group, archived));
  return { groups, skipped, givenUp };
}

function givenUpIn(
  now: Handovers,
  { brokerName, history }: GroupSurvey,
  archived: ReadonlyMap<string, number>,
): string[] {
  const takeover = recordOf(now, brokerName)?.takeover;
  if (!takeover) return [];
  const hasSuccessor = history !== null && history.place.name > takeover.history;
  const successor = hasSuccessor ? `this site has not followed the later history ${history.url}` : null;
  return [unreadBy(takeover, brokerName, archived.get(brokerName)), successor].filter((text) => text !== null);
}

/**
 * @param archived the last archived entry of each group, for a forced promotion
 * @returns the register once it gives this site these groups
 */
async function handOver(
  site: Site,
  groups: readonly GroupSurvey[],
  archived: ReadonlyMap<string, number>,
  options: PromoteOptions,
): Promise<Handovers> {
  const { clusterId, standbyOf, clock, register } = site;
  const names = groups.map(({ brokerName }) => brokerName);
  const used = new Map(await Promise.all(names.map(async (name) => [name, await usedBy(site, name)] as const)));
  const generation = Math.max(...groups.flatMap(({ reports }) => reports.map(({ copy }) => copy?.generation ?? 0)));
  if (options.signal?.aborted) throw new Refusal('the command was interrupted, and nothing was changed', []);

  let now = await register.change((before) => withStop(before, standbyOf, names, generation, options.isForced));
  const patience = new Patience(clock, options.isForced);
  let decideAtMs = Number.POSITIVE_INFINITY;
  let refusal: Refusal | null = null;
  for (; names.some((name) => recordOf(now, name)?.site !== clusterId); now = await patience.timing(register.read())) {
    // Another command may have replaced the stop. Then both work for that one.
    const handover = recordOf(now, names[0] as string)?.stop?.handover;
    if (handover === undefined)
      throw (
        refusal ??
        new Refusal(`the promotion was cancelled by site ${standbyOf} or another command; repeat it`, [], true)
      );

    const reports = await unlessAborted(site.reports(), options.signal);
    const byGroup = Map.groupBy(reports, ({ brokerName }) => brokerName);
    const finals = names.map((name) => finalOf(byGroup.get(name) ?? [], handover, options.isForced));
    const late = names.filter((_, at) => finals[at]?.length === 0);
    for (const report of reports)
      if (late.includes(report.brokerName)) patience.observe(report, archived.get(report.brokerName));
    if (late.length === 0) {
      const following = names.flatMap((name) => majorityOf(byGroup.get(name) ?? [], isFollowing));
      decideAtMs = Math.min(
        decideAtMs,
        clock.monotonicMs() + (finals.flat().length >= following.length ? 0 : STRAGGLER_MS),
      );
    }

    if (options.signal?.aborted)
      refusal = new Refusal(`the promotion was cancelled, and site ${standbyOf} keeps its broker groups`, []);
    else if (late.length > 0 && patience.isOver) refusal = tooLate(site, late, reports, options);
    else if (late.length > 0) options.onWait?.(`waiting for the last entries of broker group ${late.join(', ')}`);
    else if (clock.monotonicMs() >= decideAtMs) {
      const takeovers = new Map(
        names.map((name, at) => [
          name,
          takeoverOf(finals[at] ?? [], byGroup.get(name) ?? [], used.get(name) as Used, options),
        ]),
      );
      const unread = [...takeovers].flatMap(([name, takeover]) => unreadBy(takeover, name, archived.get(name)) ?? []);
      if (unread.length > 0 && !options.losesArchived)
        refusal = new Refusal(WOULD_LOSE_ARCHIVED, [...unread, ...problemsOf(reports)]);
      else
        await register.change((before) =>
          options.signal?.aborted ? null : withTakeovers(before, clusterId, handover, takeovers),
        );
    }

    if (refusal !== null) await register.change((before) => withoutStop(before, handover));
    else if (options.isForced) await register.renew(RENEW_MS);
    await sleep(clock, POLL_MS);
  }
  return now;
}

/** A replica that hangs must not delay a cancellation. */
function unlessAborted(
  asking: Promise<readonly ReplicaReport[]>,
  signal?: AbortSignal,
): Promise<readonly ReplicaReport[]> {
  return new Promise((resolve, reject) => {
    const abort = (): void => resolve([]);
    if (signal?.aborted) abort();
    signal?.addEventListener('abort', abort);
    asking.finally(() => signal?.removeEventListener('abort', abort)).then(resolve, reject);
  });
}

function finalOf(reports: readonly ReplicaReport[], handover: number, isForced: boolean): StandbyReport[] {
  return majorityOf(reports, ({ finalFor, isComplete }) => finalFor === handover && (isComplete || isForced));
}

/** The longest log counts. The other voters fetch their rest from the archive. */
function takeoverOf(
  voters: readonly StandbyReport[],
  all: readonly ReplicaReport[],
  used: Used,
  { isSuspended, keepsOffsets }: PromoteOptions,
): Takeover {
  const { copy } = voters.reduce((a, b) => (b.copy.point.lastIndex > a.copy.point.lastIndex ? b : a));
  const { history, point, isComplete, lastTerm } = copy;
  const members = replicasOf(all).map((one) => ({
    ...one,
    incarnation: voters.find(({ replicaId }) => replicaId === one.replicaId)?.copy.incarnation ?? '',
  }));
  return {
    history,
    point,
    isComplete,
    term: Math.max(used.term, lastTerm) + PROMOTION_TERMS,
    epoch: used.epoch + 1,
    isSuspended,
    members,
    ...(keepsOffsets && { keepsOffsets }),
  };
}

/** Clients may know the term of a history that the standby has not followed. */
async function usedBy({ store, clusterId, standbyOf }: Site, brokerName: string): Promise<Used> {
  const ignore = (): void => undefined;
  const histories = await Promise.all(
    [clusterId, standbyOf].map((each) => History.find(store, { clusterId: each, brokerName }, ignore)),
  );
  const infos = histories.flat().map(({ info }) => info);
  return {
    term: Math.max(0, ...infos.map(({ term }) => term)),
    epoch: Math.max(0, ...infos.map(({ epoch }) => epoch)),
  };
}

function tooLate(
  { standbyOf }: Site,
  late: readonly string[],
  reports: readonly ReplicaReport[],
  { isForced }: PromoteOptions,
): Refusal {
  const how = isForced ? ', which made no progress for' : ' within';
  const reasons = late.map(
    (name) =>
      `the last entries of broker group ${name} did not reach a majority of this site${how} ${PATIENCE_MS / 1_000} s`,
  );
  const outcome = isForced ? ':' : `, and site ${standbyOf} serves again. If it is lost, add --force.`;
  return new Refusal(`the promotion was cancelled${outcome}`, [...reasons, ...problemsOf(reports)], true);
}

/** @returns the groups that have a ready leader */
async function untilServing(
  site: Site,
  groups: readonly GroupSurvey[],
  { onWait, signal }: PromoteOptions,
): Promise<ReadonlySet<string>> {
  const { clock } = site;
  for (const deadlineMs = clock.monotonicMs() + START_MS; ; await sleep(clock, POLL_MS)) {
    const serving = new Set(
      (await site.reports()).filter(({ member }) => member?.role === 'serving').map(({ brokerName }) => brokerName),
    );
    const missing = groups.map(({ brokerName }) => brokerName).filter((name) => !serving.has(name));
    if (missing.length === 0 || signal?.aborted || clock.monotonicMs() >= deadlineMs) return serving;
    onWait?.(`waiting for a leader of broker group ${missing.join(', ')}`);
  }
}
