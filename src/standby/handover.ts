/**
 * # A standby: a second site that follows the archive, and can take over
 *
 * Two clusters, the *sites*, name each other in `standbyOf` and share only the object store. For each broker group, one
 * site serves. The replicas of the other are *standby replicas*: they apply the archived log, and have no Raft, gossip
 * or clients. A replica's role is in its data directory, so no setting changes it.
 *
 * One register in the store says which site serves (`register.ts`). This file has its value, the changes to it, and
 * what a serving replica must do about it. All are pure functions. docs/internals/decisions/0039-the-standby.md has the
 * table of states and crashes.
 *
 * ## A handover
 *
 *  1. `standby promote` writes a *stop* with a new number (`operating/promotion.ts`).
 *  2. The serving leader stops proposing, commits `superseded` with that number, and uploads it (`site-watch.ts`).
 *  3. A standby replica that has applied that entry reports its log as final, and reads no further. After a forced
 *     stop, the archive's end is enough (`following/standby-replica.ts`).
 *  4. When a majority of each group is final, the command writes the *takeover* of all groups at once: the last entry,
 *     and the replicas that vote. Otherwise it cancels the stop, and the leaders serve again.
 *  5. Each standby replica brings its log to that entry, appends the same entries, and starts as a member.
 *
 * ## Invariants
 *
 *  - A stop ends in a takeover or is cancelled, never both, because each change of the register is conditional on the
 *    one before.
 *  - A leader acknowledges nothing that follows `superseded` in its log, until it has read that the stop was cancelled.
 *  - The highest *generation* serves. A takeover begins the generation with its stop's number. An operator who
 *    overrules the register begins a higher one in the log, and the leader then claims the group in the register.
 *  - A member's directory is rewound or emptied only if `standby rejoin` has named its formation.
 */
import { bool, list, map, nullable, optional, text, u16, u32, u53, type Value } from '../protocol/schema.ts';
import { MISSED_TERMS } from '../routing/records.ts';

/** Enough for a replica that was down during several handovers. */
const MAX_RETIRED = 8;
/** A stop that has not been written again for this long is abandoned: the command that wrote it has ended. */
export const ABANDONED_MS = 60_000;
/**
 * A promotion raises the term by this much. Clients follow the highest term, so it must stay above that of the former
 * site, also after `raft recover` there. Terms have 32 bits, which is enough for 8,000 promotions.
 */
export const PROMOTION_TERMS = 8 * MISSED_TERMS;

/** The end of a log. */
export const logPoint = map({ lastIndex: u53, lastChecksum: u32, endPosition: u53, logTimeMs: u53 });
export type LogPoint = Value<typeof logPoint>;

const takeover = map({
  /** The former site's history, and its last entry that the promoted group has. */
  history: text,
  point: logPoint,
  /** The former site had stopped by then, so nothing is lost. */
  isComplete: bool,
  /** The term of the entries that the standby replicas append. */
  term: u32,
  epoch: u53,
  isSuspended: bool,
  /** The offsets are not shifted, even if messages are lost. */
  keepsOffsets: optional(bool),
  /** Members with an incarnation vote from the start. The others are added when they appear. */
  members: list(map({ replicaId: u16, host: text, port: u16, incarnation: text })),
});
export type Takeover = Value<typeof takeover>;

const groupRecord = map({
  brokerName: text,
  /** The clusterId that serves this broker group. */
  site: text,
  generation: u53,
  /** How this generation began; null: at the first formation, or with a claim. */
  takeover: nullable(takeover),
  /** A handover to the other site is under way. */
  stop: nullable(map({ handover: u53, isForced: bool })),
  /** Number of the last `standby rejoin`; 0: none. */
  rejoin: u53,
  /** Formations whose members must become standby replicas, oldest first. */
  retired: list(text),
});
export type GroupRecord = Value<typeof groupRecord>;

/** The value of the register. A broker group without a record has never been handed over. */
export const handovers = map({
  /** Stops and rejoins take the next number. */
  lastNumber: u53,
  groups: list(groupRecord),
});
export type Handovers = Value<typeof handovers>;

export const NO_HANDOVERS: Handovers = { lastNumber: 0, groups: [] };

export const recordOf = ({ groups }: Handovers, brokerName: string): GroupRecord | undefined =>
  groups.find((group) => group.brokerName === brokerName);

/** Names the members that began a group together, and all that joined them later. */
export const formationOf = (formedWith: Readonly<Record<string, string>>): string =>
  Object.values(formedWith).sort()[0] ?? '';

