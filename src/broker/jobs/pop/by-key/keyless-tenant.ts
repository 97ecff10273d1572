import type { KeyLimit } from '../../../../protocol/operations/group-controls.ts';
import type { PopQueue, QueueWatcher } from '../state/pop-queue.ts';
import type { Job, Key } from './key.ts';

/** One tenant for each group and topic. Their KeyLimit identifies them, and is replaced at each change. */
const TENANTS = new WeakMap<KeyLimit, KeylessTenant>();

/**
 * The jobs without an ordering key in all queues of a fair group's topic. Fairness serves them together as one key.
 * Otherwise, in a topic with 8 queues, they would get as many turns as 8 keys.
 */
export class KeylessTenant {
  /** Rises when one of these jobs is chosen, like the ticket of a key. */
  ticket = 0;
  /** The queues that have such jobs in progress, each with the index that counts them. */
  readonly #busy = new Map<PopQueue, { readonly index: QueueWatcher; readonly key: Key }>();
  /** The tenant's ticket before each job was chosen, for released(). */
  readonly #ticketsBefore = new WeakMap<Job, number>();

  static of(limit: KeyLimit | undefined): KeylessTenant | null {
    if (limit !== undefined && !TENANTS.has(limit)) TENANTS.set(limit, new KeylessTenant());
    return (limit && TENANTS.get(limit)) ?? null;
  }

  get inProgress(): number {
    let jobs = 0;
    for (const [queue, { index, key }] of this.#busy) {
      // An index is not told when it is dropped.
      if (queue.watcher === index) jobs += key.inProgress;
      else this.#busy.delete(queue);
    }
    return jobs;
  }

  /** Call it after each change of a queue's jobs without a key. */
  changed(queue: PopQueue, index: QueueWatcher, key: Key): void {
    if (queue.watcher !== index) return;
    if (key.inProgress > 0) this.#busy.set(queue, { index, key });
    else this.#busy.delete(queue);
  }

  chosen(job: Job): void {
    this.#ticketsBefore.set(job, this.ticket);
    this.ticket = job.key.ticket;
  }

  /** A chosen job was not delivered, so the tenant keeps its place. */
  released(job: Job): void {
    this.ticket = Math.min(this.ticket, this.#ticketsBefore.get(job) ?? this.ticket);
  }
}
