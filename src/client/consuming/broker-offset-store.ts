import { ERRORS } from '../../protocol/errors.ts';
import { itemError } from '../../protocol/item-errors.ts';
import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import { fetchOffsets } from './fetch-offsets.ts';
import type { OffsetOwner, OffsetStore, StoredOffset, StoredQueue } from './offset-store.ts';

/** Each member stores its offsets under a consumer group of its own, which has no members. */
export const broadcastGroupOf = ({ group, instanceName }: OffsetOwner): string => `%BROADCAST%${group}%${instanceName}`;

const brokersOf = (queues: readonly StoredQueue[]): string[] => [
  ...new Set(queues.map(({ brokerName }) => brokerName)),
];

/** Stores the offsets of each broadcasting member at the brokers: they are replicated, and `group lag` shows them. */
export class BrokerOffsetStore implements OffsetStore {
  readonly #core: ClientCore;

  constructor(core: ClientCore) {
    this.#core = core;
  }

  async load(owner: OffsetOwner, queues: readonly StoredQueue[]): Promise<readonly number[]> {
    const group = broadcastGroupOf(owner);
    const found = new Map<StoredQueue, number>();
    for (const brokerName of brokersOf(queues)) {
      const mine = queues.filter((queue) => queue.brokerName === brokerName);
      const offsets = await fetchOffsets(this.#core, brokerName, group, mine);
      mine.forEach((queue, i) => void found.set(queue, offsets[i] ?? -1));
    }
    return queues.map((queue) => found.get(queue) ?? -1);
  }

  async save(owner: OffsetOwner, offsets: readonly StoredOffset[]): Promise<void> {
    const group = broadcastGroupOf(owner);
    // A broker group without a leader must not prevent the others from storing their offsets.
    const saved = await Promise.allSettled(
      brokersOf(offsets).map((brokerName) =>
        this.#save(
          group,
          brokerName,
          offsets.filter((offset) => offset.brokerName === brokerName),
        ),
      ),
    );
    for (const outcome of saved) if (outcome.status === 'rejected') throw outcome.reason;
  }

  async #save(group: string, brokerName: string, offsets: readonly StoredOffset[]): Promise<void> {
    const request = {
      group,
      member: '',
      epoch: 0,
      offsets: offsets.map(({ topic, queueId, offset }) => ({ topic, queueId, offset })),
    };
    const { body } = await this.#core.askLeader(brokerName, Op.offsetCommit, request);
    // Offsets of a deleted topic need not be stored.
    const error = body.errors.find(
      (number) => number !== 0 && number !== ERRORS.QUEUE_NOT_FOUND.number && number !== ERRORS.TOPIC_NOT_FOUND.number,
    );
    if (error !== undefined) throw itemError(body, error, `cannot store the offsets of ${group}`);
  }
}
