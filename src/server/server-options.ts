import type { ArchiveKeys } from '../archive/keys.ts';
import type { AccessOptions } from '../broker/admin/access/logins.ts';
import type { BrokerLimits } from '../broker/limits.ts';
import type { BrokerMetrics, HistorySource } from '../broker/ports.ts';
import type { FrameConnection } from '../io/net.ts';
import type { ObjectStore } from '../io/object-store.ts';
import type { IndexFileSizes } from '../log/indexes/index-file.ts';
import type { HotTailOptions } from '../log/types.ts';
import type { ReportEvent } from '../metrics/events.ts';
import type { HttpJobs } from './endpoints/http-jobs/http-jobs.ts';
import type { StopMark } from './storage/stop-mark.ts';

/** Receives the events of a replica. */
export type ServerEvents = ReportEvent;

export interface ServerOptions {
  /** For the metric that tells restarts from crashes. */
  readonly stopMark?: StopMark;
  readonly onEvent?: ServerEvents;
  readonly metrics?: BrokerMetrics;
  readonly limits?: Partial<BrokerLimits>;
  /** Size of the hot tail; simulations use a small one. */
  readonly hotTail?: HotTailOptions;
  readonly indexFileSizes?: IndexFileSizes;
  /** The log from which the journal of jobs is first built (storage/journal-start.ts). */
  readonly firstJournalBytes?: number;
  /** See CommitLogOptions. */
  readonly holeWriteBytes?: number;
  /** See CommitLogOptions. @internal */
  readonly fillScale?: number;
  /** Disk space reserved for writes that must succeed on a full disk. Default: two segments. */
  readonly reserveBytes?: number;
  /**
   * Newest feature level that this replica supports and announces. Tests of upgrades set one below that of the release.
   */
  readonly newestFeatureLevel?: number;
  /** For the dashboard. Closed with the server. */
  readonly history?: HistorySource;
  /** Encrypts its objects, and is closed with the server. Default: the log is not archived. */
  readonly archiveStore?: ObjectStore | undefined;
  /** Those of that store. A site proves its promotion with them. */
  readonly archiveKeys?: ArchiveKeys | undefined;
  /** `standbyOf` is empty because the operator has written so, and not because the setting was lost. */
  readonly isOnlySite?: boolean;
  /** Simulations use small chunks. */
  readonly archiveChunkBytes?: number;
  /** Default: clients cannot log in. */
  readonly access?: AccessOptions;
  /** Finds the address of a client behind a proxy. Default: that of the socket. */
  readonly clientAddress?: (socket: FrameConnection) => string;
  /** Set while the operator has not chosen `clientAccess`: clients that come through a proxy are refused. */
  readonly refusesForwarded?: boolean;
  /** Drained and closed with the server. Default: the client port has no routes for jobs. */
  readonly httpJobs?: HttpJobs;
}
