import type { ReceivedMessage } from '../../message.ts';
import type { ConsumerSettings } from '../consumer-settings.ts';
import type { ProcessQueue } from '../process-queue.ts';
import type { Admission } from './admission.ts';
import type { Attempt } from './attempt.ts';
import { ByQueue } from './by-queue.ts';
import type { Outcomes } from './outcomes.ts';
import type { WaitingAttempts } from './waiting-attempts.ts';

/** A `for await` loop over the consumer. */
export interface MessageLoop {
  /** One for each message that the loop has received and neither acknowledged nor left, in the order of delivery. */
  readonly held: Attempt[];
}

interface Waiter {
  readonly loop: MessageLoop;
  readonly resolve: (message: ReceivedMessage | null) => void;
}

export interface LoopPorts {
  readonly admission: Admission;
  readonly outcomes: Outcomes;
  readonly waiting: WaitingAttempts;
  /** Whether the rate limit allows a message now. */
  isAllowed(): boolean;
  /** Counts a message. @returns false if it must wait for the next turn of the event loop */
  fitsInTurn(): boolean;
  /** @returns the next admitted message of any queue that the loop may have; null if there is none */
  takeFresh(loop: MessageLoop): Attempt | null;
  /** Has serve() called in the next turn. */
  schedule(): void;
}

/** Gives messages to the loops of a consumer that has no handler. */
export class Loops {
  readonly #settings: Pick<ConsumerSettings, 'ordered'>;
  readonly #ports: LoopPorts;
  #waiters: Waiter[] = [];
  /** Messages that a loop has left, or whose wait is over. The next loop that asks gets them first. */
  readonly #again = new ByQueue<Attempt>();
  #wasLeft = false;
  #isClosed = false;

  constructor(settings: Pick<ConsumerSettings, 'ordered'>, ports: LoopPorts) {
    this.#settings = settings;
    this.#ports = ports;
  }

  get isAnyWaiting(): boolean {
    return this.#waiters.length > 0;
  }

  /** A loop has ended, and none has asked for a message since. */
  get areDeserted(): boolean {
    return this.#wasLeft && !this.isAnyWaiting;
  }

  /** @returns the next message, which is added to `loop.held`; null when the consumer closes, or the loop was left */
  next(loop: MessageLoop): ReceivedMessage | null | Promise<ReceivedMessage | null> {
    if (this.#isClosed) return null;
    this.#wasLeft = false;
    const mayTake = this.#waiters.length === 0 && this.#ports.fitsInTurn() && this.#ports.isAllowed();
    return (mayTake ? this.#take(loop) : null) ?? this.#wait(loop);
  }

  /** The loop has asked for another message, so its oldest one is processed. */
  acknowledge(loop: MessageLoop): void {
    const { queue, messages } = loop.held.shift() as Attempt;
    this.#ports.outcomes.finish(queue, messages);
  }

  /** The loop has ended. Its messages are not processed, and go to the next loop that asks. */
  leave(loop: MessageLoop): void {
    this.#wasLeft = true;
    for (const waiter of this.#waiters) if (waiter.loop === loop) waiter.resolve(null);
    this.#waiters = this.#waiters.filter((waiter) => waiter.loop !== loop);
    for (const attempt of loop.held.splice(0)) this.#ports.waiting.addLeft(attempt);
  }

  serve(): void {
    this.#collectDue();
    for (let at = 0; at < this.#waiters.length && this.#ports.isAllowed(); ) {
      const { loop, resolve } = this.#waiters[at] as Waiter;
      const message = this.#take(loop);
      if (message !== null) {
        this.#waiters.splice(at, 1);
        resolve(message);
      } else if (this.#settings.ordered) at += 1;
      else return;
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const { resolve } of this.#waiters.splice(0)) resolve(null);
  }

  #wait(loop: MessageLoop): Promise<ReceivedMessage | null> {
    return new Promise((resolve) => {
      this.#waiters.push({ loop, resolve });
      this.#ports.schedule();
    });
  }

  #take(loop: MessageLoop): ReceivedMessage | null {
    const attempt = this.#takeAgain(loop) ?? this.#ports.takeFresh(loop);
    if (attempt === null) return null;
    loop.held.push(attempt);
    return attempt.messages[0] as ReceivedMessage;
  }

  #takeAgain(loop: MessageLoop): Attempt | null {
    if (this.#ports.waiting.hasDue) this.#collectDue();
    if (this.#again.isEmpty || this.#ports.waiting.areHeld) return null;

    const mayServe = (queue: ProcessQueue): boolean => this.#mayHave(loop, queue);
    for (let attempt = this.#again.take(mayServe); attempt !== null; attempt = this.#again.take(mayServe)) {
      if (this.#admit(attempt) !== null) return attempt;
    }
    return null;
  }

  /**
   * Undecodable messages need no loop: their admission sends them to the dead letters. All other attempts have one
   * message.
   */
  #collectDue(): void {
    for (const attempt of this.#ports.waiting.takeAll()) {
      if (attempt.messages[0]?.decodable) this.#again.add(attempt.queue, attempt);
      else this.#admit(attempt);
    }
  }

  #admit(attempt: Attempt): Attempt | null {
    attempt.queue.due(attempt.messages);
    return this.#ports.admission.admit(attempt);
  }

  /**
   * Messages of a revoking queue stay until it is lost or kept. With `ordered`, only one loop at a time has messages of
   * a queue.
   */
  #mayHave({ held }: MessageLoop, queue: ProcessQueue): boolean {
    if (queue.state !== 'active') return false;
    return !this.#settings.ordered || !queue.busy || held.some((attempt) => attempt.queue === queue);
  }
}
