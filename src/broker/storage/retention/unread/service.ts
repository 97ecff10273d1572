import { LOOKING_MEMBER, type PullRequest } from '../../../../protocol/operations/pull.ts';
import type { BrokerContext } from '../../../context.ts';
import type { Lifecycle } from '../../../lifecycle.ts';
import type { Deadline } from '../../../requests/deadlines.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';

/**
 * Tells the state that an unread topic (`state.ts`) has been pulled, so that retention stops keeping its messages for a
 * first reader.
 *
 * Apply notices a consumer group by its first offset. But a pull without a group, or by a broadcasting member, gives no
 * consumer group an offset, and a pull writes no entry. So the leader proposes `topicPulled` at the topic's first pull.
 * If the topic has messages that outlasted the log, that command only gives the reader `retentionMs` to catch up. The
 * leader proposes it again when that time is over, and then the topic counts as read.
 */
export class FirstPulls implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** Topics whose `topicPulled` is not applied yet. */
  readonly #proposed = new Set<number>();
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /**
   * Called for each pull. If the proposal fails, the next pull repeats it. A pull that only shows messages to an
   * operator (LOOKING_MEMBER) does not count.
   */
  pulled({ topic: name, member }: PullRequest): void {
    const { leadership, state } = this.#context;
    const topic = state.topics.named(name);
    if (topic === undefined || !state.readers.awaitsPull(topic)) return;

    if (leadership.ready && member !== LOOKING_MEMBER) this.#propose(topic.id);
  }

  becameReady(): void {
    this.#checkLater();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  due(): void {
    const { replica, state } = this.#context;
    for (const topicId of state.readers.catchingUp)
      if (state.readers.hasHadTime(topicId, replica.logTimeMs())) this.#propose(topicId);
    this.#checkLater();
  }

  #checkLater(): void {
    const { deadlines, leadership, limits, state } = this.#context;
    if (leadership.ready && state.readers.catchingUp.length > 0) deadlines.set(this, limits.retentionCheckMs);
  }

  #propose(topicId: number): void {
    if (this.#proposed.has(topicId)) return;

    this.#proposed.add(topicId);
    this.#commands.propose({ type: 'topicPulled', topicId }, () => {
      this.#proposed.delete(topicId);
      this.#checkLater();
    });
  }
}
