import type { ReceivedMessage } from '../../messages/message.ts';
import type { ProcessQueue } from '../process-queue.ts';

/** Messages of one queue that go to the program together, in offset order. There is at least one. */
export interface Attempt {
  readonly queue: ProcessQueue;
  readonly messages: readonly ReceivedMessage[];
  /** Failed attempts of this process so far. */
  readonly failures: number;
  /** It is a part of a split batch, and is not split again before it has failed. */
  readonly isPart: boolean;
}

export const attemptAt = (queue: ProcessQueue, messages: readonly ReceivedMessage[], failures = 0): Attempt => ({
  queue,
  messages,
  failures,
  isPart: false,
});

/** The attempt without the messages that an operator has skipped; null if none is left. */
export function unskipped(attempt: Attempt): Attempt | null {
  const messages = attempt.messages.filter((message) => attempt.queue.isOpen(message));
  return messages.length === 0 ? null : { ...attempt, messages };
}

/** Highest number of failed attempts of any of the messages. */
export function mostAttempts(messages: readonly ReceivedMessage[]): number {
  let most = 0;
  for (const { reconsumeTimes } of messages) most = Math.max(most, reconsumeTimes);
  return most;
}

export function without(
  messages: readonly ReceivedMessage[],
  taken: readonly ReceivedMessage[],
): readonly ReceivedMessage[] {
  if (taken.length === 0) return messages;
  if (taken === messages) return [];
  const set = new Set(taken);
  return messages.filter((message) => !set.has(message));
}
