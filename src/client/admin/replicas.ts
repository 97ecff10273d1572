import type { LedgerError } from '../../protocol/errors.ts';
import type { RaftStatus } from '../../protocol/operations/replicas.ts';
import type { BrokerRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';

/** A replica and the status that it reports itself; `status` is null if it does not answer. */
export interface ReplicaView {
  readonly brokerName: string;
  readonly replicaId: number;
  /** Empty if the replica has left the routes, because it is down. */
  readonly endpoint: string;
  readonly status: RaftStatus | null;
  /** Why there is no status although the replica runs: its certificate is not accepted here, or it has none. */
  readonly unverified?: string;
}

type AskStatus = (core: ClientCore, endpoint: string) => Promise<RaftStatus>;

const raftStatusAt: AskStatus = async (core, endpoint) => (await core.askReplica(endpoint, Op.raftStatus, {})).body;

/** The same status for every user that is logged in. The answer also has all routes. */
export const clusterStatusAt: AskStatus = async (core, endpoint) =>
  (await core.askReplica(endpoint, Op.clusterStatus, {})).body.self;

/**
 * Asks every replica of these broker groups for its own status, so the answer does not depend on a leader. Dead
 * replicas are no longer in the routes, so they are added from the members that the others report.
 */
export async function replicasOf(
  core: ClientCore,
  brokers: readonly BrokerRoute[],
  statusAt = raftStatusAt,
): Promise<ReplicaView[]> {
  const views = await Promise.all(
    brokers.flatMap(({ brokerName, replicas }) =>
      replicas.map(async ({ replicaId, endpoint }): Promise<ReplicaView> => {
        const status = await statusAt(core, endpoint).catch((error: LedgerError) => {
          if (error.code === 'NO_PERMISSION') throw error;
          return null;
        });
        const link = status === null ? core.connections.to(endpoint) : null;
        return {
          brokerName,
          replicaId,
          endpoint,
          status,
          ...(link?.troubleKind === 'unverified' ? { unverified: link.trouble } : {}),
        };
      }),
    ),
  );
  const missing = brokers.flatMap(({ brokerName }) => missingOf(brokerName, views));
  // Refresh the routes, so that the next call finds replicas that have returned.
  if (missing.length > 0) core.router.suspect();
  return [...views, ...missing].sort(byGroupAndId);
}

function byGroupAndId(a: ReplicaView, b: ReplicaView): number {
  if (a.brokerName === b.brokerName) return a.replicaId - b.replicaId;
  return a.brokerName < b.brokerName ? -1 : 1;
}

/**
 * Members that are missing in the routes, according to the leader or, without one, to the replica with the highest
 * term.
 */
function missingOf(brokerName: string, views: readonly ReplicaView[]): ReplicaView[] {
  const group = views.filter((view) => view.brokerName === brokerName);
  const statuses = group.flatMap(({ status }) => (status === null ? [] : [status]));
  const [said] = statuses.toSorted(
    (a, b) => Number(b.role === 'leader') - Number(a.role === 'leader') || b.term - a.term,
  );
  if (said === undefined) return [];
  const { peers, voters = [], learners = [], outgoing = [] } = said;
  const members = new Set([...peers.map(({ replicaId }) => replicaId), ...voters, ...learners, ...outgoing]);
  const unseen = [...members].filter((replicaId) => !group.some((view) => view.replicaId === replicaId));
  return unseen.map((replicaId) => ({ brokerName, replicaId, endpoint: '', status: null }));
}

/**
 * The leader of a broker group in which no verified replica leads.
 * @returns the id of an unverified replica that the others follow; `unknown` if none of them can be asked; null if
 * there is no leader
 */
export function unverifiedLeader(group: readonly ReplicaView[]): number | 'unknown' | null {
  const unverified = group.filter((view) => view.unverified !== undefined);
  if (unverified.length === 0) return null;
  const [newest] = group.flatMap(({ status }) => status ?? []).toSorted((a, b) => b.term - a.term);
  if (newest === undefined) return 'unknown';
  return unverified.find(({ replicaId }) => replicaId === newest.leader)?.replicaId ?? null;
}
