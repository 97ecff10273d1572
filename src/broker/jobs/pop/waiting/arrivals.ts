import { Fifo } from '../../../../base/fifo.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { Room, Take } from '../serving/plans.ts';

/** The most messages of one take. One read must reach them all: it covers this many batches, and each may be one. */
const MAX_TAKE = 512;
const NO_GROWTH = { messages: 0, bytes: 0 } as const;

/** What is on its way to one queue. */
interface Growth {
  readonly forecast: Forecast;
  readonly queue: QueueState;
  messages: number;
  bytes: number;
}

/** What is on its way to one topic. It lasts as long as the topic and the leadership, so a send allocates no table. */
interface Forecast {
  /** By queue id. */
  readonly byQueue: (Growth | undefined)[];
  /** The queues that are about to grow, in the order of their first batches. */
  readonly growing: QueueState[];
  /** Index of the last batch that the forecast leaves out. */
  missedIndex: number;
}

interface Batch {
  readonly index: number;
  readonly growth: Growth;
  readonly messages: number;
  readonly bytes: number;
}

/**
 * The batches that are proposed but not applied, for topics at which pops wait. They tell where each queue is going to
 * end, so that ../service.ts can propose a take in the write group of the sends. That is a forecast: a batch may be a
 * repetition, and other entries may place messages before it.
 */
export class Arrivals {
  /** In log order. */
  readonly #batches = new Fifo<Batch>();
  #forecasts = new WeakMap<TopicState, Forecast>();
  #appliedIndex = 0;

  has(topic: TopicState): boolean {
    return this.queuesOf(topic).length > 0;
  }

  /** The queues of a topic that are about to grow. */
  queuesOf(topic: TopicState): readonly QueueState[] {
    return this.#forecasts.get(topic)?.growing ?? [];
  }

  /** The offset at which a queue is going to end. */
  endOf(queue: QueueState): number {
    return queue.nextOffset + (this.#growthOf(queue)?.messages ?? 0);
  }

  #growthOf({ topic, queueId }: QueueState): Growth | undefined {
    return this.#forecasts.get(topic)?.byQueue[queueId];
  }

  #forecastOf(topic: TopicState): Forecast {
    let forecast = this.#forecasts.get(topic);
    if (forecast === undefined) {
      forecast = { byQueue: [], growing: [], missedIndex: 0 };
      this.#forecasts.set(topic, forecast);
    }
    return forecast;
  }

  /** @param messages at least one */
  add({ index, queue, messages, bytes }: { index: number; queue: QueueState; messages: number; bytes: number }): void {
    const forecast = this.#forecastOf(queue.topic);
    forecast.byQueue[queue.queueId] ??= { forecast, queue, messages: 0, bytes: 0 };
    const growth = forecast.byQueue[queue.queueId] as Growth;

    if (growth.messages === 0) forecast.growing.push(queue);
    growth.messages += messages;
    growth.bytes += bytes;
    this.#batches.push({ index, growth, messages, bytes });
  }

  /**
   * Records that a proposed batch is left out of the forecast. Until it is applied, a take could overtake it with a
   * lower priority, or against fairness.
   */
  miss(topic: TopicState, index: number): void {
    this.#forecastOf(topic).missedIndex = index;
  }

  /** Whether the forecast has all proposed batches of the topic. */
  isComplete(topic: TopicState): boolean {
    return (this.#forecasts.get(topic)?.missedIndex ?? 0) <= this.#appliedIndex;
  }

  applied(appliedIndex: number): void {
    this.#appliedIndex = appliedIndex;
    while ((this.#batches.first?.index ?? Number.POSITIVE_INFINITY) <= appliedIndex) {
      const { growth, messages, bytes } = this.#batches.shift() as Batch;
      growth.messages -= messages;
      growth.bytes -= bytes;
      if (growth.messages === 0) remove(growth.forecast.growing, growth.queue);
    }
  }

  /**
   * @param starts where the pop may begin to take, best first
   * @returns the takes of arriving messages for which there is room
   */
  takes(starts: Iterable<Omit<Take, 'count'>>, room: Room): Take[] {
    const takes: Take[] = [];
    for (const { queue, from } of starts) {
      const { messages, bytes } = this.#growthOf(queue) ?? NO_GROWTH;
      const left = queue.nextOffset + messages - from;
      if (left <= 0) continue;
      if (bytes > room.bytes) break;
      const take = { queue, from, count: Math.min(left, room.messages, MAX_TAKE) };
      takes.push(take);
      room.use(take, take.count, bytes);
      // The next queue may have a lower priority.
      if (room.isFull || take.count < left) break;
    }
    return takes;
  }

  clear(): void {
    this.#batches.clear();
    this.#forecasts = new WeakMap();
  }
}

/** The queue is usually the first, because batches are applied in the order of their arrival. */
function remove(queues: QueueState[], queue: QueueState): void {
  if (queues[0] === queue) queues.shift();
  else queues.splice(queues.indexOf(queue), 1);
}
