import { topicNotFound } from '../../../protocol/names.ts';
import type { BrokerContext } from '../../context.ts';
import { type Answer, checkReady } from '../../requests/answers.ts';
import type { TopicState } from './state/topics.ts';

const SHOWN_MS = 24 * 3_600_000;

/**
 * Warns that RocketMQ's clients use message groups (their ordering keys) in a topic of the type `normal`, which they
 * consume in any order. A gateway reports that, and the topic's description then has the warning for SHOWN_MS. This is
 * in the leader's memory only. Gateways repeat their reports, so the next leader learns it, too.
 */
export class TopicWarnings {
  readonly #context: BrokerContext;
  readonly #reportedMs = new WeakMap<TopicState, number>();

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  report(name: string): Answer<'topicUnordered'> {
    checkReady(this.#context);
    const { state, clock, metrics } = this.#context;
    const topic = state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    // The gateway's route may be older than a change of the type.
    if (this.#ignoresKeys(topic) && !topic.internal) {
      this.#reportedMs.set(topic, clock.monotonicMs());
      metrics.event('message groups are not ordered', {
        topic: name,
        reason: "RocketMQ's clients consume a topic of the type normal in any order",
        remedy: `run 'ledgermq topic update ${name} --message-type fifo', then restart the push consumers`,
      });
    }
    return {};
  }

  isUnordered(topic: TopicState): boolean {
    const reportedMs = this.#reportedMs.get(topic);
    return (
      reportedMs !== undefined && this.#context.clock.monotonicMs() - reportedMs < SHOWN_MS && this.#ignoresKeys(topic)
    );
  }

  /**
   * Whether the warning applies. If a consumer group is fair on the topic, the keys name tenants, and need no order.
   */
  #ignoresKeys(topic: TopicState): boolean {
    const { controls } = this.#context.state;
    return (
      topic.messageType === 'normal' &&
      !controls.groups().some((group) => controls.keyLimit(group, topic) !== undefined)
    );
  }
}
