import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { LevelDelivery } from './level-delivery.ts';
import type { TimersListener } from './state/timers.ts';
import { WaitingReferences } from './waiting-references.ts';
import { WheelDelivery } from './wheel-delivery.ts';

/**
 * The leader's part of delayed delivery: proposes the delivery of due messages. A proposal may be lost or repeated,
 * since the replicated state delivers each message exactly once.
 */
export class TimerDelivery implements TimersListener, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #references: WaitingReferences;
  /** Level n is at n − 1. */
  readonly #levels: LevelDelivery[] = [];
  readonly #wheel: WheelDelivery;
  /** Levels that got messages since the last run. */
  readonly #grown = new Set<number>();

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#references = new WaitingReferences(context, reader);
    this.#wheel = new WheelDelivery(context, commands, this.#references);
    context.state.timers.listen(this);
  }

  get near(): WheelDelivery['near'] {
    return this.#wheel.near;
  }

  /** Log time at which the next message is due; −1 if none is known to wait. */
  get nextDueMs(): number {
    const { near, unreadableFromMs } = this.#wheel;
    const all = [near.nextDueMs, unreadableFromMs, ...this.#levels.map((level) => level.nextDueMs)];
    const dues = all.filter((dueMs) => dueMs >= 0);
    return dues.length === 0 ? -1 : Math.min(...dues);
  }

  onWaits(topicId: number, messages: number, askedDelayMs: number | null): void {
    const topic = this.#context.state.topics.withId(topicId);
    if (topic === undefined || !this.#context.leadership.ready) return;
    this.#context.metrics.timersEnqueued(topic.name, messages, askedDelayMs);
  }

  onPlaced(topicId: number, messages: number): void {
    const topic = this.#context.state.topics.withId(topicId);
    if (topic === undefined || !this.#context.leadership.ready) return;
    this.#context.metrics.timersDequeued(topic.name, messages);
  }

  onLevel(level: number): void {
    this.#grown.add(level);
  }

  onTimer(dueMs: number, position: number, sizeBytes: number, count: number, bloom: number): void {
    this.#wheel.onTimer(dueMs, position, sizeBytes, count, bloom);
  }

  /** The delays of the levels changed, so a sleeping level may have to wake earlier. */
  onLevelsChanged(): void {
    for (let level = 1; level <= this.#context.state.timers.levels.count; level++) this.#grown.add(level);
  }

  becameReady(): void {
    this.onLevelsChanged();
    this.#wheel.becameReady();
  }

  leadershipLost(): void {
    for (const level of this.#levels) level.loop.stop();
    this.#wheel.leadershipLost();
    this.#grown.clear();
  }

  close(): void {
    this.leadershipLost();
  }

  /** Called after each run of applied entries. */
  afterApply(): void {
    if (!this.#context.leadership.ready) {
      this.#grown.clear();
      return;
    }

    for (const level of this.#levels) {
      if (level.loop.awaitsApply) level.loop.run();
    }
    this.#wheel.applied();

    if (this.#grown.size === 0) return;
    for (const level of this.#grown) this.#level(level).loop.run();
    this.#grown.clear();
  }

  #level(level: number): LevelDelivery {
    while (this.#levels.length < level) {
      const next = this.#levels.length + 1;
      this.#levels.push(new LevelDelivery(next, this.#context, this.#commands, this.#references, this.#wheel));
    }
    return this.#levels[level - 1] as LevelDelivery;
  }
}
