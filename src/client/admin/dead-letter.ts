import type { ReceivedMessage } from '../messages/message.ts';
import type { MessageQueue } from '../messages/message-queue.ts';

/** The place of a dead letter. Each broker group has its own dead letters, oldest first. */
export interface DeadLetterPlace {
  readonly brokerName: string;
  /** Offset in the topic `%DLQ%group` of that broker group. */
  readonly offset: number;
}

/**
 * A message that a consumer group could not process. It stays in the list until it is removed or retention deletes it.
 */
export interface DeadLetter extends DeadLetterPlace {
  /** The original message; `topic` is the topic to which it was sent. `decodable` may be false. */
  readonly message: ReceivedMessage;
  readonly msgId: string;
  /** The original place of the message. The topic name is empty if the topic was deleted. */
  readonly origin: MessageQueue & { readonly offset: number };
  /** Number of failed attempts. */
  readonly attempts: number;
  /**
   * Name and message of the error in the last attempt, and of its causes. null if it was not reported, or is
   * forgotten: of the letters made below feature level 11, a broker group keeps the newest 20,000 reasons.
   */
  readonly reason: string | null;
  /** The member whose handler failed, or the client id of a pop consumer; null as for `reason`. */
  readonly member: string | null;
  /** Time at which the message became a dead letter (log time), ms since 1970. */
  readonly deadTimeMs: number;
  /** Number of times that the dead letter was retried or replayed. It counts as dead while this is 0. */
  readonly replays: number;
  /** Time of the last replay (log time), ms since 1970; null if there was none. */
  readonly lastReplayMs: number | null;
}
