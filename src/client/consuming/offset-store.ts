import type { MessageQueue } from '../messages/message-queue.ts';

/** The member of a broadcasting group that the offsets belong to. Its name must stay the same over restarts. */
export interface OffsetOwner {
  readonly group: string;
  readonly instanceName: string;
}

/**
 * A queue with its topic id: a topic that is deleted and created again under the same name has a new id and new
 * offsets.
 */
export interface StoredQueue extends MessageQueue {
  readonly topicId: number;
}

/** The progress of a member in one queue. */
export interface StoredOffset extends StoredQueue {
  /** Offset of the next message to consume. */
  readonly offset: number;
}

/** Storage for the offsets of broadcasting members. Only one running member may use a name. */
export interface OffsetStore {
  /**
   * @returns one offset per queue, −1 = none. If it rejects, onError is called and load() is retried; the queue is not
   * read until then.
   */
  load(owner: OffsetOwner, queues: readonly StoredQueue[]): Promise<readonly number[]>;
  /** Stores these offsets and keeps those of other queues. Not called again before it has settled. */
  save(owner: OffsetOwner, offsets: readonly StoredOffset[]): Promise<void>;
  /**
   * Whether any offset with this topic name is stored, whatever its topic id and queue. The member then misses nothing
   * of a topic that was created, created again or moved while it was stopped. Only a store with this method also gets
   * an offset to save for a topic that does not exist yet. Its brokerName is empty.
   */
  hasTopic?(owner: OffsetOwner, topic: string): Promise<boolean>;
}
