import { Roster } from '../../base/roster.ts';

type Listener = () => void;

/** The listeners of a router. A change of one topic costs no time for the listeners of other topics. */
export class RouteListeners {
  /** Each unanswered request to a leader has one. */
  readonly #ofBrokers = new Roster<Listener>();
  readonly #ofTopic = new Map<string, Set<Listener>>();

  /** @returns a function that removes the listener */
  addForBrokers(listener: Listener): () => void {
    const entry = this.#ofBrokers.add(listener);
    return () => void this.#ofBrokers.remove(entry);
  }

  /** @returns a function that removes the listener */
  addForTopic(topic: string, listener: Listener): () => void {
    const listeners = this.#ofTopic.getOrInsertComputed(topic, () => new Set());
    listeners.add(listener);
    return () => {
      const wasLast = listeners.delete(listener) && listeners.size === 0;
      if (wasLast) this.#ofTopic.delete(topic);
    };
  }

  /** Calls each listener once. Those of topics come first: the others may send to the queues of the new routes. */
  notify(topics: readonly string[], haveBrokersChanged: boolean): void {
    const due = new Set(topics.flatMap((topic) => [...(this.#ofTopic.get(topic) ?? [])]));
    if (haveBrokersChanged) for (const listener of this.#ofBrokers.items()) due.add(listener);

    for (const listener of due) listener();
  }

  clear(): void {
    this.#ofBrokers.clear();
    this.#ofTopic.clear();
  }
}
