import type { Timer } from '../../../io/clock.ts';
import type { AssignedQueue } from '../../../protocol/operations/groups.ts';
import type { ClientCore } from '../../client-core.ts';
import type { ProcessQueue } from '../process-queue.ts';

/** A single death may have any cause, and must not slow the next owner down. */
const DEATHS_OF_SUSPECT = 2;
/** Messages run alone for this long, and at least as many as otherwise run at once: one of those was running at the death. */
const AFTER_DEATHS_MS = 10_000;
/** Time between two looks at queues that have no message for a handler. */
const WAIT_MS = 50;
/** A queue runs in steps for this long. That bounds the cost when its owner was silent for another reason, such as a network fault. */
const AFTER_HANG_MS = 5_000;
/** A step has this fraction of the messages before it, so each further hang narrows the search by this factor. */
const STEP_DIVISOR = 16;

export interface IsolationPorts {
  /** All queues of the consumer. */
  readonly queues: ReadonlyMap<string, ProcessQueue>;
  concurrency(): number;
  /** Never rejects. */
  commit(queue: ProcessQueue): Promise<void>;
  /** Sends groupIsolate for the next message of the queue. @throws LedgerError */
  report(queue: ProcessQueue): Promise<unknown>;
  /** Further messages of the queue may start. */
  offer(queue: ProcessQueue): void;
}

/**
 * Finds a message that blocks or kills its process. Only this class sets the allowances of a consumer's queues, in one of two ways:
 *
 *  - In steps, if the previous owner of a queue hung. The broker blames the message at the committed offset, but a blocked process cannot
 *    commit those that it finished just before. So the next owner commits after each small step. Other queues run as usual.
 *  - Alone, if owners have died twice at the same offset. The consumer runs one message of those queues at a time and nothing else. It
 *    reports each to the broker before, and commits after it. So a further death names the message, and the next owner counts it as failed
 *    instead of running it. This ends all steps.
 */
export class Isolation {
  readonly #core: Pick<ClientCore, 'io' | 'sleep' | 'within'>;
  readonly #ports: IsolationPorts;
  /** The queues at which owners have died, with that offset. The next one to run is first. */
  readonly #suspects = new Map<ProcessQueue, number>();
  /** The queues that run in steps, with the timer that ends them. */
  readonly #stepping = new Map<ProcessQueue, Timer>();
  /** The queues that may have a message to blame, until their first messages arrive. */
  readonly #awaited = new WeakSet<ProcessQueue>();
  #endMs = 0;
  #runsAlone = false;
  #isClosed = false;

  constructor(core: Pick<ClientCore, 'io' | 'sleep' | 'within'>, ports: IsolationPorts) {
    this.#core = core;
    this.#ports = ports;
  }

