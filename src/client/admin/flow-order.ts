/** The order in which the dead letters of flows are retried. A job that is retried before its part finds that dead, and fails again. */
import { decodeAfter, isAfterFor } from '../../protocol/after-list.ts';
import { Property } from '../../protocol/properties.ts';
import type { DeadLetter } from './dead-letter.ts';

interface Step {
  readonly letter: DeadLetter;
  /** The ids of its parts among the letters. */
  readonly parts: readonly string[];
}

export const originQueueOf = ({ origin }: DeadLetter): string => `${origin.topic}/${origin.brokerName}/${origin.queueId}`;

/** The ids of the jobs that a dead letter of this group has waited for. */
export function partsOf({ message }: DeadLetter, group: string): string[] {
  try {
    const after = message.property(Property.after);
    return isAfterFor(after, group) ? decodeAfter(after).jobs.map(({ msgId }) => msgId) : [];
  } catch {
    // Its retry or its worker reports the damage.
    return [];
  }
}

/**
 * Divides letters into rounds, to be retried one after the other. The parts of a job are in an earlier round, or before it in its own queue.
 * The letters of a queue keep their order, unless that would put a job before its part.
 */
export function* inFlowOrder(letters: readonly DeadLetter[], group: string): Generator<DeadLetter[]> {
  const dead = new Set(letters.map(({ msgId }) => msgId));
  const steps = letters.map((letter) => ({ letter, parts: partsOf(letter, group).filter((id) => dead.has(id)) }));
  const queues = [...Map.groupBy(steps, ({ letter }) => originQueueOf(letter)).values()];

  while (queues.some((queue) => queue.length > 0)) {
    let round = queues.flatMap((queue) => takeLeading(queue, dead));
    if (round.length === 0) round = queues.flatMap((queue) => takeFirstReady(queue, dead));
    // Only forged lists can form a circle.
    if (round.length === 0) round = queues.flatMap((queue) => queue.splice(0));

    for (const { letter } of round) dead.delete(letter.msgId);
    yield round.map(({ letter }) => letter);
  }
}

function takeLeading(queue: Step[], dead: ReadonlySet<string>): Step[] {
  const taken = new Set<string>();
  for (const [at, { letter, parts }] of queue.entries()) {
    if (parts.some((id) => dead.has(id) && !taken.has(id))) return queue.splice(0, at);
    taken.add(letter.msgId);
  }
  return queue.splice(0);
}

function takeFirstReady(queue: Step[], dead: ReadonlySet<string>): Step[] {
  const at = queue.findIndex(({ parts }) => !parts.some((id) => dead.has(id)));
  return at < 0 ? [] : queue.splice(at, 1);
}
