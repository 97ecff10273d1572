/** One queue of a topic. Offsets in it are dense from 0 and strictly first in, first out. */
export interface MessageQueue {
  readonly topic: string;
  /** The broker group that stores the queue. */
  readonly brokerName: string;
  /** Number of the queue in this broker group, from 0. */
  readonly queueId: number;
}
