/**
 * What the archive shows about the two sites, where the register says nothing. All functions reject with a StoreError.
 */
import { History } from '../archive/history.ts';
import type { BrokerConfig } from '../config.ts';
import { type ObjectStore, unlessUnreadable } from '../io/object-store.ts';
import type { GroupRecord, Handovers } from './handover.ts';

type GroupIdentity = Pick<BrokerConfig, 'clusterId' | 'standbyOf' | 'brokerName'>;

/** @param term the history began in this term or a later one */
export async function newestHistory(
  store: ObjectStore,
  clusterId: string,
  brokerName: string,
  term = 0,
): Promise<History | null> {
  return (await History.find(store, { clusterId, brokerName })).findLast(({ info }) => info.term >= term) ?? null;
}

/**
 * The history of the other site that a standby follows. That site may still have one from an earlier generation, or
 * from a drill.
 * @returns null if there is none yet, or if this site has served more recently
 */
export async function historyToFollow(
  store: ObjectStore,
  place: GroupIdentity,
  record: GroupRecord | undefined,
): Promise<History | null> {
  const other = await newestHistory(store, place.standbyOf, place.brokerName, record?.takeover?.term);
  if (record !== undefined || other === null) return other;
  const own = await newestHistory(store, place.clusterId, place.brokerName);
  return own !== null && (await lastSeenMs(own)) > (await lastSeenMs(other)) ? null : other;
}

/**
 * Whether a broker group is being added to the site that serves all others. Only then may its empty replicas form it.
 */
export async function isAddedGroup(
  store: ObjectStore,
  { clusterId, standbyOf, brokerName }: GroupIdentity,
  now: Handovers,
): Promise<boolean> {
  const own = await store.list(clusterId);
  const other = await store.list(standbyOf);
  if ([...own, ...other, ...now.groups.map((record) => record.brokerName)].includes(brokerName)) return false;
  return now.groups.length > 0
    ? now.groups.every(({ site }) => site === clusterId)
    : own.length > 0 && other.length === 0;
}

/** An uploader that still runs renews this time before it has come. */
export async function lastSeenMs(history: History): Promise<number> {
  return (await history.status().catch(unlessUnreadable))?.freshUntilMs ?? 0;
}
