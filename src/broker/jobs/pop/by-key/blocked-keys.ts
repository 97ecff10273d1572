import { type BlockedKey, type BlockedKeys, MAX_LISTED_BLOCKED_KEYS } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import { type Checkpoint, Phase } from '../state/checkpoints.ts';
import type { PopQueue } from '../state/pop-queue.ts';
import type { WaitingRoom } from '../state/waiting-room.ts';
import { KeyIndex } from './key-index.ts';
import { needsPreparing } from './keyed-pops.ts';

/**
 * A message that has not failed blocks its key when a consumer has had it, or it has waited for other jobs, for this
 * long.
 */
const SLOW_MS = 30_000;

/**
 * Collects the blocked keys of a group, queue by queue: the ordering keys whose later messages wait behind one that
 * fails or is slow. The description of a group, the health of a job queue and the metrics report them. Only the leader
 * knows them, and only in queues that it has served by key.
 */
export class BlockedKeySummary {
  /** The numbers of the blocked keys, and of the messages that wait behind their first ones. */
  keys = 0;
  messages = 0;
  /**
   * Messages that wait behind an excused checkpoint. They are no part of `messages`, except in a full queue, where they
   * stop other keys.
   */
  excused = 0;
  readonly #isExcused: (checkpoint: Checkpoint) => boolean;
  /** Queues whose waiting room is full, mostly with blocked messages. The leader cannot look at their later keys. */
  #fullQueues = 0;
  /** The keys with the most blocked messages so far, longest first. */
  #longest: BlockedKey[] = [];

  /** @param isExcused whether it is intended that messages wait behind a checkpoint, such as that of a sleeping job */
  constructor(isExcused: (checkpoint: Checkpoint) => boolean = () => false) {
    this.#isExcused = isExcused;
  }

  add(popped: PopQueue, queue: QueueState, logTimeMs: number, room: WaitingRoom): void {
    const index = KeyIndex.of(popped);
    if (index === null) return;
    const before = this.messages;
    let excused = 0;
    for (const checkpoint of popped.checkpoints.values()) {
      if (this.#isExcused(checkpoint)) {
        excused += index.behind(checkpoint.baseOffset);
        continue;
      }
      if (!isBlocking(checkpoint, logTimeMs)) continue;
      const attempts = Math.max(1, checkpoint.attempts + 1);
      const dependence = checkpoint.isSleeping && { isDependent: true };
      for (const offset of checkpoint.offsetsLeft()) {
        const behind = index.behind(offset);
        if (behind === 0) continue;
        this.keys++;
        this.messages += behind;
        if (behind > (this.#longest[MAX_LISTED_BLOCKED_KEYS - 1]?.behind ?? 0))
          this.#list({ topic: queue.topic.name, queueId: queue.queueId, offset, attempts, behind, ...dependence });
      }
    }
    const { size } = popped.waiting;
    // Any backlog fills the room of a queue. That stops other keys only if the waiting messages do not move.
    const isFull =
      (index.hasUnread || popped.cursor < queue.nextOffset) && !needsPreparing(queue, popped, popped.cursor, room);
    if (isFull && 2 * (this.messages - before + excused) > size) {
      this.#fullQueues++;
      this.messages += excused;
    } else this.excused += excused;
  }

  #list(key: BlockedKey): void {
    this.#longest = [...this.#longest, key].sort((a, b) => b.behind - a.behind).slice(0, MAX_LISTED_BLOCKED_KEYS);
  }

  /** undefined if no key is blocked. */
  description(): BlockedKeys | undefined {
    const { keys, messages } = this;
    return keys === 0 ? undefined : { keys, messages, fullQueues: this.#fullQueues, longest: this.#longest };
  }
}

function isBlocking({ attempts, delivery, isHeld, isSleeping }: Checkpoint, logTimeMs: number): boolean {
  if (attempts > 0 || delivery.phase === Phase.failed) return true;
  return (isHeld || isSleeping) && delivery.sinceMs !== 0 && logTimeMs - delivery.sinceMs >= SLOW_MS;
}
