import { LedgerError } from '../../../../protocol/errors.ts';
import type { JournalEvent } from '../../../../protocol/operations/job-events.ts';
import type { Deadlines } from '../../../requests/deadlines.ts';
import type { Session } from '../../../requests/session.ts';
import type { Owner } from '../state/journal.ts';

/** Requests for events that may wait at a time. Clients repeat the others. */
export const MAX_WATCHES = 10_000;

/** The events for which a request waits. */
interface Wanted {
  readonly session: Session;
  readonly owners: readonly Owner[];
  readonly types: readonly JournalEvent[];
  /** A log time, which may lie in the future. */
  readonly fromMs: number;
}

/** Records the first wanted event since it was opened. */
export interface Watch extends Disposable {
  /** The log time of that event; null: there was none. */
  readonly firstEventMs: number | null;
  /** Ends early at that event, and with the connection or the leadership. */
  wait(waitMs: number): Promise<void>;
}

interface OpenWatch extends Wanted {
  firstEventMs: number | null;
  readonly end: () => void;
}

/**
 * The requests that wait for the next event of a job queue (long polling). `../service.ts` opens a watch for each, and
 * disposes of it when the request ends.
 */
export class Watches {
  readonly #deadlines: Deadlines;
  /** By the hashes of their owners, which are pairs of a group and a topic. A collision only costs a read. */
  readonly #byOwner = new Map<number, Set<OpenWatch>>();
  readonly #bySession = new Map<Session, Set<OpenWatch>>();
  #count = 0;

  constructor(deadlines: Deadlines) {
    this.#deadlines = deadlines;
  }

  /** @throws LedgerError BUSY */
  open(wanted: Wanted): Watch {
    if (this.#count >= MAX_WATCHES)
      throw new LedgerError('BUSY', `${MAX_WATCHES} requests wait for events of jobs, the maximum; try again`);

    const { promise, resolve } = Promise.withResolvers<void>();
    const deadline = { dueMs: 0, slot: -1, due: resolve };
    const watch: OpenWatch = { ...wanted, firstEventMs: null, end: resolve };
    for (const { hash } of wanted.owners) this.#byOwner.getOrInsertComputed(hash, () => new Set()).add(watch);
    this.#bySession.getOrInsertComputed(wanted.session, () => new Set()).add(watch);
    this.#count++;

    return {
      get firstEventMs() {
        return watch.firstEventMs;
      },
      wait: (waitMs) => {
        this.#deadlines.set(deadline, waitMs);
        return promise;
      },
      [Symbol.dispose]: () => {
        this.#deadlines.remove(deadline);
        for (const { hash } of wanted.owners) removeFrom(this.#byOwner, hash, watch);
        removeFrom(this.#bySession, wanted.session, watch);
        this.#count--;
      },
    };
  }

  /** Apply calls it for each item of the journal. */
  notify(owner: Owner, type: JournalEvent, timeMs: number): void {
    const watches = this.#byOwner.get(owner.hash);
    if (watches === undefined) return;

    for (const watch of watches) {
      if (watch.firstEventMs !== null || timeMs < watch.fromMs || !watch.types.includes(type)) continue;
      watch.firstEventMs = timeMs;
      watch.end();
    }
  }

  endOf(session: Session): void {
    for (const watch of this.#bySession.get(session) ?? []) watch.end();
  }

  endAll(): void {
    for (const session of this.#bySession.keys()) this.endOf(session);
  }
}

function removeFrom<K>(sets: Map<K, Set<OpenWatch>>, key: K, watch: OpenWatch): void {
  const set = sets.get(key);
  set?.delete(watch);
  if (set?.size === 0) sets.delete(key);
}
