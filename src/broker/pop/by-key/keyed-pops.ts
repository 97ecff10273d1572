/**
 * Order by key: of each ordering key, only the first unfinished message is delivered.
 *
 *  1. `popLook` moves the cursor of a queue. The messages that it passes wait: the replicated state has their offsets, and nothing else.
 *  2. The leader reads their keys from the log into an index (key-index.ts), which apply tells about each finished message.
 *  3. `popPick` moves waiting messages that are first of their key into a checkpoint. From there on they are like any popped message.
 *
 * The index follows the applied state. A message that is first of its key stays so until it is finished or the group is reset, and
 * after a reset it does not wait any more. So apply need not know keys: it only checks that the picked messages still wait.
 *
 * A message is picked earlier if the acknowledgement of the one before it is in the log. The pick then names that one, and apply checks
 * that it is finished.
 *
 * For pops that ignore keys, waiting messages are the oldest that were never popped.
 */
import { LedgerError } from '../../../protocol/errors.ts';
import { MAX_POP_MESSAGES, type PopRequest } from '../../../protocol/operations/pops.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import type { Reader } from '../../pull/reader.ts';
import type { QueueState } from '../../topics/state.ts';
import type { PopQueue } from '../pop-queue.ts';
import { keyHashesOf } from './key-hashes.ts';
import { KeyIndex, NO_KEY } from './key-index.ts';
import { roomFor } from './waiting-room.ts';

/** The offsets of one delivery lie within a range of this size. Its checkpoint and its answer have a bit for each. */
const MAX_SPAN = 4_096;
/** Bytes of one read for keys. */
const READ_BYTES = 2 * 1024 * 1024;
/** The index serves all consumers of a group, so its reads do not depend on the connection of one. */
const NO_SESSION = { closed: false, congested: false } as const;

/** `pick`: waiting messages can be delivered. `prepare`: KeyedPops.prepare() may find some. */
export type KeyedStep = 'pick' | 'prepare';

/** A queue of a group, and its cursor. */
interface Source {
  readonly group: string;
  readonly queue: QueueState;
  readonly from: number;
}

/** Waiting messages that are reserved for one delivery. */
export interface Choice {
  /** Ascending; may be empty. */
  readonly offsets: readonly number[];
  /** Messages whose pending acknowledgements must have succeeded before these are delivered. */
  readonly after: readonly number[];
  /** False once a reset or a change of leader has made the choice void. */
  isValid(): boolean;
  /** Call it when the delivery is applied or has failed. Safe to repeat. */
  release(): void;
}

/**
 * What a pop by key can do next in a queue.
 * @param cursor where a look would begin; null: other work on the queue is pending @param waitingInAll as in roomFor()
 */
export function keyedStep(queue: QueueState, popped: PopQueue | undefined, cursor: number | null, waitingInAll: number): KeyedStep | null {
  const index = popped?.isPopping() === true ? KeyIndex.for(popped) : null;
  const isTrimmed = hasTrimmed(queue, popped);
  if (index?.hasReady === true && !isTrimmed) return 'pick';
  if (cursor === null) return null;
  const mayLook = cursor < queue.nextOffset && roomFor(popped?.waiting.size ?? 0, waitingInAll) > 0;
  return isTrimmed || mayLook || (index?.unread.size ?? 0) > 0 ? 'prepare' : null;
}

/** What a pop that ignores keys does with the waiting messages of a queue. */
export const plainStep = (queue: QueueState, popped: PopQueue): KeyedStep => (hasTrimmed(queue, popped) ? 'prepare' : 'pick');

/** Whether retention has deleted messages that wait. */
const hasTrimmed = (queue: QueueState, popped: PopQueue | undefined): boolean =>
  popped !== undefined && popped.waiting.first < queue.minOffset;

/** Finds the messages that pops by key may get. */
export class KeyedPops {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
  }

  /**
   * Does one bounded piece of work: moves the cursor unless keys are still unread, and reads keys.
   * @throws LedgerError FENCED, TOO_MANY, and the errors of reads and proposals
   */
  async prepare(source: Source, { byKey }: PopRequest): Promise<void> {
    const { scheduler } = this.#context;
    const { group, queue, from } = source;
    const before = this.#popped(source);
    const isTrimmed = hasTrimmed(queue, before);
    if (isTrimmed || (KeyIndex.of(before)?.unread.size ?? 0) === 0) {
      const count = isTrimmed ? 0 : Math.min(MAX_POP_MESSAGES, queue.nextOffset - from);
      await this.#commands.commit({ type: 'popLook', group, topicId: queue.topic.id, queueId: queue.queueId, from, count });
    }
    if (scheduler.shouldYield()) await scheduler.pause('request');
    const popped = this.#popped(source);
    if (byKey !== undefined && popped !== undefined && this.#context.leadership.refusal() === null)
      await this.#readKeys(queue, KeyIndex.for(popped));
  }

  async #readKeys(queue: QueueState, index: KeyIndex): Promise<void> {
    index.read(queue.minOffset, () => NO_KEY);
    const only = index.unread.lowest(MAX_POP_MESSAGES);
    if (only.length === 0) return;
    const [offset, endOffset] = [only[0] as number, (only.at(-1) as number) + 1];
    const bounds = { maxBytes: READ_BYTES, maxMessages: Number.POSITIVE_INFINITY, maxExcess: 1 };
    const read = await this.#reader.read(queue, { offset, endOffset, only, ...bounds, tagHashes: [], sql: null, session: NO_SESSION });
    if (read === null || read.nextOffset <= offset)
      throw new LedgerError('NOT_READY', `the message at offset ${offset} cannot be read yet; try again`);
    index.read(Math.min(read.nextOffset, endOffset), keyHashesOf(read));
  }

  /** Call it in the turn in which the step `pick` was found, or an earlier choice was still valid. */
  choose(source: Source, { byKey }: PopRequest, maxMessages: number): Choice {
    const popped = this.#popped(source) as PopQueue;
    if (byKey === undefined)
      return {
        offsets: popped.waiting.lowest(maxMessages, MAX_SPAN),
        after: [],
        isValid: () => this.#popped(source) === popped,
        release: () => undefined,
      };
    const index = KeyIndex.for(popped);
    const offsets = index.choose(maxMessages, MAX_SPAN);
    const held = [...offsets];
    return {
      offsets,
      after: index.before(offsets),
      isValid: () => KeyIndex.of(this.#popped(source)) === index,
      release: () => index.release(held.splice(0)),
    };
  }

  #popped({ group, queue }: Source): PopQueue | undefined {
    return this.#context.state.pop.queue(group, queue.topic.id, queue.queueId);
  }
}
