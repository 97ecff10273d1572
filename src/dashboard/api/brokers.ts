import type { PageBase, Rows } from './common.ts';
import type { DiskSpace } from './overview.ts';

export interface ReplicaRow {
  readonly brokerName: string;
  readonly replicaId: number;
  /** Empty if it is not known. */
  readonly address: string;
  /** `down` = it does not answer. `unknown` = it runs, but cannot be verified. */
  readonly role: 'leader' | 'follower' | 'candidate' | 'learner' | 'down' | 'unknown';
  /** Why the dashboard does not ask it; missing if it does. */
  readonly unverified?: string;
  /** Number of log entries that it is behind the leader. */
  readonly behind: number | null;
  /** Time since the leader last heard from it; 0 for the leader. */
  readonly silentMs: number | null;
  /** Length of its log, and the size of the log's files, which may be compressed. */
  readonly logBytes: number | null;
  readonly logDiskBytes: number | null;
  /** Used part of its disk, 0…1. */
  readonly diskUsed: number | null;
  readonly diskSpace: DiskSpace | null;
  /** Bytes that its log grows by in a second, since the last two readings. */
  readonly bytesPerS: number | null;
  /** Whether the free space is below the reserve, so that the broker refuses messages. */
  readonly diskFull: boolean;
  /** Set while its writes are slow: the time of one, and how long that has lasted. */
  readonly slowDisk?: { readonly writeMs: number; readonly forMs: number };
  readonly featureLevel: number | null;
  readonly healthy: boolean;
  /** What is wrong, in a few words; null if it is healthy. */
  readonly fault: string | null;
  /** Whether leadership can be transferred to it now. */
  readonly canLead: boolean;
}

/** Unhealthy replicas first by default (`sort` = `healthy`). The filter matches broker group and address. */
export interface BrokersPage extends PageBase, Rows<ReplicaRow> {}
