import { bool, list, map, optional, type Schema, text, textUpTo, u16, u32, u53, type Value } from '../schema.ts';
import { archiveProgress, suspension } from './archive.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

/** Time since a peer was heard. It may have a fraction, and is −1 before the first contact. */
const silence: Schema<number> = (value, field) =>
  typeof value === 'number' && value >= -1 ? value : u53(value, field);

export const raftStatusBody = map({
  brokerName: name,
  replicaId: u16,
  role: name,
  term: u53,
  leader: u16,
  firstIndex: u53,
  lastIndex: u53,
  durableIndex: u53,
  commitIndex: u53,
  appliedIndex: u53,
  startPosition: u53,
  endPosition: u53,
  /** At the leader: match index of each peer, and ms since the last message from it. */
  peers: list(map({ replicaId: u16, matchIndex: u53, silentMs: silence }), 64),
  stateDigest: u53,
  /** The membership that this replica uses. `outgoing`: the voters before an unfinished change, otherwise empty. */
  voters: optional(list(u16, 64)),
  learners: optional(list(u16, 64)),
  outgoing: optional(list(u16, 64)),
  /** Feature level of the group, and the newest one that this replica's release supports. */
  featureLevel: optional(u16),
  newestFeatureLevel: optional(u16),
  /**
   * Set when the replica may have lost the end of its log: it then votes only for candidates whose log reaches this
   * index.
   */
  voteFloor: optional(u53),
  /**
   * For balancing leaders: the replica's machine, its priority, and whether its free disk space is below the reserve.
   */
  machine: optional(text),
  priority: optional(u16),
  belowReserve: optional(bool),
  /** Its setting `zone`, unless that is empty. */
  zone: optional(text),
  /** Of the data directory's file system. */
  disk: optional(map({ freeBytes: u53, totalBytes: u53 })),
  /** Size of its segment files. With compressed segments it is far below the length of the log. */
  logDiskBytes: optional(u53),
  /** That length, without the unused tails of segments that were ended early. */
  logBytes: optional(u53),
  /** Set while durable writes are slow: the time of the last slow one, and how long that has lasted. */
  slowDisk: optional(map({ writeMs: u53, forMs: u53 })),
  /** What the client port lacks although other machines reach it: logins, encryption. */
  unprotected: optional(list(text, 8)),
  /** Processes that this replica refuses because they claim the place of a member, each described with its remedy. */
  conflicts: optional(list(text, 16)),
  /** Port for RocketMQ's gRPC clients; 0: switched off. */
  rocketmqPort: optional(u16),
  /** The same for its classic clients, whose name server it is. */
  remotingPort: optional(u16),
  /** Version of the replica's release. */
  version: optional(text),
  /** At a leader that archives its log. */
  archive: optional(archiveProgress),
  held: optional(suspension),
  /** The group has stopped for another site. */
  isSuperseded: optional(bool),
});
export type RaftStatus = Value<typeof raftStatusBody>;

export const raftStatus = operation(41, {
  needs: { cluster: 'Get' },
  answeredBy: 'any',
  request: empty,
  response: raftStatusBody,
});

/** Transfers leadership to the replica `target`; 0 = to the best one. */
export const raftTransfer = operation(42, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  changesLeader: true,
  request: map({
    target: u16,
    /** Any other leader stays, and answers with its own id. */
    from: optional(u16),
  }),
  response: map({ target: u16 }),
});

const logDamage = map({
  /** First index and position of the damaged range. */
  index: u53,
  position: u53,
  fault: text,
});
export type LogDamage = Value<typeof logDamage>;
const verifyChainRequest = map({ fromIndex: u53, toIndex: u53 });
export type VerifyChainRequest = Value<typeof verifyChainRequest>;
const verifyChainResponse = map({
  fromIndex: u53,
  toIndex: u53,
  /**
   * The range in slices, each with the CRC-32 of its bytes, to locate the first difference. `position`: start of the
   * slice.
   */
  slices: list(map({ firstIndex: u53, lastIndex: u53, position: u53, hash: u32 })),
  stateDigest: u53,
  digestIndex: u53,
  /** The digest before the current minute of log time. Replicas share its index also while messages are written. */
  checkpoint: optional(map({ index: u53, digest: u53 })),
  /** Damage that this replica found during hashing, and repaired from a peer before it continued. */
  damages: optional(list(logDamage)),
});
export type VerifyChainResponse = Value<typeof verifyChainResponse>;

/** Hashes of a replica's log bytes, to compare replicas. */
export const verifyChain = operation(43, {
  needs: { cluster: 'Update' },
  answeredBy: 'any',
  request: verifyChainRequest,
  response: verifyChainResponse,
});

/**
 * Adds a replica. The response comes when it votes, which takes minutes with a long log; at once if it is a voter
 * already.
 */
export const raftAdd = operation(44, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  request: map({
    /** 1…7 */
    replicaId: u16,
    /** Resolved again for each connection attempt. */
    host: textUpTo(256),
    /** Its client port. */
    port: u16,
  }),
  response: empty,
});

/** Removes a replica. The response comes when it is no longer a member; at once if it was none. */
export const raftRemove = operation(45, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  request: map({ replicaId: u16 }),
  response: empty,
});

/**
 * Raises the group's feature level; 0 = to the highest that all members support. The response has the resulting level.
 */
export const featureLevelRaise = operation(47, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  request: map({ level: u16 }),
  response: map({ featureLevel: u16 }),
});
