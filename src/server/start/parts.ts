/** What the phases of a server's start are given, and what they return. The overview is in `../replica-server.ts`. */
import type { Archiver } from '../../archive/upload/archiver.ts';
import type { Broker } from '../../broker/broker.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import type { BrokerConfig } from '../../config.ts';
import type { NativeGateway } from '../../gateway/native.ts';
import type { Io } from '../../io/io.ts';
import type { HotTailOptions } from '../../log/types.ts';
import type { GroupMembership } from '../../replica/membership/membership.ts';
import type { Recovered } from '../../replica/recovery/recover.ts';
import type { RepairService } from '../../replica/repair/repair-service.ts';
import type { Replica } from '../../replica/replica.ts';
import type { StandbyReplica } from '../../standby/following/standby-replica.ts';
import type { SiteWatch } from '../../standby/site-watch.ts';
import type { ServerGossip } from '../cluster/gossip.ts';
import type { GroupPeers } from '../cluster/group-peers.ts';
import type { LeaderBalance } from '../cluster/leader-balance.ts';
import type { DescriptorShares } from '../descriptors.ts';
import type { ServerEvents, ServerOptions } from '../server-options.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { DerivedStores } from '../storage/derived-files.ts';
import type { DiskUse } from '../storage/disk-use.ts';
import type { LevelGuard } from '../storage/level-guard.ts';
import type { QuarantineWatch } from '../storage/quarantine-watch.ts';

/** The first phase opens these. A replica that sets its directory aside opens them again. */
export interface Storage {
  readonly derived: DerivedStores;
  readonly stateMachine: BrokerStateMachine;
  readonly levelGuard: LevelGuard;
  readonly repair: RepairService;
  /** Whether this start found the note of `raft recover`. */
  readonly isForced: boolean;
}

/** A recovered replica that is connected to its peers and to the cluster. */
export interface Connected extends Storage {
  readonly recovered: Recovered;
  readonly gossip: ServerGossip;
  readonly peers: GroupPeers;
}

/** The broker and the archiver refer to each other, so they are made together. */
export interface Services {
  readonly broker: Broker;
  /** undefined: the log is not archived. */
  readonly archiver: Archiver | undefined;
}

/** All parts of a running server. */
export interface ServerParts extends Connected, Services {
  /** The newest membership that recovery has found so far. */
  readonly recoveredMembership: { readonly index: number; readonly membership: GroupMembership };
  readonly replica: Replica;
  readonly gateway: NativeGateway;
  readonly balance: LeaderBalance;
  readonly quarantineWatch: QuarantineWatch;
  /** undefined without `standbyOf`. */
  readonly siteWatch: SiteWatch | undefined;
  /** A replica of a standby has no other part. */
  readonly standby: StandbyReplica;
}

/** The server, as the phases of its start see it. */
export interface Host {
  readonly config: BrokerConfig;
  readonly io: Io;
  readonly options: ServerOptions;
  readonly event: ServerEvents;
  readonly descriptors: DescriptorShares;
  readonly diskUse: DiskUse;
  readonly directory: DataDirectory;
  readonly hotTail: HotTailOptions;
  /** The parts that exist now. Only for callbacks to parts of a later phase: those of earlier phases are arguments. */
  parts(): Partial<ServerParts>;
  /** Ends the replica. */
  readonly failed: (error: unknown) => void;
  /** Ends it with Retired. */
  retired(): void;
}
