/**
 * # Pops that look at ordering keys
 *
 * Two modes share this folder, and a group can have both. *Order by key* delivers only the first unfinished message of
 * each key. *Fairness* serves the keys in rotation, and can limit each key's concurrency and rate. Single keys can have
 * other limits, or a pause (own-keys.ts).
 *
 *  1. `popLook` moves the cursor of a queue. The messages that it passes wait: the replicated state has their offsets,
 *     and nothing else.
 *  2. The leader reads their keys from the log into an index (key-index.ts), which apply tells about each checkpoint
 *     and each finished message. The rule of the index says which keys may start a job (key.ts).
 *  3. `popPick` moves the chosen messages into a checkpoint. From there on they are like any popped message.
 *
 * The modes differ in three places:
 *
 *                  order by key                            fairness
 *     looks        when no key is ready                    always, up to the queue's end (look-ahead.ts)
 *     chooses      the oldest messages of one queue        by tickets, among all queues (fair-choice.ts)
 *     retries      as for any pop                          from the front of their key's FIFO
 *
 * A fair group without limits for keys skips these steps while it has nothing to choose. A parked pop then takes the
 * jobs in the write group of their sends, and the index learns their keys from its answer (followTakes()).
 *
 * ## Invariants
 *
 *  - Apply knows no keys. It only checks that picked messages still wait, and a reset makes that false.
 *  - The index follows the applied state. It offers nothing until it knows the key of every message in a checkpoint.
 *  - A job counts as in progress from its choice until its time is over, or the entry that ends its delivery is
 *    proposed. With order by key, a pick names a pending acknowledgement, and apply checks that it has succeeded.
 *  - All that the limits need is in the checkpoints, so a new leader enforces them exactly. Rates are the exception
 *    (key-rates.ts).
 *
 * For pops that ignore keys, waiting messages are the oldest that were never popped.
 */
import { LedgerError } from '../../../../protocol/errors.ts';
import { MAX_POP_MESSAGES } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import type { Done } from '../serving/outcome.ts';
import type { Take } from '../serving/plans.ts';
import { NO_IDS, type PopQueue } from '../state/pop-queue.ts';
import type { WaitingRoom } from '../state/waiting-room.ts';
import { type Choice, KeyChoice, plainChoice } from './choice.ts';
import { type Bid, chooseFairly } from './fair-choice.ts';
import { NO_KEY, type RuleSource } from './key.ts';
import { keyHashesOf, readForKeys } from './key-hashes.ts';
import { KeyIndex } from './key-index.ts';
import { endForPop, isKeyed, type ServedRequest } from './pop-order.ts';

/**
 * Number of messages in one read for keys. The index adds the maximum in a few milliseconds. The minimum applies while
 * there is room for only a few keys.
 */
const READ_MESSAGES = { min: 64, max: 4_096 } as const;
const NONE_HELD = { common: 0, own: 0, paused: 0 } as const;
const ANY_JOB = { skipped: NO_IDS, onlyRetries: false } as const;

/** `pick`: waiting messages can be delivered. `prepare`: KeyedPops.prepare() may find some. */
export type KeyedStep = 'pick' | 'prepare';

/** A queue of a group. `from` is the group's cursor there. */
interface Source {
  readonly group: string;
  readonly queue: QueueState;
  readonly from: number;
}

/** Whether KeyedPops.prepare() has work in a queue. @param cursor where a look would begin */
export function needsPreparing(
  queue: QueueState,
  popped: PopQueue | undefined,
  cursor: number,
  room: WaitingRoom,
  end = queue.nextOffset,
): boolean {
  const index = KeyIndex.of(popped);
  if (hasTrimmed(queue, popped) || index?.knowsStarted === false) return true;

  const hasRoomForKeys = room.keysFor(popped) > 0;
  if (!hasRoomForKeys) return false;
  return index?.hasUnread === true || (cursor < end && room.messagesFor(popped) > 0);
}

/** KeyedPops.prepare() cannot make a message before this offset ready. @param cursor where a look would begin */
export function firstToPrepare(queue: QueueState, popped: PopQueue | undefined, cursor: number): number {
  if (popped?.isPopping() !== true) return cursor;
  return hasTrimmed(queue, popped) ? 0 : (KeyIndex.of(popped)?.firstUnread ?? 0);
}

/**
 * For the diagnosis: whether a queue has more messages or keys than the leader has room for, so that fairness cannot
 * see its later keys. A queue whose deliveries have just freed a little room still counts.
 */
