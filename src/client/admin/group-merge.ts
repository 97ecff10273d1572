import type { GroupDescription } from '../../protocol/operations/groups.ts';
import {
  type BlockedKey,
  type BlockedKeys,
  type ListedPopConsumer,
  MAX_LISTED_BLOCKED_KEYS,
  MAX_LISTED_IN_PROGRESS,
  type MessageInProgress,
  type PopCounts,
} from '../../protocol/operations/pops.ts';
import type { ResponseBody } from '../../protocol/operations.ts';

export type GroupSummary = ResponseBody<'groupList'>['groups'][number];

/**
 * Merges the summaries of all broker groups into one for each consumer group. Lags are added. A member is registered at
 * every broker group that has queues for it, so the highest number of members is taken. Each broker group counts its
 * own epochs; the highest is taken.
 */
export function mergeGroups(lists: readonly (readonly GroupSummary[])[]): GroupSummary[] {
  const merged = new Map<string, GroupSummary>();
  for (const each of lists.flat()) {
    const known = merged.get(each.group);
    if (known === undefined) merged.set(each.group, each);
    else {
      const popConsumers = Math.max(known.popConsumers ?? 0, each.popConsumers ?? 0);
      const settledLetters = (known.settledLetters ?? 0) + (each.settledLetters ?? 0);
      merged.set(each.group, {
        group: each.group,
        epoch: Math.max(known.epoch, each.epoch),
        members: Math.max(known.members, each.members),
        lag: known.lag + each.lag,
        ...retryingOf([known, each]),
        ...(popConsumers > 0 && { popConsumers }),
        ...(settledLetters > 0 && { settledLetters }),
        ...((known.isBroadcasting || each.isBroadcasting) && { isBroadcasting: true }),
      });
    }
  }
  return [...merged.values()].sort((a, b) => (a.group < b.group ? -1 : 1));
}

/**
 * Adds up the waiting retries of a stream. The field is missing without any, and null while a broker group is counting
 * them.
 */
export function retryingOf(parts: readonly Pick<GroupSummary, 'retrying'>[]): { readonly retrying?: number | null } {
  if (parts.some(({ retrying }) => retrying === null)) return { retrying: null };
  const retrying = parts.reduce((sum, part) => sum + (part.retrying ?? 0), 0);
  return retrying === 0 ? {} : { retrying };
}

/** Members and pop consumers. A group has only one of these kinds. */
export const consumerCountOf = ({ members, popConsumers = 0 }: GroupSummary): number => members + popConsumers;

/** Expired messages that the consumers of a group have reported to the present leaders. */
export const expiredOf = (parts: readonly GroupDescription[]): number =>
  parts.reduce((sum, { expired = 0 }) => sum + expired, 0);
/** Messages that the filters of a group have skipped at the present leaders. */
export const filteredOf = (parts: readonly GroupDescription[]): number =>
  parts.reduce((sum, { filtered = 0 }) => sum + filtered, 0);

/** A group that pops, over all broker groups. */
export interface PopOverview extends PopCounts {
  readonly deadLetters: number;
  /** Sorted by id. */
  readonly consumers: readonly ListedPopConsumer[];
  /** The messages that have been in progress for longest, oldest first; at most 100. */
  readonly messages: readonly (MessageInProgress & { readonly brokerName: string })[];
  /**
   * With order by key: the keys whose messages wait behind one that has failed or takes long, at most 20 of them
   * listed; null: none.
   */
  readonly blocked:
    | (Omit<BlockedKeys, 'longest'> & { readonly longest: readonly (BlockedKey & { readonly brokerName: string })[] })
    | null;
}

/** @returns null if the group does not pop */
export function mergePops(parts: readonly (GroupDescription & { readonly brokerName: string })[]): PopOverview | null {
  const pops = parts.flatMap(({ brokerName, pop }) => (pop === undefined ? [] : [{ brokerName, ...pop }]));
  if (pops.length === 0) return null;
  const topics = pops.flatMap((pop) => pop.topics);
  // A client has a connection to each broker group, so only its id is the same at all of them.
  const byId = Map.groupBy(
    pops.flatMap((pop) => pop.consumers),
    ({ consumer }) => consumer,
  );
  const messages = pops.flatMap(({ brokerName, messages }) => messages.map((message) => ({ brokerName, ...message })));
  const postponed = topics.reduce((sum, { postponed = 0 }) => sum + postponed, 0);
  return {
    waiting: sumOf(topics, 'waiting'),
    inProgress: sumOf(topics, 'inProgress'),
    retrying: sumOf(topics, 'retrying'),
    ...(postponed > 0 && { postponed }),
    deadLetters: sumOf(pops, 'deadLetters'),
    consumers: [...byId.values()].map(mergeConsumer).sort((a, b) => (a.consumer < b.consumer ? -1 : 1)),
    messages: messages.sort((a, b) => (b.ageMs ?? 0) - (a.ageMs ?? 0)).slice(0, MAX_LISTED_IN_PROGRESS),
    blocked: mergeBlocked(
      pops.flatMap(({ brokerName, blocked }) => (blocked === undefined ? [] : [{ brokerName, ...blocked }])),
    ),
  };
}

function mergeBlocked(parts: readonly (BlockedKeys & { readonly brokerName: string })[]): PopOverview['blocked'] {
  if (parts.length === 0) return null;
  const longest = parts.flatMap(({ brokerName, longest }) => longest.map((key) => ({ brokerName, ...key })));
  return {
    keys: sumOf(parts, 'keys'),
    messages: sumOf(parts, 'messages'),
    fullQueues: sumOf(parts, 'fullQueues'),
    longest: longest.sort((a, b) => b.behind - a.behind).slice(0, MAX_LISTED_BLOCKED_KEYS),
  };
}

function mergeConsumer(seen: readonly ListedPopConsumer[]): ListedPopConsumer {
  return {
    ...seen.reduce((latest, each) => (each.idleMs < latest.idleMs ? each : latest)),
    topics: [...new Set(seen.flatMap(({ topics }) => topics))],
    inProgress: sumOf(seen, 'inProgress'),
    delivered: sumOf(seen, 'delivered'),
    acknowledged: sumOf(seen, 'acknowledged'),
    expired: sumOf(seen, 'expired'),
  };
}

const sumOf = <K extends string>(rows: readonly Readonly<Record<K, number>>[], key: K): number =>
  rows.reduce((sum, row) => sum + row[key], 0);
