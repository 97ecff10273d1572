import { decodeAfter } from '../../protocol/after-list.ts';
import { Property } from '../../protocol/properties.ts';
import type { MessageLine } from '../messages/message-line.ts';

interface Deferred<T> {
  readonly job: T;
  readonly partIds: readonly string[];
  /** Topic and ordering key; null: it has no key. */
  readonly order: string | null;
}

/**
 * A job with `after` fails if a worker finds one of its parts missing, and those may be anywhere in the tails of all
 * broker groups. So a replay defers such a job until its parts are stored, together with the later messages of its
 * ordering key.
 */
export class DeferredJobs<T extends { readonly line: MessageLine }> {
  readonly #deferred: Deferred<T>[] = [];
  readonly #orders = new Set<string>();

  /** Call it in the order of the log. @returns false if the job can be sent now */
  defer(job: T): boolean {
    const { topic, orderKey, systemProperties } = job.line;
    const partIds = partIdsOf(systemProperties?.[Property.after]);
    return this.#keepIf(partIds.length > 0, { job, partIds, order: orderKey ? `${topic} ${orderKey}` : null });
  }

  /** Removes the jobs that wait for none of these ids. */
  takeReady(unsent: ReadonlySet<string>): T[] {
    const ready: T[] = [];
    this.#orders.clear();
    for (const one of this.#deferred.splice(0)) {
      const lacksPart = one.partIds.some((id) => unsent.has(id));
      if (!this.#keepIf(lacksPart, one)) ready.push(one.job);
    }
    return ready;
  }

  takeAll(): T[] {
    return this.takeReady(new Set());
  }

  #keepIf(lacksPart: boolean, one: Deferred<T>): boolean {
    if (!lacksPart && (one.order === null || !this.#orders.has(one.order))) return false;
    this.#deferred.push(one);
    if (one.order !== null) this.#orders.add(one.order);
    return true;
  }
}

function partIdsOf(after: string | undefined): string[] {
  try {
    return after === undefined ? [] : decodeAfter(after).jobs.map(({ msgId }) => msgId);
  } catch {
    // A damaged list fails at the worker, whenever the job is sent.
    return [];
  }
}