export function isOutOfRoom(queue: QueueState, popped: PopQueue, room: WaitingRoom): boolean {
  const index = KeyIndex.of(popped);
  if (index === null) return false;

  const unseen = queue.countBetween(Math.max(popped.cursor, queue.minOffset), queue.nextOffset);
  if (unseen > room.messagesFor(popped)) return true;

  const hasKeysToRead = index.hasUnread || unseen > 0;
  return hasKeysToRead && 16 * room.keysFor(popped) < index.keys.size;
}

/** Whether retention has deleted messages that wait. Nothing is picked until a look has dropped them. */
export const hasTrimmed = (queue: QueueState, popped: PopQueue | undefined): boolean =>
  popped !== undefined && popped.waiting.first < queue.minOffset;

/** Numbers of the messages that the limits and pauses of their keys hold back. More workers would not start them. */
export function countHeldByKeys(
  queue: QueueState,
  popped: PopQueue,
  logTimeMs: number,
): Readonly<Record<RuleSource, number>> {
  const index = hasTrimmed(queue, popped) ? null : KeyIndex.of(popped);
  if (index?.rule.limit === undefined) return NONE_HELD;

  index.advance(logTimeMs);
  return index.held;
}

/**
 * Reads keys into the indexes, and chooses among the messages that wait. It serves ../serving/attempts.ts and
 * LookAhead.
 */
