import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { messagesOf } from '../../../jobs/pop/serving/read-messages.ts';
import { expiryOf } from '../../../jobs/pop/serving/runnable.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import type { KeptOffsets } from './state/backlogs.ts';

const BYTES_PER_READ = 1024 * 1024;
const MESSAGES_PER_READ = 1_024;
/** A check of retention reads no more than this. The next one continues. */
const BYTES_PER_CHECK = 1024 * BYTES_PER_READ;
/** The reader expects the session of a client, and these reads have none. */
const NO_SESSION = { closed: false, congested: false };

/** A message that had not expired when it was read. */
interface Living {
  readonly offset: number;
  readonly expiresAtMs: number;
}

/**
 * Moves stopped consumer groups past their expired messages, so that messages which no consumer would get do not pin
 * the log. A group is *stopped* in a queue if it has no members or is paused, and none of its popped messages there is
 * invisible (`state/stopped-backlogs.ts`). Running consumers skip expired messages themselves.
 *
 * The leader's retention calls skipBefore() before it measures what copying the backlogs would cost.
 */
export class BacklogExpiry {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;
  /**
   * By queue, the unexpired message at which the last check stopped. Most backlogs never expire, and this saves reading
   * their first message at every check.
   */
  readonly #living = new WeakMap<QueueState, Living>();
  /** Bytes that the current check has read. */
  #readBytes = 0;

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
  }

  /**
   * Skips the expired messages with which backlogs begin, as far as they lie before a position of the log.
   * @param kept for each queue with a kept backlog, the first offset that must stay
   * @returns whether any backlog has become shorter
   */
  async skipBefore(position: number, kept: KeptOffsets): Promise<boolean> {
    const { leadership, replica, scheduler, state } = this.#context;
    const { signal } = leadership;
    const ends = await scheduler.run(state.segments.offsetsAt(position, scheduler), { priority: 'background' });
    let hasSkipped = false;
    this.#readBytes = 0;
    for (const [queue, from] of kept) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
      if (signal.aborted) break;
      const end = Math.max(queue.logMinOffset, ends.get(queue.topic.id)?.[queue.queueId] ?? 0);
      const living = this.#living.get(queue);
      if (from >= end || (living?.offset === from && living.expiresAtMs > replica.logTimeMs())) continue;
      if ((await this.#expiredUpTo(queue, from, from + 1)) > from && (await this.#skip(queue, from, end)))
        hasSkipped = true;
    }
    return hasSkipped;
  }

  async #skip(queue: QueueState, from: number, end: number): Promise<boolean> {
    const { replica, state } = this.#context;
    const stopped = state.stoppedBacklogs.in(queue, replica.logTimeMs());
    if (!stopped.some((backlog) => backlog.from === from)) return false;
    // The command ends all popped messages of a group, so it can move a group only if all up to its cursor have
    // expired.
    const to = await this.#expiredUpTo(queue, from, Math.max(end, ...stopped.map(({ popped }) => popped?.cursor ?? 0)));
    const skips = stopped.filter((backlog) => backlog.from < to && (backlog.popped?.cursor ?? 0) <= to);
    return (await Promise.all(skips.map(({ group }) => this.#commit(group, queue, from, to)))).includes(true);
  }

  #commit(name: string, { topic, queueId }: QueueState, from: number, to: number): Promise<boolean> {
    const { metrics, observations, state } = this.#context;
    return new Promise((resolve) => {
      this.#commands.propose(
        { type: 'backlogExpire', group: name, topicId: topic.id, queueId, from, to },
        (error, [messages = 0]) => {
          const group = state.groups.named(name);
          if (error === null && group !== undefined) {
            observations.expired.set(group, (observations.expired.get(group) ?? 0) + messages);
            metrics.messagesExpired(topic.name, name, messages);
          }
          resolve(error === null);
        },
      );
    });
  }

  /** @returns the offset up to which all messages have expired, at most `end` */
  async #expiredUpTo(queue: QueueState, from: number, end: number): Promise<number> {
    const { replica, scheduler } = this.#context;
    const limits = { maxBytes: BYTES_PER_READ, maxMessages: MESSAGES_PER_READ, maxExcess: Number.POSITIVE_INFINITY };
    let offset = from;
    while (offset < end && offset >= queue.minOffset && this.#readBytes < BYTES_PER_CHECK) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      const read = await this.#reader.read(queue, {
        ...limits,
        offset,
        endOffset: end,
        tagHashes: [],
        sql: null,
        session: NO_SESSION,
      });
      if (read === null || read.nextOffset <= offset) break;
      this.#readBytes += read.raw?.length ?? 0;
      const messageAt = messagesOf(read);
      for (
        const readEnd = Math.min(end, read.nextOffset);
        offset < readEnd;
        offset = Math.min(end, queue.gaps.skip(offset + 1))
      ) {
        const message = messageAt(offset);
        const expiresAtMs = message === null ? Number.POSITIVE_INFINITY : expiryOf(message);
        if (expiresAtMs <= replica.logTimeMs()) continue;
        this.#living.set(queue, { offset, expiresAtMs });
        return offset;
      }
    }
    return offset;
  }
}
