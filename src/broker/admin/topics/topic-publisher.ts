import type { TopicRecord } from '../../../routing/records.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { OwnRoutes } from '../../ports.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { versionAfter } from './state/topic-records.ts';
import { recordOf } from './state/topics.ts';

/**
 * Publishes the topics of this broker group in the routes, as this replica has applied them. From there, clients and
 * other broker groups learn of them. `Broker` calls it for each applied change, and after a restore.
 */
export class TopicPublisher implements Lifecycle {
  readonly #state: BrokerStateMachine;
  readonly #routes: OwnRoutes;
  readonly #brokerName: string;
  /** The published records of the topics that have queues here. */
  readonly #published = new Map<string, TopicRecord>();
  #closed = false;

  constructor(state: BrokerStateMachine, routes: OwnRoutes, brokerName: string) {
    this.#state = state;
    this.#routes = routes;
    this.#brokerName = brokerName;
  }

  publish(record: TopicRecord, logIndex: number): void {
    const isHere = record.placement.some(({ brokerName }) => brokerName === this.#brokerName);
    if (record.deleted || !isHere) this.#published.delete(record.name);
    else this.#published.set(record.name, record);

    const { tokens } = this.#state;
    this.#routes.publishTopic(record, tokens.of(logIndex), tokens.floor);
  }

  /** Publishes every record of the state. */
  restored(): void {
    if (this.#closed) return;
    const { topics, pastTopics, appliedIndex } = this.#state;

    // A published topic that the snapshot lacks was deleted, or it was moved to other groups. Only a deleted one may be
    // published as deleted: for a moved topic, the other groups would delete it with all its messages.
    for (const old of this.#published.values()) {
      if (topics.record(old.name) === null && pastTopics.wasDeleted(old)) {
        this.publish({ ...old, version: versionAfter(old), deleted: true }, appliedIndex);
      }
    }

    const records = [...topics.public().map(recordOf), ...topics.allGone()];
    for (const record of records) this.publish(record, appliedIndex);
  }

  /** A snapshot that is still being installed may restore the state after this call. That must publish nothing. */
  close(): void {
    this.#closed = true;
  }
}
