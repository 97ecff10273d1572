import type { AppliedTopic, BrokerKey, BrokerRecord, GroupRecord, Member, TopicRecord } from './records.ts';
import type { Routing } from './routing.ts';
import type { TopicMemory } from './topic-memory.ts';
import type { SharedUsers } from './user-exchange.ts';

/** The fields of the own broker record that change while the broker runs. */
export type OwnBrokerChange = Partial<
  Pick<
    BrokerRecord,
    'perm' | 'role' | 'term' | 'featureLevel' | 'belowReserve' | 'lagging' | 'priority' | 'incarnation' | 'ip'
  >
>;

/**
 * Evidence that a broker may be gone. `reset`: its kernel refused or reset a connection; `silent`: a heartbeat was
 * missed.
 */
export type Evidence = 'reset' | 'silent';

/** Gossip as the server and its services use it; implemented by `GossipRouting`. */
export interface ClusterGossip extends Routing {
  /** Updates the own broker record. Changes are sent at once. */
  publishBroker(change: OwnBrokerChange): void;
  /**
   * Called by the group's leader only, when it is elected, when the group's members or level change, and when the group
   * is removed.
   */
  publishGroup(record: GroupRecord): void;
  /**
   * Publishes a topic's record as this replica has applied it. Every replica calls it, so that its own routes are
   * current; only the leader's call is spread to other brokers.
   * @param logIndex index of the entry that made the change, or any later one at which the record still holds
   */
  publishTopic(record: TopicRecord, logIndex: number, floor?: number): void;
  /**
   * Calls back once for each new version of a topic record of any group, including the own one, after it was stored.
   * @returns a function that unsubscribes
   */
  onTopic(listener: (applied: AppliedTopic) => void): () => void;
  /** The record of this topic that each group has applied, including tombstones. */
  appliedTopics(topic: string): readonly AppliedTopic[];
  /** The applied records of all topics, in no particular order. */
  allAppliedTopics(): Iterable<AppliedTopic>;
  /**
   * Whether the table is so full that records of deleted topics are dropped. Then a missing record does not show that a
   * group still has the topic.
   */
  forgetsDeleted(): boolean;
  readonly memory: TopicMemory;
  /**
   * Whether the group has had a leader for so long that gossip has brought its topics, and that clients have asked it
   * for them.
   */
  isSettled(brokerName: string): boolean;
  /** Whether an operator has removed the group. */
  isGivenUp(brokerName: string): boolean;
  /** Leaves a broker group and its topics out of the routes, even while it runs. It may be the own one. */
  exclude(brokerName: string, isExcluded: boolean): void;
  /** Compares the group's users with those of other groups from now on, if there is a peer secret. */
  shareUsers(shared: SharedUsers): void;
  /**
   * Whether this broker's users may be older than those of another group, because they were not compared since
   * shareUsers(). False if the cluster seems to have one group only.
   */
  mayLackUsers(): boolean;
  groups(): readonly GroupRecord[];
  /**
   * All known brokers, including this one: alive, suspect, and dead for 15 minutes at most. Sorted by brokerName,
   * replicaId.
   */
  members(): readonly Member[];
  /** A member was added, changed its state, or published a new record. @returns a function that unsubscribes */
  onMember(listener: (member: Member) => void): () => void;
  /** Probes that broker at once. */
  suspect(broker: BrokerKey, evidence: Evidence): void;
}
