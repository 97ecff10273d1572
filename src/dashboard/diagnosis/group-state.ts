import type { Backlog, QueueLag } from '../../client/admin/backlog.ts';
import type { FailedGroup } from '../../client/admin/every-group.ts';
import { GroupControlAdmin } from '../../client/admin/group-controls.ts';
import type { GroupControls } from '../../client/admin/group-controls-types.ts';
import { expiredOf, filteredOf, mergePops, type PopOverview, retryingOf } from '../../client/admin/group-merge.ts';
import { type GroupDetails, inspectGroup } from '../../client/admin/partial-lists.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { retryTopicOf } from '../../protocol/names.ts';
import { strategyOf } from '../../protocol/operations/groups.ts';
import type { MessagePlace } from '../api/actions.ts';
import type { Plot, Trend } from '../api/common.ts';
import type { GroupBlockedKeys, GroupMember, GroupPace, GroupQueueRow, TopicKeys } from '../api/groups.ts';
import type { QueueRow } from '../api/queues.ts';
import { ANSWER_MS } from '../cluster.ts';
import { trendIn } from '../readings/history.ts';
import { readJobQueues } from '../readings/job-queues.ts';
import { SERIES } from '../readings/lists.ts';
import { askHistory, type Histories, plotOf } from '../readings/recent-plot.ts';
import type { Sources } from '../sources.ts';
import { controlsCause } from '../texts/control-texts.ts';
import { troubleCause } from '../texts/health-texts.ts';
import { blockedKeysCause, withKeys } from './blocked-keys.ts';
import { busyKeyCause, keysOfFairTopics } from './busiest-keys.ts';
import { blockingQueue, hotQueue, type KeyHold, known, likelyCause } from './cause.ts';
import { withCrashes } from './crash-cause.ts';
import type { Cause } from './findings.ts';
import { waitsAtSeal, withHandover } from './handover-cause.ts';
import { sampleKeys } from './hot-key.ts';
import { BLOCKED } from './limits.ts';
import { directionOf, paceOf, popRetriesOf } from './pace.ts';
import { deathsCause, heldCause, queueCause, streamCause } from './queue-cause.ts';
import { recentFailures } from './recent-failures.ts';
import { streamHealth } from './stream-health.ts';

/** A consumer group as it is now, and why it is behind. */
export interface GroupNow {
  readonly lag: number;
  readonly oldestMs: number | null;
  readonly trend: Trend | null;
  readonly deadLetters: number | null;
  /** Messages that failed and are due again. */
  readonly retries: number;
  readonly retrying?: number | null;
  readonly recentRetries: number;
  readonly expired?: number;
  readonly filtered?: number;
  readonly strategy: string | null;
  readonly cause: Cause | null;
  readonly queue?: QueueRow;
  readonly stream?: QueueRow;
  readonly isPartial?: true;
  readonly controls: GroupControls | null;
  readonly blockedAt: MessagePlace | null;
  readonly queues: readonly GroupQueueRow[];
  readonly members: readonly GroupMember[];
  /** null: the group does not read with pop. */
  readonly pop: PopOverview | null;
  readonly blockedKeys?: GroupBlockedKeys;
  readonly busiestKeys?: readonly TopicKeys[];
  /** Lag in the last hour. */
  readonly history: Plot | null;
  readonly pace: GroupPace | null;
  /** The answers from which `history` and `pace` were made. */
  readonly histories: Histories;
  readonly failed: readonly FailedGroup[];
}

const UNUSED = 'The group has controls, but no consumer has used it yet, or it has expired. If consumers are running, check its name.';

