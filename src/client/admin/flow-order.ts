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
  const ids = new Set(letters.map(({ msgId }) => msgId));
  const steps = letters.map((letter) => ({ letter, parts: partsOf(letter, group).filter((id) => ids.has(id)) }));
  const dead = new Map(steps.map((step) => [step.letter.msgId, step]));
  const queues = [...Map.groupBy(steps, ({ letter }) => originQueueOf(letter)).values()];

  while (queues.some((queue) => queue.length > 0)) {
    let round = queues.flatMap((queue) => takeLeading(queue, dead));
    if (round.length === 0) round = takeLateParts(queues, dead);
    // Only forged lists can form a circle.
    if (round.length === 0) round = queues.flatMap((queue) => queue.splice(0));

    for (const { letter } of round) dead.delete(letter.msgId);
    yield round.map(({ letter }) => letter);
  }
}

function takeLeading(queue: Step[], dead: ReadonlyMap<string, Step>): Step[] {
  const taken = new Set<string>();
  for (const [at, { letter, parts }] of queue.entries()) {
    if (parts.some((id) => dead.has(id) && !taken.has(id))) return queue.splice(0, at);
    taken.add(letter.msgId);
  }
  return queue.splice(0);
}

/** Each queue is blocked, so some part was retried and has died again after its job. Only such parts, and their own, may overtake. */
function takeLateParts(queues: readonly Step[][], dead: ReadonlyMap<string, Step>): Step[] {
  const deadPartsOf = ({ parts }: Step): Step[] => parts.flatMap((id) => dead.get(id) ?? []);
  const latePartsOf = (step: Step): Step[] => deadPartsOf(step).filter(({ letter }) => letter.deadTimeMs >= step.letter.deadTimeMs);
  const late = new Set(queues.flatMap((queue) => queue.slice(0, 1)).flatMap(latePartsOf));
  for (const step of late) for (const part of deadPartsOf(step)) late.add(part);

  const ready = [...late].filter((step) => deadPartsOf(step).length === 0).sort((a, b) => a.letter.offset - b.letter.offset);
  for (const step of ready) {
    const queue = queues.find((each) => each.includes(step));
    queue?.splice(queue.indexOf(step), 1);
  }
  return ready;
}
