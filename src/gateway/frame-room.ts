import type { Clock } from '../io/clock.ts';

/** Number of large answers that are built or encoded at a time, for one session and for all. Each may hold megabytes. */
export const ROOM_OF_SESSION = 4;
export const ROOM_OF_ALL = 64;

/**
 * Bounds the memory of large answers: further ones wait before they are built. A waiting answer holds up no other frame of its session.
 * The answers under way need nothing from their clients, so room always comes back. One waiting answer begins in a turn of the event loop,
 * and the sessions take turns.
 */
export class FrameRoom {
  readonly #clock: Pick<Clock, 'defer'>;
  readonly #takenBy = new Map<object, number>();
  #taken = 0;
  readonly #waiting = new Map<object, (() => void)[]>();
  #isDeferred = false;

  constructor(clock: Pick<Clock, 'defer'>) {
    this.#clock = clock;
  }

  /** Whether a large answer may begin now. It must not overtake those that wait, or they could wait for ever. */
  has(session: object): boolean {
    return this.#fits(session) && this.#next() === undefined;
  }

  wait(session: object, begin: () => void): void {
    const answers = this.#waiting.get(session);
    if (answers === undefined) this.#waiting.set(session, [begin]);
    else answers.push(begin);
    this.#continue();
  }

  /** The session has that many more answers under way, or fewer. */
  take(session: object, change: number): void {
    const taken = (this.#takenBy.get(session) ?? 0) + change;
    if (taken === 0) this.#takenBy.delete(session);
    else this.#takenBy.set(session, taken);
    this.#taken += change;
    this.#continue();
  }

  /** Drops the waiting answers of the session. */
  forget(session: object): void {
    this.#waiting.delete(session);
  }

  #fits(session: object): boolean {
    return this.#taken < ROOM_OF_ALL && (this.#takenBy.get(session) ?? 0) < ROOM_OF_SESSION;
  }

  /** The first waiting session that has room. The search is short: few sessions can be full while there is room for all. */
  #next(): object | undefined {
    if (this.#taken < ROOM_OF_ALL) for (const session of this.#waiting.keys()) if (this.#fits(session)) return session;
    return undefined;
  }

  #continue(): void {
    if (this.#isDeferred || this.#next() === undefined) return;
    this.#isDeferred = true;
    this.#clock.defer(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isDeferred = false;
    const session = this.#next();
    if (session === undefined) return;
    const answers = this.#waiting.get(session) as (() => void)[];
    const begin = answers.shift() as () => void;
    this.#waiting.delete(session);
    if (answers.length > 0) this.#waiting.set(session, answers);
    begin();
    this.#continue();
  };
}
