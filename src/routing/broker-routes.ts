import type { BrokerRoute } from '../protocol/operations/routes.ts';
import type { GroupRecord, Member } from './records.ts';

/** This broker's view of its own group, from Raft, configuration and connections. */
export interface OwnGroupView {
  readonly brokerName: string;
  /** Term and leader according to the local Raft. */
  readonly term: number;
  readonly leader: number;
  /** Configured replicas, with the endpoints that clients dial. */
  readonly configured: BrokerRoute['replicas'];
  /** Whether to route to a replica that gossip has not heard of. This broker may have only just started. */
  present(replicaId: number): boolean;
}

type Broker = Pick<Member, 'broker' | 'state'>;

/**
 * Resolves the route of a group: its reachable replicas and its leader. Dead replicas are left out, although they
 * remain voters.
 * @param brokers known brokers of the group, including dead ones
 * @param own null for another group
 */
export function resolveGroup(
  brokers: readonly Broker[],
  group: GroupRecord | null,
  own: OwnGroupView | null,
): BrokerRoute {
  const brokerName = group?.brokerName ?? own?.brokerName ?? brokers[0]?.broker.brokerName ?? '';
  const replicas = replicasOf(brokers, group, own);
  const { term, leader } = own === null ? leaderOf(brokers, group) : ownLeader(own, group);
  return { brokerName, term, leader, replicas };
}

function replicasOf(
  brokers: readonly Broker[],
  group: GroupRecord | null,
  own: OwnGroupView | null,
): BrokerRoute['replicas'] {
  const members =
    group === null ? null : new Set([...group.voters, ...group.learners].map(({ replicaId }) => replicaId));
  const heard = new Set(brokers.map(({ broker }) => broker.replicaId));
  const found = new Map<number, string>();

  for (const { replicaId, endpoint } of own?.configured ?? []) {
    const listed = members === null || members.has(replicaId);
    if (listed && !heard.has(replicaId) && own?.present(replicaId)) found.set(replicaId, endpoint);
  }

  for (const { broker, state } of brokers) {
    const { replicaId, endpoint } = broker;
    const listed = members === null || members.has(replicaId);
    const leads = own !== null && own.leader === replicaId;
    // A leader that the local Raft hears is alive: datagrams can be lost where connections work.
    if (listed && (state !== 'dead' || leads)) found.set(replicaId, endpoint);
  }

  const byId = [...found].sort(([x], [y]) => x - y);
  return byId.map(([replicaId, endpoint]) => ({ replicaId, endpoint }));
}

function ownLeader({ term, leader }: OwnGroupView, group: GroupRecord | null): { term: number; leader: number } {
  // A replica that has lost its group's Raft leader may learn of a new one by gossip.
  if (group !== null && group.term > term) return { term: group.term, leader: group.leader };
  return { term, leader };
}

function leaderOf(brokers: readonly Broker[], group: GroupRecord | null): { term: number; leader: number } {
  const newest = Math.max(0, ...brokers.map(({ broker }) => broker.term));
  if (group === null) return { term: newest, leader: 0 };

  const { term, leader } = group;
  const named = brokers.find(({ broker }) => broker.replicaId === leader);
  if (named === undefined || named.state === 'dead') return { term, leader: 0 };

  // The named leader may have stepped down since the group's record was made.
  const leads = named.broker.role === 'leader' || named.broker.term < term;
  return { term, leader: leads ? leader : 0 };
}

export function sameBrokerRoute(x: BrokerRoute, y: BrokerRoute): boolean {
  if (x.term !== y.term || x.leader !== y.leader || x.replicas.length !== y.replicas.length) return false;
  return x.replicas.every(
    ({ replicaId, endpoint }, at) => replicaId === y.replicas[at]?.replicaId && endpoint === y.replicas[at].endpoint,
  );
}
