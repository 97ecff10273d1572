import type { Evidence, PageBase, Plot } from './common.ts';
import type { GroupRow } from './groups.ts';
import type { Remedy } from './queues.ts';

export interface Problem {
  /**
   * `noLeader`, `replicaDown`, `replicaUnverified`, `replicaBehind`, `consumerLag`, `noMembers`, `deadLetters`,
   * `diskReserve`, `noAnswer` and others; more may follow.
   */
  readonly kind: string;
  readonly severity: 'bad' | 'warning';
  /** Such as “No leader”. */
  readonly title: string;
  /** The name of the broker group, replica or consumer group. */
  readonly object: string;
  /** The page about it, and its name there; null if there is none. */
  readonly link: {
    readonly page: 'queue' | 'group' | 'topic' | 'deadLetters' | 'brokers' | 'schedules';
    readonly name: string;
  } | null;
  /** How long it has lasted, as far as the server knows. */
  readonly forMs: number | null;
  /** The brokers do not know when it began, so `forMs` counts from the first known sight of it. */
  readonly mayBeOlder?: boolean;
  /** `forMs` is the age of a stream's oldest message, which can be much older than the problem. */
  readonly isMessageAge?: true;
  /** What to do, in one or two sentences. */
  readonly remedy: string;
}

/** Send requests that the leader of a broker group has answered in the last 5 minutes. */
export interface Sends {
  readonly count: number;
  /** 99% were answered within this time; null = in more than 10 s. */
  readonly p99Ms: number | null;
  /** Refused requests, without those after which the producer sends again by itself. */
  readonly failed: number;
  /** All refused requests by error code, the most frequent first. */
  readonly refused: readonly { readonly code: string; readonly count: number }[];
}

export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

export interface BrokerGroupSummary {
  readonly brokerName: string;
  /** Id of the leading replica; null = there is none, or it is not known. */
  readonly leader: number | null;
  /** No replica that could name the leader can be verified. */
  readonly isLeaderUnknown?: true;
  /** Voters that run and have space for new entries. */
  readonly votersUp: number;
  /** If no replica answers, there may be more. */
  readonly voters: number;
  /** Used part of the fullest replica's disk, 0…1. */
  readonly diskUsed: number | null;
  readonly diskSpace: DiskSpace | null;
  readonly sends: Sends | null;
  /** Age of the newest moment that is archived. Missing: its leader has no archive. */
  readonly archiveLagMs?: number;
}

/** A consumer group that is behind or fails, whether that is a problem already or not. */
export interface GroupToWatch extends GroupRow {
  /** Why, in a sentence; null if it is not known. */
  readonly cause: string | null;
  readonly remedy?: Remedy;
}

export interface OverviewPage extends PageBase, Evidence {
  /** Worst first. */
  readonly problems: readonly Problem[];
  /** Number of further problems, beyond the first 50 of each kind. Groups that are behind count in `watched`. */
  readonly unlisted?: number;
  /** What was checked, for a page without problems. Each is a short phrase, such as “3 broker groups have a leader”. */
  readonly checked: readonly string[];
  /** Sentences about things that are no problem, but that an operator should decide. */
  readonly advice?: readonly string[];
  /** At most 10, the most urgent first. */
  readonly toWatch: readonly GroupToWatch[];
  /** Number of such groups, also those that are not in `toWatch`. */
  readonly watched: number;
  readonly brokerGroups: readonly BrokerGroupSummary[];
  readonly topics: number;
  readonly groups: number;
  /** Messages that consumer groups have not committed yet. */
  readonly lag: number;
  readonly deadLetters: number;
  /** Stored messages per second, all topics. */
  readonly messagesPerS: number | null;
  /** Messages stored per second in the last hour; null = no history yet. */
  readonly traffic: Plot | null;
}