/** @throws LedgerError GROUP_NOT_FOUND */
export async function groupNow(sources: Sources, group: string): Promise<GroupNow> {
  const { cluster, lists, backlogs } = sources;
  const [{ details, backlog, controls }, groups, judged] = await Promise.all([
    readGroup(sources, group),
    lists.groups.get(),
    readJobQueues(cluster, { group, countsDelayed: false, withStreams: true }),
  ]);
  const [queue, failed] = [judged.queues.get(group), [...details.failed, ...backlog.failed]];
  const stream = streamHealth(judged.streams.get(group), backlog.ageMs);
  const state = groups.value.groups.get(group);
  const [histories, failures] = await Promise.all([askHistory(cluster, { group }), recentFailures(cluster, state ? [state] : [])]);
  const recentRetries = (failures.retries.get(group) ?? 0) + popRetriesOf(histories);
  const queues = queuesOf(details, backlog.queues);
  const members = membersOf(details, backlog.queues);
  const pop = mergePops(details.parts);
  const strategy = (details.parts[0] && strategyOf(details.parts[0])) ?? null;
  const expired = expiredOf(details.parts);
  const filtered = filteredOf(details.parts);
  const nowMs = cluster.clock.wallMs();
  const label = pop === null ? 'lag' : 'unfinished';
  const noted = plotOf(histories, label, backlog.lag, nowMs);
  const workload = { lag: backlog.lag, oldestMs: backlog.ageMs, pop };
  const pace = paceOf(histories, workload);
  const trend = trendWith(trendOf(sources, group, backlog.lag, backlog.failed.length === 0, nowMs), noted, pace, backlog.lag, nowMs);
  const retries = backlog.queues.filter(({ topic }) => topic === retryTopicOf(group)).reduce((sum, { lag }) => sum + lag, 0);
  const isBlocked = (queue: QueueLag): boolean =>
    queue.owner !== '' && (queue.ageMs ?? 0) >= BLOCKED.oldestMs && backlogs.unmovedMs(group, queue) >= BLOCKED.unmovedMs;
  const blocked = queuesOf(details, backlog.queues.filter(isBlocked)).filter((row) => !waitsAtSeal(row, details.parts));
  const lagOf = (topic: string): number => queues.reduce((sum, queue) => sum + (queue.topic === topic ? queue.lag : 0), 0);
  const blockedKeys = await withKeys(sources, pop?.blocked ?? null);
  const busiestKeys = await keysOfFairTopics(sources, controls, lagOf);
  const keyCause = blockedKeysCause(blockedKeys, backlog.lag) ?? busyKeyCause(busiestKeys, workload);
  const ofControls = controls && controlsCause(controls, lagOf, pop !== null);
  const heldBack: Cause | null = (ofControls && { ...ofControls, kind: 'known' }) ?? known(pop?.consumers.length ? keyCause : null);
  const ofQueue = queue === undefined || ofControls?.remedy.act === 'resume' ? null : await queueCause(sources, queue, controls);
  // That jobs wait for other jobs is no longer harmless when they block a key.
  const isFlowBlocking = ofQueue?.kind === 'unrelated' && heldBack !== null && blockedKeys?.longest[0]?.isDependent === true;
  const blocking = heldBack === null ? blockingQueue({ queues, blocked }) : null;
  // Keys may contain personal data.
  const hot = sources.viewer.isReadOnly || members.length === 0 || blocking !== null ? null : hotQueue(backlog.lag, queues);
  const keys = hot === null ? null : await sampleKeys(cluster, hot);
  const symptoms = { ...workload, group, queues, members, trend, pace, retries, recentRetries, strategy, ...retryingOf([backlog]) };
  const isUnused = controls !== null && details.parts.length + details.failed.length === 0;
  const held = { isStalled: queue?.trouble?.kind === 'stalled', keyHold: keyHoldOf(controls, pop, busiestKeys), blocked, keys };
  const cause =
    (isFlowBlocking ? null : ofQueue) ??
    streamCause(stream) ??
    (heldBack && heldCause(heldBack, queue)) ??
    known(isUnused ? UNUSED : unanswered(failed, symptoms)) ??
    deathsCause(queue ?? stream, backlog.ageMs) ??
    likelyCause({ ...symptoms, ...held, idleMs: backlogs.idleMs(group) }) ??
    known(queue?.trouble ? troubleCause(queue.trouble) : null);
  return {
    ...symptoms,
    deadLetters: state?.deadLetters ?? null,
    ...(expired > 0 && { expired }),
    ...(filtered > 0 && { filtered }),
    controls,
    cause: withHandover(await withCrashes(sources, queue, cause), details.parts),
    ...(queue !== undefined && { queue }),
    ...(stream !== undefined && { stream }),
    ...(failed.length > 0 && { isPartial: true }),
    blockedAt: blocking === null ? null : nextMessageOf(blocking),
    ...(blockedKeys !== null && { blockedKeys }),
    ...(busiestKeys.length > 0 && { busiestKeys }),
    history: noted ?? lists.history.plot(SERIES.lag + group, label),
    histories,
    failed,
  };
}

