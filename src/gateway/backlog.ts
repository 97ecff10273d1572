import type { Task } from '../base/task.ts';
import type { Scheduler } from '../io/scheduler.ts';

/** A connection with more waiting frames than this lets the next one go first. */
const FRAMES_PER_STEP = 32;
/**
 * A step handles this much even if the budget is used up. On an overloaded broker, each connection would otherwise get
 * one frame in each rotation: a whole batch for a sender, but only one of the many small requests that a worker needs.
 */
const LEAST_STEP = { frames: 8, bytes: 1_024 } as const;

export interface BacklogPorts {
  handle(frame: Uint8Array): void;
  /** Lets the broker send what it held back from the congested session. @returns false if the budget ended first */
  catchUp(): boolean;
  /** The first frame has begun to wait, or the last one is gone. */
  framesWait(doWait: boolean): void;
}

/**
 * The work of one session that found no budget: received frames, in their order, and the catching up after a
 * congestion. The connection is not read while frames wait, so they are at most one frame and the rest of one read from
 * the socket.
 */
export class Backlog {
  readonly #scheduler: Scheduler;
  readonly #waiting: Set<Backlog>;
  readonly #ports: BacklogPorts;
  #frames: Uint8Array[] = [];
  #bytes = 0;
  #mustCatchUp = false;

  /** @param waiting the backlogs of the gateway that have a task */
  constructor(scheduler: Scheduler, waiting: Set<Backlog>, ports: BacklogPorts) {
    this.#scheduler = scheduler;
    this.#waiting = waiting;
    this.#ports = ports;
  }

  /** Number of waiting frames. */
  get count(): number {
    return this.#frames.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Handles the frame at once if the budget allows it. @returns false if it waits */
  receive(frame: Uint8Array): boolean {
    if (this.#mayWorkNow()) {
      this.#ports.handle(frame);
      return true;
    }
    this.#frames.push(frame);
    this.#bytes += frame.length;
    if (this.#frames.length === 1) this.#ports.framesWait(true);
    this.#schedule();
    return false;
  }

  /** The session can take frames again. */
  drained(): void {
    if (this.#mayWorkNow() && this.#ports.catchUp()) return;
    this.#mustCatchUp = true;
    this.#schedule();
  }

  /** Drops all work. */
  clear(): void {
    this.#mustCatchUp = false;
    if (this.#frames.length === 0) return;
    this.#frames = [];
    this.#bytes = 0;
    this.#ports.framesWait(false);
  }

  /**
   * Arrivals do not overtake waiting connections: the sockets that are read first would otherwise take the budget of
   * every turn.
   */
  #mayWorkNow(): boolean {
    return this.#waiting.size === 0 && !this.#scheduler.shouldYield();
  }

  #schedule(): void {
    if (this.#waiting.has(this)) return;
    this.#waiting.add(this);
    this.#scheduler.spawn(this.#work(), { priority: 'request' });
  }

  *#work(): Task {
    while (this.#mustCatchUp || this.count > 0) {
      // Also before the first step, which would otherwise overtake the waiting connections.
      yield;
      if (this.#mustCatchUp) {
        this.#mustCatchUp = false;
        if (!this.#ports.catchUp()) this.#mustCatchUp = true;
      }
      this.#handleStep();
    }
    this.#waiting.delete(this);
  }

  #handleStep(): void {
    let bytes = 0;
    for (let frames = 1; frames <= FRAMES_PER_STEP && this.count > 0; frames++) {
      bytes += this.#handleOldest();
      const hasHadShare = frames >= LEAST_STEP.frames || bytes >= LEAST_STEP.bytes;
      if (this.#scheduler.shouldYield() && hasHadShare) return;
    }
  }

  /** @returns the size of the frame */
  #handleOldest(): number {
    const frame = this.#frames.shift() as Uint8Array;
    this.#bytes -= frame.length;
    this.#ports.handle(frame);
    if (this.#frames.length === 0) this.#ports.framesWait(false);
    return frame.length;
  }
}
