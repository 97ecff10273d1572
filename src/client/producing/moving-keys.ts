import { asLedgerError, type LedgerError } from '../../protocol/errors.ts';
import type { OutBatch, PendingMessage } from './out-batch.ts';
import type { ProducerTopic } from './producer-topic.ts';
import type { SendQueue } from './send-queue.ts';

export interface MovingProducer {
  /** The queue and lane that the message's key selects in the current route. @throws what the user's selector throws */
  targetOf(topic: ProducerTopic, message: PendingMessage): SendQueue;
  moveTo(target: SendQueue, batch: OutBatch, from: SendQueue): void;
  fail(from: SendQueue, batch: OutBatch, error: LedgerError): void;
  /** The queue may have something to send. */
  mark(queue: SendQueue): void;
}

/**
 * Keeps the order of each key while a topic's writable queues change. The key's earlier messages wait in its old queue,
 * and later ones join its new queue. So all keyed batches of the topic are held, except that those in doubt are sent
 * again. When it is known which ones are stored, the others are placed again together.
 */
export class MovingKeys {
  readonly #producer: MovingProducer;
  readonly #held = new Set<ProducerTopic>();

  constructor(producer: MovingProducer) {
    this.#producer = producer;
  }

  hold(topic: ProducerTopic): void {
    this.#held.add(topic);
    for (const lane of topic.lanes()) lane.holdsKeyed = true;
  }

  /** Ends the hold of each topic whose keyed batches are all certainly not stored. */
  release(): void {
    for (const topic of this.#held) {
      const lanes = topic.lanes();
      if (lanes.some((lane) => lane.mayHaveStoredKeyed)) continue;

      this.#held.delete(topic);
      for (const lane of lanes) lane.holdsKeyed = false;
      if (topic.known?.queues.length !== 0) this.#placeAgain(topic, lanes);
      for (const lane of lanes) if (lane.pending.length > 0) this.#producer.mark(lane);
    }
  }

  #placeAgain(topic: ProducerTopic, lanes: readonly SendQueue[]): void {
    // Under one route, the messages of a key are in one lane, whose order the stable sort keeps.
    const taken = lanes.flatMap((from) => from.takeKeyed().map((batch) => ({ from, batch })));
    taken.sort((a, b) => (a.batch.routeVersion ?? 0) - (b.batch.routeVersion ?? 0));

    const failures: Parameters<MovingProducer['fail']>[] = [];
    for (const { from, batch } of taken) {
      try {
        for (const [target, messages] of this.#byTarget(topic, batch)) {
          const part = batch.part(messages);
          part.routeVersion = topic.known?.route.version;
          this.#producer.moveTo(target, part, from);
        }
      } catch (thrown) {
        failures.push([from, batch, asLedgerError(thrown)]);
      }
    }

    // A failure frees capacity and runs callbacks. The sends that follow from it must not get ahead of the batches
    // above.
    for (const failure of failures) this.#producer.fail(...failure);
  }

  #byTarget(topic: ProducerTopic, { whole, messages }: OutBatch): Map<SendQueue, PendingMessage[]> {
    const targetOf = (message: PendingMessage): SendQueue => this.#producer.targetOf(topic, message);
    return whole ? new Map([[targetOf(messages[0] as PendingMessage), messages]]) : Map.groupBy(messages, targetOf);
  }
}
