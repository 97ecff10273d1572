import type { BrokerConfig } from '../config.ts';
import { bool, list, map, nullable, oneOf, optional, text, u16, u32, u53, type Value } from '../protocol/schema.ts';
import { logPoint } from './handover.ts';

/** `waiting`: it has no log. `loading`: it is far from the archive's end, or its log cannot serve yet. */
export const STANDBY_STATES = ['waiting', 'loading', 'following'] as const;

const copyReport = map({
  state: oneOf(...STANDBY_STATES),
  incarnation: text,
  /** '': none yet. */
  history: text,
  point: logPoint,
  lastTerm: u32,
  /** Age of the newest moment of the other site that this replica is known to have. */
  lagMs: u53,
  featureLevel: u16,
  generation: u53,
  /** The stop for which `point` is final; 0: none. */
  finalFor: u53,
  /** The log ends with the other site's stop. */
  isComplete: bool,
  /** Number of broker groups at the other site; 0: unknown. */
  groups: u16,
  /** Its read of the archive has lasted for seconds. */
  isInLongRead: optional(bool),
  /** The other site echoes its calls. Missing: that is unknown. */
  isHeard: optional(bool),
  /** It cannot take further entries. */
  isDiskFull: optional(bool),
  /** Why it cannot write its calls. */
  callError: optional(text),
});
export type CopyReport = Value<typeof copyReport>;

const memberReport = map({
  formation: text,
  /** `barred`: it leads, but must not serve. */
  role: oneOf('serving', 'barred', 'other'),
  isSuperseded: bool,
  isSuspended: bool,
  /** It leads, and the archive has its whole log. */
  isArchived: bool,
});
export type MemberReport = Value<typeof memberReport>;

/**
 * What a replica with `standbyOf` tells the command `standby`, in /api/status. A replica that is starting has neither
 * role.
 */
export const replicaReport = map({
  clusterId: text,
  standbyOf: text,
  brokerName: text,
  replicaId: u16,
  /** From its settings. */
  replicas: list(map({ replicaId: u16, host: text, port: u16 })),
  /** '': none. */
  problem: text,
  copy: nullable(copyReport),
  member: nullable(memberReport),
});
export type ReplicaReport = Value<typeof replicaReport>;

export type RoleReport = Pick<ReplicaReport, 'problem' | 'copy' | 'member'>;

export function reportOf(config: BrokerConfig, role: RoleReport | null): ReplicaReport {
  const { clusterId, standbyOf, brokerName, replicaId, replicas } = config;
  return { clusterId, standbyOf, brokerName, replicaId, replicas, problem: '', copy: null, member: null, ...role };
}