/** What a member knows of itself. */
export interface Standing {
  readonly site: string;
  readonly brokerName: string;
  readonly formation: string;
  /** From its replicated state. */
  readonly generation: number;
  readonly supersededBy: number;
}

export type Duty =
  /** `reinstate`: commit that first. `claim`: write the register, too. `rejoin`: become a standby replica. */
  | { readonly kind: 'serve' | 'reinstate' | 'claim' | 'rejoin' | 'stayStopped' }
  /** Commit `superseded`. */
  | { readonly kind: 'stop'; readonly handover: number };

/** @param now may be outdated. That can delay a duty, or cause a needless stop, but never ends a stop too early */
export function dutyOf(now: Handovers, own: Standing): Duty {
  const record = recordOf(now, own.brokerName);
  const isStopped = own.supersededBy > 0;

  if (own.generation > (record?.generation ?? 0) && !isStopped) return { kind: 'claim' };
  if (record === undefined) return { kind: isStopped ? 'stayStopped' : 'serve' };

  const isRetired = record.retired.includes(own.formation) && own.generation <= record.generation;
  if (isRetired) return { kind: 'rejoin' };

  const isServingSite = record.site === own.site && record.generation === own.generation;
  if (isServingSite && record.stop === null) {
    if (!isStopped) return { kind: 'serve' };
    return { kind: now.lastNumber >= own.supersededBy ? 'reinstate' : 'stayStopped' };
  }

  const handover = Math.max(record.stop?.handover ?? record.generation, 1);
  return own.supersededBy < handover ? { kind: 'stop', handover } : { kind: 'stayStopped' };
}

// ---- changes of the register: each returns null if it does not apply to this value ----------------------------------

/**
 * Replaces any earlier stop of these groups.
 * @param generation the highest that their logs have. It exceeds the register's numbers if that was lost
 */
export function withStop(
  now: Handovers,
  from: string,
  names: readonly string[],
  generation: number,
  isForced: boolean,
): Handovers | null {
  const records = names.map((name) => recordOf(now, name) ?? firstRecord(name, from));
  if (records.some(({ site }) => site !== from)) return null;

  const handover = Math.max(now.lastNumber, generation) + 1;
  const stopped = records.map((record) => ({ ...record, stop: { handover, isForced } }));
  return withRecords(now, stopped, handover);
}

export function withoutStop(now: Handovers, handover: number): Handovers | null {
  const records = now.groups
    .filter(({ stop }) => stop?.handover === handover)
    .map((record) => ({ ...record, stop: null }));
  return records.length === 0 ? null : withRecords(now, records);
}

/** @param takeovers by broker group. All need the stop with this number */
export function withTakeovers(
  now: Handovers,
  to: string,
  handover: number,
  takeovers: ReadonlyMap<string, Takeover>,
): Handovers | null {
  const records: GroupRecord[] = [];
  for (const [brokerName, takeover] of takeovers) {
    const record = recordOf(now, brokerName);
    if (record?.stop?.handover !== handover) return null;
    records.push({ ...record, site: to, generation: handover, takeover, stop: null });
  }
  return withRecords(now, records);
}

export function withClaim(now: Handovers, own: Standing): Handovers | null {
  if (dutyOf(now, own).kind !== 'claim') return null;

  const { brokerName, site, generation, formation } = own;
  const { rejoin, retired } = recordOf(now, brokerName) ?? firstRecord(brokerName, site);
  const record = {
    ...firstRecord(brokerName, site),
    generation,
    rejoin,
    retired: retired.filter((each) => each !== formation),
  };
  return withRecords(now, [record], Math.max(now.lastNumber, generation));
}

/** @param formations by broker group: those of its members at the site that is to follow */
export function withRejoin(
  now: Handovers,
  serving: string,
  formations: ReadonlyMap<string, readonly string[]>,
): Handovers | null {
  const rejoin = now.lastNumber + 1;
  const records = [...formations].map(([brokerName, added]) => {
    const record = recordOf(now, brokerName) ?? firstRecord(brokerName, serving);
    const retired = [...new Set([...record.retired, ...added])].slice(-MAX_RETIRED);
    return { ...record, rejoin, retired };
  });

  return records.some(({ site }) => site !== serving) ? null : withRecords(now, records, rejoin);
}

function firstRecord(brokerName: string, site: string): GroupRecord {
  return { brokerName, site, generation: 0, takeover: null, stop: null, rejoin: 0, retired: [] };
}

function withRecords(now: Handovers, records: readonly GroupRecord[], lastNumber: number = now.lastNumber): Handovers {
  const others = now.groups.filter(({ brokerName }) => !records.some((record) => record.brokerName === brokerName));
  return { lastNumber, groups: [...others, ...records] };
}