/** @param seen the trend in the dashboard's own readings @param noted the brokers' history of the lag */
function trendWith(seen: Trend | null, noted: Plot | null, pace: GroupPace | null, lag: number, nowMs: number): Trend | null {
  const [first] = noted?.series ?? [];
  const ofLag = seen ?? (noted === null || first === undefined ? null : trendIn(noted.timesMs, first.values, lag, nowMs));
  // A large backlog changes by a small part, which only the rates show.
  return ofLag === 'steady' && pace !== null && pace.backlog > 0 ? directionOf(pace) : ofLag;
}

/** The lag and the consumers may all be at a broker group that is silent. */
function unanswered([silent]: readonly FailedGroup[], { lag, members, pop }: Pick<GroupNow, 'lag' | 'members' | 'pop'>): string | null {
  if (silent === undefined || (lag > 0 && members.length + (pop?.consumers.length ?? 0) > 0)) return null;
  return `Not known: broker group ${silent.brokerName} did not answer in time.`;
}

function keyHoldOf(controls: GroupControls | null, pop: PopOverview | null, busiestKeys: readonly TopicKeys[]): KeyHold | null {
  const holds = new Set(busiestKeys.flatMap(({ keys }) => keys.map(({ heldBy }) => heldBy)));
  if (holds.has('rate') || holds.has('concurrency') || holds.has('backOff')) return 'limits';
  return controls?.settings.order !== undefined || pop?.consumers.some(({ isOrdered }) => isOrdered) === true ? 'order' : null;
}

/** Controls can be set before the first consumer starts, and that one may be refused. Such a group is shown as an empty one. */
async function readGroup(
  { cluster, backlogs, lists }: Sources,
  group: string,
): Promise<{ readonly details: GroupDetails; readonly backlog: Backlog; readonly controls: GroupControls | null }> {
  const [found, controlled] = await Promise.all([
    Promise.all([inspectGroup(cluster, group, ANSWER_MS), backlogs.fresh(group)]).catch((error: unknown) => {
      if (error instanceof LedgerError && error.code === 'GROUP_NOT_FOUND') return error;
      throw error;
    }),
    new GroupControlAdmin(cluster, ANSWER_MS).list(group),
  ]);
  const controls = controlled.groups[0] ?? null;
  if (!(found instanceof LedgerError)) return { details: found[0], backlog: found[1], controls };
  if (controls === null && !(await lists.diagnosis.get()).value.refusals.some((row) => row.group === group && row.isTraffic)) throw found;
  return { details: { parts: [], failed: [] }, backlog: { lag: 0, ageMs: 0, queues: [], failed: [] }, controls };
}

/** Without a broker group, its part of the lag is missing, and the history has all of it: that would look like progress. */
export function trendOf({ lists }: Sources, group: string, lag: number, isComplete: boolean, atMs: number): Trend | null {
  return isComplete ? lists.history.trend(SERIES.lag + group, lag, atMs) : null;
}

const nextMessageOf = ({ topic, brokerName, queueId, end, lag }: GroupQueueRow): MessagePlace => ({
  topic,
  brokerName,
  queueId,
  offset: end - lag,
});

function queuesOf({ parts }: GroupDetails, queues: readonly QueueLag[]): GroupQueueRow[] {
  const addresses = new Map(parts.flatMap(({ members }) => members.map(({ member, address }) => [member, address])));
  return queues.map(({ topic, brokerName, queueId, owner, committedOffset, maxOffset, lag, doneAhead, ageMs }) => ({
    topic,
    brokerName,
    queueId,
    owner: owner || null,
    address: addresses.get(owner) ?? null,
    committed: committedOffset,
    end: maxOffset,
    lag,
    ...(doneAhead !== undefined && { doneAhead }),
    oldestMs: ageMs,
  }));
}

/** A member is registered at each broker group that has queues for it. Largest lag first. */
function membersOf({ parts }: GroupDetails, queues: readonly QueueLag[]): GroupMember[] {
  const owned = Map.groupBy(queues, ({ owner }) => owner);
  const members = new Map(parts.flatMap((part) => part.members).map((member) => [member.member, member]));
  return [...members.values()]
    .map(({ member, address, topics }): GroupMember => {
      const own = owned.get(member) ?? [];
      return { member, address, topics, queues: own.length, lag: own.reduce((sum, { lag }) => sum + lag, 0) };
    })
    .sort((a, b) => b.lag - a.lag || (a.member < b.member ? -1 : 1));
}
