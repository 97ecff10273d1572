import type { QueueState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Asked } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf } from '../../state/commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { Checkpoint, DeliveryState } from '../pop/state/checkpoints.ts';
import { repeating, takenIdsOf } from './former-places.ts';
import type { TakenIds } from './state/taken-ids.ts';

const NO_SESSION = { closed: false, congested: false };

interface Repeated {
  /** Empty until they are read. */
  ids: readonly TakenIds[];
  /** The start of the segment in which a renewal has last repeated them. */
  position: number;
}

/**
 * Keeps the jobs of a long attempt findable by their ids. An attempt can outlast the segment of its delivery, and
 * retention would then delete the ids that the delivery has repeated (`former-places.ts`). So in each later segment,
 * one renewal repeats them again; `../pop/settling/pop-receipts.ts` asks for that.
 *
 * No renewal waits for the read of the ids: the first one starts the read, and the next one has its result.
 */
export class LongAttempts {
  readonly #context: BrokerContext;
  readonly #reader: Reader;
  /** By delivery. An entry goes when its delivery has ended and is garbage collected. */
  readonly #repeated = new WeakMap<DeliveryState, Repeated>();

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
  }

  /** @returns the envelope with the ids for the proposal of a renewal; undefined if this renewal need not repeat them */
  askedFor({ group, topicId, queueId, checkpoint: id }: CommandOf<'popRenew'>): Asked | undefined {
    const { pop, segments, topics } = this.#context.state;
    const queue = topics.queue(topicId, queueId);
    const checkpoint = pop.queue(group, topicId, queueId)?.checkpoints.get(id);
    const lastPlace = segments.starts.at(-1);
    if (queue === undefined || checkpoint === undefined || lastPlace === undefined) return undefined;

    const { delivery } = checkpoint;
    if (delivery.sinceMs > lastPlace.logTimeMs) return undefined;

    const repeated = this.#repeated.getOrInsertComputed(delivery, () => {
      const started: Repeated = { ids: [], position: 0 };
      // After a failed read, the next renewal tries again.
      this.#read(group, queue, checkpoint, started).catch(() => this.#repeated.delete(delivery));
      return started;
    });
    if (repeated.ids.length === 0 || repeated.position === lastPlace.position) return undefined;

    repeated.position = lastPlace.position;
    return repeating(undefined, repeated.ids);
  }

  async #read(group: string, queue: QueueState, checkpoint: Checkpoint, into: Repeated): Promise<void> {
    const { limits, state } = this.#context;
    const only = checkpoint.offsetsLeft();
    const read = await this.#reader.read(queue, {
      offset: checkpoint.firstLeft(),
      endOffset: checkpoint.endOffset,
      only,
      maxBytes: limits.maxPullBytes,
      maxMessages: checkpoint.count,
      maxExcess: 1,
      tagHashes: [],
      sql: null,
      session: NO_SESSION,
    });
    if (read !== null) into.ids = takenIdsOf(state.segments, group, queue.queueId, read);
  }
}
