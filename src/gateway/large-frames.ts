import { atOnce, type Task } from '../base/task.ts';
import type { Scheduler } from '../io/scheduler.ts';

/**
 * Large responses wait for capacity, so only frames that the broker took for small ones, and a flood of route requests,
 * can reach these numbers: of one session, and of all. Beyond them, a session that adds a frame finishes its oldest one
 * at once.
 */
export const MAX_UNFINISHED_FRAMES = 8;
export const MAX_ALL_UNFINISHED_FRAMES = 128;

/**
 * Lets one large response be built at a time, because each may hold megabytes. The others wait before they are built,
 * and the sessions rotate. A waiting response delays no other frame of its session. The one under way needs nothing
 * from its client, so it always ends.
 */
export class LargeResponses {
  /** Number of unfinished frames of all sessions. */
  unfinishedFrames = 0;
  readonly #scheduler: Scheduler;
  readonly #waiting = new Map<object, (() => void)[]>();
  #current: object | null = null;
  /** A response that has waited is beginning. */
  #isBeginning = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Whether a large response may begin now. It must not overtake the waiting ones, or they could wait for ever. */
  get hasCapacity(): boolean {
    return this.#current === null && this.#waiting.size === 0;
  }

  wait(session: object, begin: () => void): void {
    this.#waiting.getOrInsert(session, []).push(begin);
  }

  /** Drops the waiting responses of the session. */
  forget(session: object): void {
    this.#waiting.delete(session);
  }

  /**
   * A response that began out of order does not become the current one: a stream of them would starve the waiting ones.
   */
  began(response: object): void {
    if (this.#isBeginning || this.hasCapacity) this.#current ??= response;
  }

  ended(response: object): void {
    if (this.#current !== response) return;
    this.#current = null;
    if (this.#waiting.size > 0) this.#scheduler.spawn(this.#beginWaiting(), { priority: 'request', key: this });
  }

  *#beginWaiting(): Task {
    // The broker may have ended the last response itself, and does not expect to be called during that call.
    yield;
    // The loop also visits the sessions that it has put back.
    for (const [session, begins] of this.#waiting) {
      if (this.#current !== null) return;
      const begin = begins.shift() as () => void;
      this.#waiting.delete(session);
      if (begins.length > 0) this.#waiting.set(session, begins);
      this.#isBeginning = true;
      begin();
      this.#isBeginning = false;
      if (this.#scheduler.shouldYield()) yield;
    }
  }
}

interface Unfinished {
  readonly rest: Task<Uint8Array>;
  /** Whole frames that follow this one. */
  readonly behind: Uint8Array[];
}

/**
 * The frames of one session that are encoded in steps, and the frames that wait behind them. All are sent in the order
 * of their calls.
 */
export class UnfinishedFrames {
  readonly #scheduler: Scheduler;
  readonly #all: LargeResponses;
  readonly #send: (frame: Uint8Array) => void;
  readonly #onEmpty: () => void;
  readonly #unfinished: Unfinished[] = [];
  #waitingBytes = 0;
  #hasTask = false;

  /** @param onEmpty called when the last frame was sent, but never during add() */
  constructor(scheduler: Scheduler, all: LargeResponses, send: (frame: Uint8Array) => void, onEmpty: () => void) {
    this.#scheduler = scheduler;
    this.#all = all;
    this.#send = send;
    this.#onEmpty = onEmpty;
  }

  get count(): number {
    return this.#unfinished.length;
  }

  /** Size of the whole frames that wait. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** @param rest the remaining steps that encode the frame */
  add(rest: Task<Uint8Array>): void {
    const frame: Unfinished = { rest, behind: [] };
    this.#unfinished.push(frame);
    this.#all.unfinishedFrames++;
    this.#all.began(frame);
    if (this.count > MAX_UNFINISHED_FRAMES || this.#all.unfinishedFrames > MAX_ALL_UNFINISHED_FRAMES)
      this.#sendOldest(atOnce((this.#unfinished[0] as Unfinished).rest));
    if (this.#hasTask || this.count === 0) return;
    this.#hasTask = true;
    this.#scheduler.spawn(this.#encode(), { priority: 'request' });
  }

  /** Sends a whole frame, at once if no frame is unfinished. */
  send(frame: Uint8Array): void {
    if (this.#unfinished.length === 0) {
      this.#send(frame);
      return;
    }
    (this.#unfinished.at(-1) as Unfinished).behind.push(frame);
    this.#waitingBytes += frame.length;
  }

  /** Drops all frames. */
  clear(): void {
    while (this.count > 0) this.#removeOldest();
  }

  *#encode(): Task {
    while (this.count > 0) {
      yield;
      const step = this.#unfinished[0]?.rest.next();
      if (step?.done === true) this.#sendOldest(step.value);
    }
    this.#hasTask = false;
    this.#onEmpty();
  }

  #sendOldest(frame: Uint8Array): void {
    // The last step may have closed the connection, which drops all frames.
    if (this.count > 0) for (const each of [frame, ...this.#removeOldest()]) this.#send(each);
  }

  /** @returns the frames that waited behind it */
  #removeOldest(): Uint8Array[] {
    const oldest = this.#unfinished.shift() as Unfinished;
    this.#all.unfinishedFrames--;
    this.#all.ended(oldest);
    for (const { length } of oldest.behind) this.#waitingBytes -= length;
    return oldest.behind;
  }
}
