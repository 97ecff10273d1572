/**
 * The order in which the dead letters of flows are retried. A job that is retried before its part finds that dead, and
 * fails again.
 */
import { decodeAfter, isAfterFor, type NamedJob } from '../../protocol/after-list.ts';
import { Property } from '../../protocol/properties.ts';
import { queueNameOf } from './copy-sender.ts';
import type { DeadLetter } from './dead-letter.ts';

/** What the order needs of a dead letter. Of the properties, it reads only `after` and the ordering key. */
export interface FlowLetter extends Pick<DeadLetter, 'msgId' | 'origin' | 'offset' | 'deadTimeMs'> {
  readonly message: Pick<DeadLetter['message'], 'property' | 'hasSoundProperties' | 'orderingKey'>;
}

interface Step<L> {
  readonly letter: L;
  /** The ids of its parts among the letters. */
  readonly parts: readonly string[];
  /** The letter before it with its ordering key. That lies in another queue if the key has moved. */
  ahead: Step<L> | undefined;
}

/** Empty if the letter has no ordering key. */
export function keyOf({ message, origin }: FlowLetter): string[] {
  const orderingKey = message.hasSoundProperties ? message.orderingKey : undefined;
  return orderingKey === undefined ? [] : [`${origin.topic} ${orderingKey}`];
}

/** The jobs that a message waits for in this group. */
export function partsOf(message: FlowLetter['message'], group: string): readonly NamedJob[] {
  try {
    const after = message.property(Property.after);
    return isAfterFor(after, group) ? decodeAfter(after).jobs : [];
  } catch {
    // Its retry or its worker reports the damage.
    return [];
  }
}

/**
 * Divides letters into rounds, to be retried one after the other. The parts of a job are in an earlier round, or before
 * it in its own queue. The letters of a queue or an ordering key keep their order, unless that would put a job before
 * its part.
 * @param letters the oldest first
 */
export function* inFlowOrder<L extends FlowLetter>(letters: readonly L[], group: string): Generator<L[]> {
  if (letters.every(({ message }) => partsOf(message, group).length === 0)) return yield [...letters];

  const steps = stepsOf(letters, group);
  const dead = new Map(steps.map((step) => [step.letter.msgId, step]));
  const queues = [...Map.groupBy(steps, ({ letter }) => queueNameOf(letter.origin)).values()];

  while (queues.some((queue) => queue.length > 0)) {
    let round = queues.flatMap((queue) => takeLeading(queue, dead));
    if (round.length === 0) round = takeLateParts(queues, dead);
    // Only forged lists can form a circle.
    if (round.length === 0) round = queues.flatMap((queue) => queue.splice(0));

    for (const { letter } of round) dead.delete(letter.msgId);
    yield round.map(({ letter }) => letter);
  }
}

function stepsOf<L extends FlowLetter>(letters: readonly L[], group: string): Step<L>[] {
  const ids = new Set(letters.map(({ msgId }) => msgId));
  const lastOfKey = new Map<string, Step<L>>();
  return letters.map((letter) => {
    const parts = partsOf(letter.message, group).flatMap(({ msgId }) => (ids.has(msgId) ? msgId : []));
    const [key] = keyOf(letter);
    if (key === undefined) return { letter, parts, ahead: undefined };

    const step = { letter, parts, ahead: lastOfKey.get(key) };
    lastOfKey.set(key, step);
    return step;
  });
}

/** Whether an earlier letter with its key is left. The one directly before it may have overtaken, as a late part. */
function isBehindKey<L extends FlowLetter>(step: Step<L>, isLeft: (id: string) => boolean): boolean {
  while (step.ahead !== undefined && !isLeft(step.ahead.letter.msgId)) step.ahead = step.ahead.ahead;
  return step.ahead !== undefined;
}

function takeLeading<L extends FlowLetter>(queue: Step<L>[], dead: ReadonlyMap<string, Step<L>>): Step<L>[] {
  const taken = new Set<string>();
  const isLeft = (id: string): boolean => dead.has(id) && !taken.has(id);
  for (const [at, step] of queue.entries()) {
    if (isBehindKey(step, isLeft) || step.parts.some(isLeft)) return queue.splice(0, at);
    taken.add(step.letter.msgId);
  }
  return queue.splice(0);
}

/**
 * Each queue is blocked, so some part was retried and has died again after its job. Only such parts, and their own, may
 * overtake. They pass letters of their key only for the oldest job, because the others may still get their turn.
 */
function takeLateParts<L extends FlowLetter>(
  queues: readonly Step<L>[][],
  dead: ReadonlyMap<string, Step<L>>,
): Step<L>[] {
  const heads = queues.flatMap((queue) => queue.slice(0, 1));
  const [oldestId] = dead.keys();
  const oldest = heads.filter(({ letter }) => letter.msgId === oldestId);
  const inTurn = inTurnOfKey(readyLateParts(heads, dead), dead);
  const ready = inTurn.length > 0 ? inTurn : readyLateParts(oldest, dead);

  for (const step of ready) {
    const queue = queues.find((each) => each.includes(step));
    queue?.splice(queue.indexOf(step), 1);
  }
  return ready;
}

/** Those that can be retried together without passing a letter of their key. */
function inTurnOfKey<L extends FlowLetter>(steps: readonly Step<L>[], dead: ReadonlyMap<string, Step<L>>): Step<L>[] {
  const taken = new Map<string, Step<L>>();
  for (const step of steps)
    if (!isBehindKey(step, (id) => dead.has(id) && !taken.has(id))) taken.set(step.letter.msgId, step);
  return [...taken.values()];
}

/** The late parts of these jobs, and the parts of those, that wait for no dead letter. */
function readyLateParts<L extends FlowLetter>(jobs: readonly Step<L>[], dead: ReadonlyMap<string, Step<L>>): Step<L>[] {
  const deadPartsOf = ({ parts }: Step<L>): Step<L>[] => parts.flatMap((id) => dead.get(id) ?? []);
  const latePartsOf = (step: Step<L>): Step<L>[] =>
    deadPartsOf(step).filter(({ letter }) => letter.deadTimeMs >= step.letter.deadTimeMs);
  const late = new Set(jobs.flatMap(latePartsOf));
  for (const step of late) for (const part of deadPartsOf(step)) late.add(part);

  return [...late].filter((step) => deadPartsOf(step).length === 0).sort((a, b) => a.letter.offset - b.letter.offset);
}
