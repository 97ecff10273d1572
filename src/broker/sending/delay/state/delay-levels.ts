import { DEFAULT_DELAY_LEVELS, parseDelayLevels } from '../../../../base/delay-table.ts';
import { SCHEDULE_TOPIC } from '../../../../protocol/names.ts';
import type { QueueState, TopicState, Topics } from '../../../admin/topics/state/topics.ts';

const FIRST_TABLE = parseDelayLevels(DEFAULT_DELAY_LEVELS) as readonly number[];

/**
 * Messages that are delayed by levels. All messages of a level have the same delay, and log time never goes back, so
 * the first one stored is the first one due. Therefore the units of a level's queue are its timers, and an offset says
 * how far they are delivered.
 *
 * When the table of levels changes, waiting messages keep their delays. Until they are delivered, new messages of such
 * a level wait in the timer wheel instead: behind messages with a longer delay they would be late.
 */
export class DelayLevels {
  readonly #topics: Topics;
  /** Level n is at n − 1. */
  delaysMs = FIRST_TABLE;
  /** By level: all messages before this offset are delivered. */
  readonly #delivered: number[] = [];
  /** By level: position of the last unit that is delivered; −1 if there is none. */
  readonly #deliveredPosition: number[] = [];
  /** By level: the delay of the messages that wait in its queue, if it differs from that in the table. */
  readonly #former = new Map<number, number>();

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  clear(): void {
    this.delaysMs = FIRST_TABLE;
    this.#delivered.length = 0;
    this.#deliveredPosition.length = 0;
    this.#former.clear();
  }

  pack(): unknown {
    const former = [...this.#former].sort(([a], [b]) => a - b);
    const packed = [[...this.delaysMs], [...this.#delivered], [...this.#deliveredPosition]];
    return former.length === 0 ? packed : [...packed, former];
  }

  unpack(packed: unknown): void {
    const [delaysMs, delivered, positions, former = []] = packed as [number[], number[], number[], [number, number][]?];
    for (const [level, delayMs] of former) this.#former.set(level, delayMs);
    this.delaysMs = delaysMs;
    this.#delivered.push(...delivered);
    this.#deliveredPosition.push(...positions);
  }

  /** @param keeps whether waiting messages keep their delays; false below the feature level that supports it */
  change(delaysMs: readonly number[], keeps: boolean): void {
    const before = Array.from({ length: this.count }, (_, i) => this.waitMs(i + 1));
    this.delaysMs = [...delaysMs];
    if (!keeps) return;
    before.forEach((waitMs, i) => {
      if (this.pending(i + 1) > 0 && waitMs !== this.delayMs(i + 1)) this.#former.set(i + 1, waitMs);
      else this.#former.delete(i + 1);
    });
  }

  /** Whether the messages that wait in the level's queue have another delay than new ones. */
  isChanging(level: number): boolean {
    return this.#former.has(level);
  }

  /** Delay of the messages that wait in the level's queue. */
  waitMs(level: number): number {
    return this.#former.get(level) ?? this.delayMs(level);
  }

  /** Number of levels: those of the table, and those that only an earlier, longer table had. */
  get count(): number {
    return Math.max(this.delaysMs.length, this.#topics.named(SCHEDULE_TOPIC)?.queues.length ?? 0);
  }

  /** @param level 1…; a level above the last one means the last, as in RocketMQ */
  clamp(level: number): number {
    return Math.min(level, this.delaysMs.length);
  }

  /** Delay of new messages. A level that is not in the table any more has the delay of the last one. */
  delayMs(level: number): number {
    return this.delaysMs[this.clamp(level) - 1] as number;
  }

  /** Creates the queue if it does not exist. */
  queue(level: number): QueueState {
    const topic: TopicState = this.#topics.internal(SCHEDULE_TOPIC, Math.max(level, this.delaysMs.length));
    return topic.queues[level - 1] as QueueState;
  }

  /** Undefined if the level has no queue yet. */
  known(level: number): QueueState | undefined {
    return this.#topics.named(SCHEDULE_TOPIC)?.queues[level - 1];
  }

  delivered(level: number): number {
    return this.#delivered[level - 1] ?? 0;
  }

  /** Number of messages that wait. */
  pending(level: number): number {
    return (this.known(level)?.nextOffset ?? 0) - this.delivered(level);
  }

  get isEmpty(): boolean {
    for (let level = 1; level <= this.count; level++) if (this.pending(level) !== 0) return false;
    return true;
  }

  /** Whether a timer of this level at that position is still to be delivered. It does not check that there is one. */
  isPending(level: number, position: number): boolean {
    return this.known(level) !== undefined && position > (this.#deliveredPosition[level - 1] ?? -1);
  }

  /** Records that the level is delivered up to `offset`. @param position of the last unit before `offset` */
  deliver(level: number, offset: number, position: number): void {
    while (this.#delivered.length < level) {
      this.#delivered.push(0);
      this.#deliveredPosition.push(-1);
    }
    this.#delivered[level - 1] = offset;
    this.#deliveredPosition[level - 1] = position;
    if (this.pending(level) === 0) this.#former.delete(level);
  }
}