export class KeyedPops {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;
  /** The running calls of prepare(), by topic id, queue id and group. */
  readonly #preparing = new Map<string, Promise<void>>();

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
  }

  /**
   * Does one bounded piece of the work that lets an index offer jobs: it moves the cursor unless keys are still unread,
   * and then reads keys. If a piece is running for this group and queue, it waits for that one instead.
   * @throws LedgerError FENCED, TOO_MANY, and the errors of reads and proposals
   */
  prepare(source: Source, request: ServedRequest): Promise<void> {
    const name = `${source.queue.topic.id} ${source.queue.queueId} ${source.group}`;
    const running = this.#preparing.get(name);
    if (running !== undefined) return running;

    const piece = this.#prepare(source, request).finally(() => this.#preparing.delete(name));
    this.#preparing.set(name, piece);
    return piece;
  }

  async #prepare(source: Source, request: ServedRequest): Promise<void> {
    const { leadership, replica, scheduler } = this.#context;
    const { group, queue, from } = source;
    const before = this.#popped(source);
    const isTrimmed = hasTrimmed(queue, before);

    if (isTrimmed) {
      // The index forgets deleted messages in steps, because apply would forget them all in one turn.
      const hasMore = KeyIndex.of(before)?.forgetBelow(queue.minOffset, READ_MESSAGES.max) === true;
      if (hasMore) return scheduler.pause('request');
    }

    if (isTrimmed || KeyIndex.of(before)?.hasUnread !== true) {
      const count = isTrimmed ? 0 : this.#lookCount(source, request, before);
      await this.#commands.commit({
        type: 'popLook',
        group,
        topicId: queue.topic.id,
        queueId: queue.queueId,
        from,
        count,
      });
    }
    if (scheduler.shouldYield()) await scheduler.pause('request');

    const popped = this.#popped(source);
    if (!isKeyed(request) || popped === undefined || leadership.refusal() !== null) return;

    const index = KeyIndex.of(popped) ?? KeyIndex.for(popped, request, replica.logTimeMs());
    await this.#readKeys(queue, popped, index);
  }

  /** Number of offsets that the next look passes. */
  #lookCount({ group, queue, from }: Source, request: ServedRequest, popped: PopQueue | undefined): number {
    const { pop, seals } = this.#context.state;

    // Order by key looks twice as far each time, so it passes a flood in a few entries.
    const doubling = Math.max(MAX_POP_MESSAGES, popped?.waiting.size ?? 0);
    const wanted = request.perKey === undefined ? doubling : Number.POSITIVE_INFINITY;

    const available = Math.max(0, endForPop(seals, queue, request) - from);
    return Math.min(wanted, pop.endOfLook(group, queue, from) - from, available);
  }

  async #readKeys(queue: QueueState, popped: PopQueue, index: KeyIndex): Promise<void> {
    const { scheduler, state } = this.#context;
    const room = index.knowsStarted ? state.pop.room.keysFor(popped) : Number.POSITIVE_INFINITY;
    const maxMessages = Math.min(READ_MESSAGES.max, Math.max(READ_MESSAGES.min, room));
    const unread = index.unread(maxMessages);

    const stored = unread.filter((offset) => offset >= queue.minOffset);
    const [first] = stored;
    const read = first === undefined ? null : await readForKeys(this.#reader, queue, stored);
    if (first !== undefined && (read === null || read.nextOffset <= first)) {
      const shifted = state.shift.shifted(first);
      throw new LedgerError('NOT_READY', `the message at offset ${shifted} cannot be read yet; try again`);
    }

    if (scheduler.shouldYield()) await scheduler.pause('request');
    if (KeyIndex.of(popped) !== index) return;

    const hashOf = read === null ? (): number => NO_KEY : keyHashesOf(read, index.ownKeys);
    const maxKeys = index.keys.size + room;
    for (const offset of unread) {
      const isBeyondRead = read !== null && offset >= read.nextOffset;
      if (isBeyondRead || index.keys.size >= maxKeys) break;
      index.learn(offset, hashOf(offset));
    }
  }

  /**
   * Chooses waiting messages for a pop without fairness. Call it in the turn in which the search has found the step
   * `pick`, or in which an earlier choice was still valid.
   */
  choose(source: Source, request: ServedRequest, maxMessages: number): Choice {
    const popped = this.#popped(source) as PopQueue;

    if (!isKeyed(request)) {
      const { controls, pop } = this.#context.state;
      const hasFairIndex = KeyIndex.of(popped)?.rule.limit !== undefined;
      // Fairness was switched off. Its index would otherwise stay until the last waiting message is gone, and report
      // limits that have ended.
      if (hasFairIndex && controls.keyLimit(source.group, source.queue.topic) === undefined) {
        pop.unwatch(popped);
      }

      const beforeUrgent = request.ordered ? popped.waitingBeforeUrgent : 0;
      const count = beforeUrgent > 0 ? Math.min(maxMessages, beforeUrgent) : maxMessages;
      return plainChoice(source.queue, popped, count, () => this.#popped(source) === popped);
    }

    const index = KeyIndex.of(popped) as KeyIndex;
    const choice = new KeyChoice(source.queue, index, () => this.#popped(source));
    while (choice.size < maxMessages) {
      const offer = index.offer(ANY_JOB);
      if (offer === null || !choice.fits(offer)) break;
      choice.add(offer);
    }
    return choice;
  }

  /** For a fair group. Call it in the turn in which the bids were made. */
  chooseFairly(group: string, bids: readonly Bid[], maxMessages: number, maxQueues: number): KeyChoice[] {
    const { controls } = this.#context.state;
    const newChoice = ({ queue, index, mayJoin }: Bid): KeyChoice => {
      // The index learns of a key's pause only at the next search, and this choice may wait for the disk until then.
      const isOutdated = (): boolean => controls.keyLimit(group, queue.topic) !== index.rule.limit;
      return new KeyChoice(queue, index, () => (isOutdated() ? undefined : this.#popped({ group, queue })), mayJoin);
    };
    return chooseFairly(bids, maxMessages, maxQueues, newChoice);
  }

  /**
   * For a fair group that takes jobs in the write group of their sends. Such a take would remove the queue's index, and
   * a new index would have to read the keys of all jobs in progress. This keeps the indexes, and gives them the new
   * keys from the pop's answer. Keys that the answer lacks are read as usual.
   * @returns the function that ends the attempt in place of `done`
   */
  followTakes(group: string, takes: readonly Take[], done: Done): Done {
    for (const { queue, from, count } of takes) {
      const index = KeyIndex.of(this.#popped({ group, queue }));
      if (index !== null) index.expectsTakesTo = from + count;
    }

    return (outcome) => {
      const parts = outcome.kind === 'deliver' ? outcome.parts : [];
      for (const { queue, messages, read } of parts) {
        const index = KeyIndex.of(this.#popped({ group, queue }));
        if (index === null) continue;

        const hashOf = keyHashesOf(read, index.ownKeys);
        const end = messages.baseOffset + messages.count;
        for (let offset = messages.baseOffset; offset < end; offset++) {
          index.learnTaken(offset, hashOf(offset));
        }
      }

      done(outcome);
    };
  }

  #popped({ group, queue }: Omit<Source, 'from'>): PopQueue | undefined {
    return this.#context.state.pop.queue(group, queue.topic.id, queue.queueId);
  }
}
