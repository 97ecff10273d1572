import { dlqTopicOf } from '../../../protocol/names.ts';
import type { BrokerContext } from '../../context.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { Locator } from '../lists/candidates.ts';
import type { JobInBatch } from './job-batches.ts';

/**
 * The jobs that are dead letters of a group, from one pass over these letters. `progress-copier.ts` asks it whether a
 * job that has left its queue still needs its progress.
 *
 * A job can become a dead letter and be retried while the caller searches for it in its queue. So the set never drops a
 * letter, and takes every letter that has come since the first update(), even if it was retried since. An update()
 * before the search and one after it then cannot miss such a job.
 */
export class LetterSet {
  readonly #context: BrokerContext;
  readonly #locator: Locator;
  readonly #group: string;
  /** The position of a batch plus the index in it. That is unique, because a batch has more bytes than messages. */
  readonly #messages = new Set<number>();
  /** The letters before this offset are read. */
  #readTo = 0;
  /** The end of the letters at the first update(). */
  #firstEnd: number | undefined;

  constructor({ context, reader }: { context: BrokerContext; reader: Reader }, group: string) {
    this.#context = context;
    this.#locator = new Locator(reader);
    this.#group = group;
  }

  has({ position, index }: JobInBatch): boolean {
    return this.#messages.has(position + index);
  }

  /**
   * Reads the letters that have come since the last call.
   * @throws as Locator.locate()
   */
  async update(): Promise<void> {
    const { scheduler, state } = this.#context;
    const queue = state.topics.named(dlqTopicOf(this.#group))?.queues[0];
    const end = queue?.nextOffset ?? 0;
    this.#firstEnd ??= end;
    if (queue === undefined) return;

    for (let offset = Math.max(this.#readTo, queue.minOffset); offset < end; offset = queue.gaps.skip(offset + 1)) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
      if (offset < this.#firstEnd && !state.retries.isDead(this.#group, offset)) continue;

      const located = await this.#locator.locate(queue, offset);
      if (located !== null) this.#messages.add(located.reference.position + located.reference.messageIndex);
    }
    this.#readTo = end;
  }
}