  /** Call it for each queue that the consumer gets, when the queue is among the others. */
  assigned(queue: ProcessQueue, { committedOffset, deadOwners = 0, isCause = false, isSuspect = false }: AssignedQueue): void {
    if (this.#runsAlone) void this.#allow(queue, 0);
    if (queue.silentOwners > 0 || isCause) this.#awaited.add(queue);
    if (deadOwners < DEATHS_OF_SUSPECT && !isCause && !isSuspect) return;
    if (isCause) queue.killedOwners = deadOwners;
    this.#suspects.set(queue, committedOffset);
    this.#endMs = this.#core.io.clock.monotonicMs() + AFTER_DEATHS_MS;
    if (!this.#runsAlone) void this.#runAlone();
  }

  /** Call it when messages have arrived, before they start. A queue that was too late to run alone gets steps, too. */
  arrived(queue: ProcessQueue): void {
    if (this.#awaited.delete(queue) && !this.#runsAlone && !this.#isClosed) void this.#runInSteps(queue);
  }

  close(): void {
    this.#isClosed = true;
    this.#endSteps();
  }

  /** Lets so many messages of the queue start. @returns resolves when they have all ended; never if the allowance is replaced first */
  #allow(queue: ProcessQueue, messages: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    queue.allowance = messages;
    queue.onSpent = resolve;
    if (messages > 0) this.#ports.offer(queue);
    return promise;
  }

  async #runInSteps(queue: ProcessQueue): Promise<void> {
    let allowed = 0;
    this.#endStepsLater(queue, () => allowed === 1 && queue.allowance === 1);
    // A filter or retention has skipped messages. Without a commit, each further hang would count at an offset that has none to blame.
    if (queue.doneOffset > queue.committedOffset) {
      void this.#allow(queue, 0);
      await this.#ports.commit(queue);
    }
    while (this.#stepping.has(queue)) {
      const step = Math.max(1, Math.ceil(allowed / STEP_DIVISOR));
      allowed += step;
      await this.#allow(queue, step);
      if (queue.state === 'lost' || !this.#stepping.has(queue)) return;
      await this.#ports.commit(queue);
    }
  }

  /** The time begins again while the first message has not started, as during a pause. */
  #endStepsLater(queue: ProcessQueue, isUnstarted: () => boolean): void {
    const timer = this.#core.io.clock.setTimer(AFTER_HANG_MS, () => {
      this.#stepping.delete(queue);
      if (queue.state === 'active' && isUnstarted()) this.#endStepsLater(queue, isUnstarted);
      else void this.#allow(queue, Number.POSITIVE_INFINITY);
    });
    this.#stepping.set(queue, timer);
  }

  #endSteps(): void {
    for (const timer of this.#stepping.values()) this.#core.io.clock.clearTimer(timer);
    this.#stepping.clear();
  }

  async #runAlone(): Promise<void> {
    const { queues } = this.#ports;
    this.#runsAlone = true;
    this.#endSteps();
    for (const queue of queues.values()) void this.#allow(queue, 0);
    for (let runs = 0; this.#suspects.size > 0 && !(this.#isOver && runs >= this.#ports.concurrency()); ) {
      await Promise.all([...queues.values()].map((queue) => queue.idle()));
      if (this.#isClosed) return;
      const queue = this.#next();
      if (queue !== null && (await this.#runOne(queue))) runs++;
      else if (this.#isOver) break;
      else if (this.#suspects.size > 0) await this.#core.sleep(WAIT_MS);
    }
    this.#suspects.clear();
    this.#runsAlone = false;
    for (const queue of queues.values()) void this.#allow(queue, Number.POSITIVE_INFINITY);
  }

  get #isOver(): boolean {
    return this.#isClosed || this.#core.io.clock.monotonicMs() >= this.#endMs;
  }

  /** The suspects rotate. One that has no more messages is cleared. */
  #next(): ProcessQueue | null {
    for (const [queue, offset] of this.#suspects) {
      if (queue.state !== 'active' || (queue.heldMessages === 0 && queue.doneOffset > offset)) this.#suspects.delete(queue);
      // Behind a message that waits for a retry, the committed offset would name the wrong one.
      else if (queue.readyCount > 0 && queue.startedCount === 0) {
        this.#suspects.delete(queue);
        this.#suspects.set(queue, offset);
        return queue;
      }
    }
    return null;
  }

  /** @returns whether a message has run */
  async #runOne(queue: ProcessQueue): Promise<boolean> {
    if (queue.doneOffset > queue.committedOffset) await this.#ports.commit(queue);
    try {
      await this.#ports.report(queue);
    } catch {
      // The next step tries again. The heartbeats report a lost queue or a broker group without a leader.
      return false;
    }
    const spent = this.#allow(queue, 1);
    // A pause, a rate limit or a busy loop can delay the start.
    do await this.#core.within(spent, WAIT_MS);
    while (queue.allowance > 0 && queue.state === 'active' && !this.#isOver);
    const hasStarted = queue.allowance === 0;
    void this.#allow(queue, 0);
    await queue.idle();
    await this.#ports.commit(queue);
    return hasStarted;
  }
}
