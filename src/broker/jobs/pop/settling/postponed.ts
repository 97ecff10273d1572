import type { QueueState } from '../../../admin/topics/state/topics.ts';
import { type Checkpoint, Phase } from '../state/checkpoints.ts';
import type { PopQueue } from '../state/pop-queue.ts';

/**
 * The messages of a queue that consumers have returned for a time. They are unfinished, but more consumers would not
 * help.
 */
export interface Postponed {
  readonly messages: number;
  /** First offset that is neither done nor postponed. */
  readonly firstOther: number;
}

export const isPostponed = ({ delivery, invisibleUntilMs }: Checkpoint, logTimeMs: number): boolean =>
  delivery.phase >= Phase.returned && invisibleUntilMs > logTimeMs;

/** For the age of a group's backlog, which leaves postponed messages out. @returns null if there are none */
export function postponedIn(
  popped: PopQueue | undefined,
  { minOffset }: QueueState,
  logTimeMs: number,
): Postponed | null {
  if (popped === undefined || popped.checkpoints.size === popped.heldCount) return null;
  let messages = 0;
  let firstOther = Math.min(popped.cursor, popped.waiting.first);
  for (const checkpoint of popped.checkpoints.values()) {
    if (isPostponed(checkpoint, logTimeMs)) messages += checkpoint.leftFrom(minOffset);
    else if (checkpoint.leftFrom(minOffset) > 0) firstOther = Math.min(firstOther, checkpoint.firstLeft());
  }
  return messages === 0 ? null : { messages, firstOther };
}
