import type { Archiver } from '../archive/upload/archiver.ts';
import type { Broker } from '../broker/broker.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import type { NativeGateway } from '../gateway/native.ts';
import type { Recovered } from '../replica/recovery/recover.ts';
import type { RepairService } from '../replica/repair/repair-service.ts';
import type { Replica } from '../replica/replica.ts';
import type { Gossip } from '../routing/gossip.ts';
import type { StandbyReplica } from '../standby/following/standby-replica.ts';
import type { SiteWatch } from '../standby/site-watch.ts';
import type { RocketMqPort } from './endpoints/rocketmq-gateway.ts';
import type { BrokerTls } from './security/broker-tls.ts';

/** The parts of gossip that metrics read. */
export type GossipView = Pick<Gossip, 'counts' | 'members' | 'rumorCount' | 'detector' | 'table'>;

/** In the order of a replica's life cycle. */
export const SERVER_STATES = [
  'recovering',
  'following',
  'forming',
  'running',
  'draining',
  'stopped',
  'failed',
] as const;
export type ServerState = (typeof SERVER_STATES)[number];

/** The parts of a server that health and metrics read. Each part is null until the start has created it. */
export interface ServerView {
  readonly state: ServerState;
  /** Replicas that the formation still waits for. */
  readonly missing: readonly number[];
  readonly recovered: Recovered | null;
  /** The last process in this directory had stopped cleanly. */
  readonly startedClean?: boolean;
  readonly repair?: RepairService | null;
  readonly stateMachine: BrokerStateMachine | null;
  readonly replica: Replica | null;
  readonly broker: Broker | null;
  readonly archiver?: Archiver | null;
  readonly gateway: NativeGateway | null;
  readonly standby?: StandbyReplica | null;
  readonly siteWatch?: SiteWatch | null;
  readonly tls?: BrokerTls | null;
  readonly rocketmq?: RocketMqPort | null;
  readonly gossipCounters?: GossipView | null;
  /** Topics of which broker groups have different incarnations under the same name, as far as gossip knows. */
  readonly topicConflicts?: number;
}
