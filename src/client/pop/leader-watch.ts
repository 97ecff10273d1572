import type { ClientCore } from '../client-core.ts';
import type { Link } from '../connections/link.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';

/** Workers have no session. This is the default of a stream's consumer. */
const SILENCE_MS = 10_000;
/**
 * The connection to a frozen leader is dropped only after a long silence. Then the client needs time to find its
 * successor.
 */
const SEARCH_MS = 2_000;

interface Watched {
  /** The last connection to the leader that was ready. */
  readonly link: Link;
  /** Set when it is lost, and kept after it has fired. */
  timer: DeadlineTimer | null;
}

/**
 * Notices broker groups whose leader a worker has lost. Its pops may show that only after minutes: they wait at the
 * broker, and a busy worker sends none.
 */
export class LeaderWatch {
  readonly #core: ClientCore;
  readonly #onSilent: (brokerName: string, silentMs: number) => void;
  readonly #onFound: (brokerName: string) => void;
  /** By broker group. */
  readonly #watched = new Map<string, Watched>();

  /**
   * @param onSilent called once, until a leader of that broker group is connected again
   * @param onFound called when another leader is connected, or the same one again
   */
  constructor(
    core: ClientCore,
    onSilent: (brokerName: string, silentMs: number) => void,
    onFound: (brokerName: string) => void,
  ) {
    this.#onFound = onFound;
    this.#core = core;
    this.#onSilent = onSilent;
  }

  /** Watches these broker groups, and no others. Call it after each change of a route or link. */
  follow(brokerNames: ReadonlySet<string>): void {
    for (const [brokerName, { timer }] of this.#watched) {
      if (brokerNames.has(brokerName)) continue;
      timer?.clear();
      this.#watched.delete(brokerName);
    }

    for (const brokerName of brokerNames) {
      const link = this.#core.router.leader(brokerName);
      const watched = this.#watched.get(brokerName);
      if (link?.ready) {
        watched?.timer?.clear();
        this.#watched.set(brokerName, { link, timer: null });
        if (watched !== undefined && (watched.link !== link || watched.timer !== null)) this.#onFound(brokerName);
      } else if (watched !== undefined) watched.timer ??= this.#awaitLeader(brokerName, watched.link.downMs);
    }
  }

  #awaitLeader(brokerName: string, silentMs: number): DeadlineTimer {
    const waitMs = Math.max(SEARCH_MS, SILENCE_MS - silentMs);
    return new DeadlineTimer(this.#core.io.clock, waitMs, () => this.#onSilent(brokerName, silentMs + waitMs));
  }
}
