import type { TopicList } from '../../client/admin/partial-lists.ts';
import type { ReplicaView } from '../../client/admin/replicas.ts';
import { shiftOf } from '../../protocol/operations/topics.ts';

/** A rate over a shorter time jumps too much; one over a longer time is no longer about now. */
const MIN_MS = 1_000;
const MAX_MS = 60_000;

type Described = TopicList['topics'][number];

const keyOf = (part: Described): string => `${part.topicId}/${part.describedBy}/${shiftOf(part)}/${part.topic}`;

/** Messages per second of each queue, from the ends of the queues in two lists of topics. */
export class Rates {
  readonly #before: ReadonlyMap<string, Described>;
  readonly #overMs: number;

  /** @param overMs time between the two lists */
  constructor(before: readonly Described[], overMs: number) {
    this.#before = new Map(overMs < MIN_MS || overMs > MAX_MS ? [] : before.map((topic) => [keyOf(topic), topic]));
    this.#overMs = overMs;
  }

  /** By queue id. It lacks the queues that are new in the list. */
  ofQueues(topic: Described): ReadonlyMap<number, number> {
    const ends = new Map(this.#before.get(keyOf(topic))?.queues.map(({ queueId, maxOffset }) => [queueId, maxOffset]));
    const rates = new Map<number, number>();
    for (const { queueId, maxOffset } of topic.queues) {
      const before = ends.get(queueId);
      if (before !== undefined) rates.set(queueId, ((maxOffset - before) * 1_000) / this.#overMs);
    }
    return rates;
  }

  /**
   * Sum over the broker groups that are in both lists, so that a group that comes back is no burst. null if there is
   * none.
   */
  ofTopic(parts: readonly Described[]): number | null {
    let messages: number | null = null;
    for (const part of parts) {
      const before = this.#before.get(keyOf(part));
      if (before !== undefined) messages = (messages ?? 0) + endOf(part) - endOf(before);
    }
    return messages === null ? null : (Math.max(0, messages) * 1_000) / this.#overMs;
  }
}

/** A sum of shifted offsets would be too large to be exact. */
const endOf = (part: Described): number =>
  part.queues.reduce((sum, { maxOffset }) => sum + (maxOffset - shiftOf(part)), 0);

/** Positions of the ends of the replicas' logs. */
export interface LogEnds {
  readonly ends: ReadonlyMap<string, number>;
  readonly at: number;
}

export const replicaKey = ({ brokerName, replicaId }: Pick<ReplicaView, 'brokerName' | 'replicaId'>): string =>
  `${brokerName}/${replicaId}`;

export function logEnds(views: readonly ReplicaView[]): LogEnds['ends'] {
  return new Map(views.flatMap((view) => (view.status === null ? [] : [[replicaKey(view), view.status.endPosition]])));
}

/** Bytes per second by which each log grew. A log that was cut at its end did not grow. */
export function logRates(before: LogEnds, now: LogEnds): ReadonlyMap<string, number> {
  const overMs = now.at - before.at;
  if (overMs < MIN_MS || overMs > MAX_MS) return new Map();
  return new Map(
    [...now.ends].flatMap(([key, end]) => {
      const start = before.ends.get(key);
      return start === undefined ? [] : [[key, (Math.max(0, end - start) * 1_000) / overMs]];
    }),
  );
}
