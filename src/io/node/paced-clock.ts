import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { NodeClock } from './clock.ts';

/** No further deferred call begins after this time in one turn. */
const MAX_MS_PER_TURN = 3;
/** Longest time for which deferred calls wait while connections are accepted. */
const MAX_ACCEPTING_MS = 4;
/** Node publishes each accepted TCP connection here. */
const ACCEPTED = 'net.server.socket';

/**
 * The clock of a process that runs a replica. Each kind of long work limits its own pieces, but the pieces of many kinds can be due in the
 * same turn. So deferred calls share a limit, and the remaining ones follow in the next turn, in their order.
 *
 * They also wait while connections arrive. Node accepts only one connection of a port in each turn: with turns of 8 ms, the last of 1,000
 * clients would wait for longer than its handshake may take.
 */
export class PacedClock extends NodeClock {
  /** The calls of this turn, and the index of the next one. */
  #due: (() => void)[] = [];
  #next = 0;
  /** Calls for the next turn. */
  #later: (() => void)[] = [];
  /** Immediates that are left in this turn. Each call has its own, so that Node runs its microtasks before the next call. */
  #immediates = 0;
  #endsAtMs = 0;
  #hasAccepted = false;
  /** Start of the turns in which no call was made; null: the last turn made one. */
  #acceptingSinceMs: number | null = null;

  constructor() {
    super();
    subscribe(ACCEPTED, this.#accepted);
  }

  override defer(callback: () => void): void {
    this.#later.push(callback);
    setImmediate(this.#run);
  }

  [Symbol.dispose](): void {
    unsubscribe(ACCEPTED, this.#accepted);
  }

  readonly #accepted = (): void => {
    this.#hasAccepted = true;
  };

  readonly #run = (): void => {
    const nowMs = this.monotonicMs();
    if (this.#immediates === 0) this.#beginTurn(nowMs);
    this.#immediates--;
    if (nowMs < this.#endsAtMs) (this.#due[this.#next++] as () => void)();
    else setImmediate(this.#run);
  };

  #beginTurn(nowMs: number): void {
    this.#due = this.#next === this.#due.length ? this.#later : this.#due.slice(this.#next).concat(this.#later);
    this.#later = [];
    this.#next = 0;
    this.#immediates = this.#due.length;
    const sinceMs = this.#acceptingSinceMs ?? nowMs;
    const isAccepting = this.#hasAccepted && nowMs - sinceMs < MAX_ACCEPTING_MS;
    this.#hasAccepted = false;
    this.#acceptingSinceMs = isAccepting ? sinceMs : null;
    this.#endsAtMs = isAccepting ? nowMs : nowMs + MAX_MS_PER_TURN;
  }
}
