/** The two sizes for which turns have a bound. */
import { StateLimits } from '../../src/broker/limits.ts';
import type { Stopwatch } from './stopwatch.ts';

export interface Size {
  readonly name: string;
  readonly topics: number;
  /** In all topics together. */
  readonly queues: number;
  /** In the largest topic. */
  readonly queuesPerTopic: number;
  readonly groups: number;
  /** The number of anything else that has this limit. */
  of(limit: number): number;
}

export const SIZES: readonly Size[] = [
  {
    name: 'ordinary',
    topics: 2_000,
    queues: 10_000,
    queuesPerTopic: 10_000,
    groups: 1_000,
    of: (limit) => Math.floor(limit / 10),
  },
  {
    name: 'limits',
    topics: StateLimits.maxTopics,
    queues: StateLimits.maxQueues,
    queuesPerTopic: StateLimits.maxQueuesPerTopic,
    groups: StateLimits.maxGroupsSinceV7,
    of: (limit) => limit,
  },
];

/** The work to measure. It calls `watch.end()` wherever it gives the event loop a turn. */
export type Work = (watch: Stopwatch) => unknown;

/** Builds the state for one run. That is not measured. */
export type Case = (size: Size) => Work | Promise<Work>;
