import { BoundedMap } from '../../../base/bounded-map.ts';
import { skipText } from '../../../protocol/backlog-texts.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerMetrics } from '../../ports.ts';
import type { Session } from '../../requests/session.ts';

/** A join that fails never calls report(), which removes a group's entry. So the entries need a limit. */
const MAX_GROUPS = 1_000;

/**
 * Warns a new consumer group that it begins after messages which are still stored. By RocketMQ's rule, a group with the
 * start `young` skips the messages of a queue that is not young (`group-starts.ts`). Its user did not ask for that. The
 * leader counts these messages while it chooses the start offsets, and reports them before it answers the join.
 */
export class SkippedStarts {
  /**
   * The skipped messages by group and queue. They are not summed up yet, because a start offset may be chosen again if
   * its commit is refused.
   */
  readonly #byGroup = new BoundedMap<string, Map<QueueState, number>>(MAX_GROUPS);

  /** The group is about to begin at `offset`. */
  note(group: string, queue: QueueState, offset: number): void {
    const messages = queue.countBetween(queue.minOffset, offset);
    if (messages === 0) return;
    this.#byGroup.set(group, (this.#byGroup.get(group) ?? new Map<QueueState, number>()).set(queue, messages));
  }

  /** Call it when the start offsets are committed. */
  report(group: string, session: Session, metrics: BrokerMetrics): void {
    const byTopic = new Map<string, number>();
    for (const [{ topic }, messages] of this.#byGroup.get(group) ?? [])
      byTopic.set(topic.name, (byTopic.get(topic.name) ?? 0) + messages);
    this.#byGroup.delete(group);
    for (const [topic, messages] of byTopic) {
      metrics.event('new group skips messages', { group, topic, messages });
      session.push(PushKind.groupWarning, { group, topic, text: skipText(group, topic, messages) });
    }
  }

  clear(): void {
    this.#byGroup.clear();
  }
}
