import type { Task } from '../../base/task.ts';
import type { FrameConnection } from '../../io/net.ts';
import type { Scheduler } from '../../io/scheduler.ts';

/** While more bytes than this are queued for the receiver, the sender is not read. */
export const PIPE_BUFFER_BYTES = 1024 * 1024;

/**
 * One direction of a relay. It forwards frames in their order and unchanged, within the budget of each turn. The sender
 * is not read while frames wait or the receiver is congested, so a pipe holds at most PIPE_BUFFER_BYTES, one frame, and
 * the rest of one read.
 */
export class Pipe {
  readonly #scheduler: Scheduler;
  readonly #from: FrameConnection;
  readonly #to: FrameConnection;
  readonly #frames: Uint8Array[] = [];
  #waitingBytes = 0;
  #isOpen = false;
  #isForwarding = false;
  #isCongested = false;
  #isPaused = false;
  #isEnded = false;

  constructor(scheduler: Scheduler, from: FrameConnection, to: FrameConnection) {
    this.#scheduler = scheduler;
    this.#from = from;
    this.#to = to;
  }

  get heldBytes(): number {
    return this.#waitingBytes + this.#to.bufferedBytes;
  }

  /** Frames wait until this is called. */
  open(): void {
    this.#isOpen = true;
    this.#proceed();
  }

  receive(frame: Uint8Array): void {
    if (this.#isEnded) return;
    this.#frames.push(frame);
    this.#waitingBytes += frame.length;
    this.#proceed();
  }

  /**
   * The sender is gone. The receiver gets the waiting frames before it is closed: they may be one-way sends, or say
   * why.
   */
  end(): void {
    this.#isEnded = true;
    if (!this.#isForwarding) this.#to.close();
  }

  /** The receiver is gone. The sender is read again, since it would not be seen to close otherwise. */
  discard(): void {
    this.#isEnded = true;
    this.#frames.length = 0;
    this.#waitingBytes = 0;
    this.#isCongested = false;
    this.#pauseOrResume();
  }

  #proceed(): void {
    if (this.#isOpen && !this.#isForwarding && this.#frames.length > 0) {
      this.#isForwarding = true;
      this.#scheduler.spawn(this.#forward(), { priority: 'request' });
    }
    this.#pauseOrResume();
  }

  *#forward(): Task {
    for (let frame = this.#frames.shift(); frame !== undefined; frame = this.#frames.shift()) {
      this.#waitingBytes -= frame.length;
      this.#isCongested ||= this.#to.bufferedBytes + frame.length > PIPE_BUFFER_BYTES;
      // While the receiver is congested, every frame reports when it was flushed. So the last one certainly finds the
      // queue short.
      this.#to.send(frame, this.#isCongested ? this.#onFlushed : undefined);
      if (this.#frames.length > 0 && this.#scheduler.shouldYield()) yield;
    }
    this.#isForwarding = false;
    if (this.#isEnded) this.#to.close();
    this.#pauseOrResume();
  }

  readonly #onFlushed = (): void => {
    if (this.#to.bufferedBytes > PIPE_BUFFER_BYTES / 2) return;
    this.#isCongested = false;
    this.#pauseOrResume();
  };

  #pauseOrResume(): void {
    const isPaused = this.#isCongested || this.#frames.length > 0;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#from.pause();
    else this.#from.resume();
  }
}
