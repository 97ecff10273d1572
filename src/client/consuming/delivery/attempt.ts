import type { HandlerContext } from '../../attempts/call-signals.ts';
import type { WatchedCall } from '../../attempts/consume-timeouts.ts';
import type { HandlerCall } from '../../attempts/handler-timings.ts';
import type { ReceivedMessage } from '../../message.ts';
import type { ProcessQueue } from '../process-queue.ts';

/** One handler call, running or planned, with its messages. */
export interface Attempt extends HandlerCall, WatchedCall {
  readonly queue: ProcessQueue;
  /** Failed attempts of this process so far. */
  readonly failures: number;
  /** The part of `messages` that is neither processed nor sent back. */
  undone: readonly ReceivedMessage[];
  /** null until the handler is called. */
  context: HandlerContext | null;
  /** The sending back of its messages, after the handler exceeded consumeTimeoutMs; null if it did not. */
  late: Promise<void> | null;
  ended: boolean;
}

export const attemptAt = (queue: ProcessQueue, messages: readonly ReceivedMessage[], failures: number): Attempt => ({
  queue,
  messages,
  undone: messages,
  context: null,
  failures,
  startedMs: 0,
  notified: false,
  watchedMs: 0,
  late: null,
  ended: false,
});

/** Number of undone messages that the handler acknowledged. @param unsaid whether all count as processed if ackIndex is not set */
export function doneCount({ messages, undone, context }: Attempt, unsaid: boolean): number {
  const ackIndex = context?.ackIndex ?? null;
  if (ackIndex === null) return unsaid ? undone.length : 0;
  const last = messages[Math.min(ackIndex, messages.length - 1)];
  return last === undefined ? 0 : undone.filter(({ offset }) => offset <= last.offset).length;
}

/** Highest number of failed attempts of any of the messages. */
export function mostAttempts(messages: readonly ReceivedMessage[]): number {
  let most = 0;
  for (const { reconsumeTimes } of messages) most = Math.max(most, reconsumeTimes);
  return most;
}

export function without(messages: readonly ReceivedMessage[], taken: readonly ReceivedMessage[]): readonly ReceivedMessage[] {
  if (taken.length === 0) return messages;
  if (taken === messages) return [];
  const set = new Set(taken);
  return messages.filter((message) => !set.has(message));
}
