/**
 * Files that a replica keeps beside the log and can rebuild from it (ConsumeQueues, the message-id index). The replica
 * tells them how far the log is durable and which position the restored state has.
 */
export interface DerivedFiles {
  /** Removes everything that belongs to entries at or after `position`. */
  truncateFrom(position: number): Promise<void>;
  /**
   * Whether the files include everything between the log's start and `position`. Call it after truncateFrom(position).
   */
  covers(startPosition: number, position: number): boolean;
  /** After a successful restore: removes what the state does not have. */
  dropUnclaimed(): Promise<void>;
  /** Writes everything that belongs to entries before `durablePosition`, all of which are applied. */
  flush(durablePosition: number): Promise<void>;
  sync(): Promise<void>;
  /** The log's start has moved to `position`. */
  trimBefore(position: number): Promise<void>;
  close(): Promise<void>;
}
