import type { AssignedQueue } from '../../protocol/operations/groups.ts';
import type { ClientCore } from '../client-core.ts';
import type { ProcessQueue } from './process-queue.ts';

/** A single death may have any cause, and must not slow the next owner down. */
const DEATHS_OF_SUSPECT = 2;
/** An isolation lasts this long, and for as many messages as the consumer otherwise runs at once: one of those was running at the death. */
const ISOLATION_MS = 10_000;
/** Time between two looks at queues that have no message for a handler. */
const WAIT_MS = 50;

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
 * Finds a message that kills its process. When owners have died twice at the same offset, the consumer runs one message of those queues at
 * a time and nothing else. It reports each to the broker before, and commits after it. So a further death names the message, and the next
 * owner counts it as failed instead of running it.
 */
export class CrashIsolation {
  readonly #core: Pick<ClientCore, 'io' | 'sleep' | 'within'>;
  readonly #ports: IsolationPorts;
  /** The queues at which owners have died, with that offset. The next one to run is first. */
  readonly #suspects = new Map<ProcessQueue, number>();
  #endMs = 0;
  #isActive = false;
  #isClosed = false;

  constructor(core: Pick<ClientCore, 'io' | 'sleep' | 'within'>, ports: IsolationPorts) {
    this.#core = core;
    this.#ports = ports;
  }

  /** While this is true, it alone sets the allowances of the queues. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Call it for each queue that the consumer gets, when the queue is among the others. */
  assigned(queue: ProcessQueue, { committedOffset, deadOwners = 0, isCause = false, isSuspect = false }: AssignedQueue): void {
    if (this.#isActive) queue.allowance = 0;
    if (deadOwners < DEATHS_OF_SUSPECT && !isCause && !isSuspect) return;
    if (isCause) queue.killedOwners = deadOwners;
    this.#suspects.set(queue, committedOffset);
    this.#endMs = this.#core.io.clock.monotonicMs() + ISOLATION_MS;
    if (!this.#isActive) void this.#run();
  }

  close(): void {
    this.#isClosed = true;
  }

  async #run(): Promise<void> {
    const { queues } = this.#ports;
    this.#isActive = true;
    for (const queue of queues.values()) queue.allowance = 0;
    for (let steps = 0; this.#suspects.size > 0 && !(this.#isOver && steps >= this.#ports.concurrency()); ) {
      await Promise.all([...queues.values()].map((queue) => queue.idle()));
      if (this.#isClosed) return;
      const queue = this.#next();
      if (queue !== null && (await this.#step(queue))) steps++;
      else if (this.#isOver) break;
      else if (this.#suspects.size > 0) await this.#core.sleep(WAIT_MS);
    }
    this.#suspects.clear();
    this.#isActive = false;
    for (const queue of queues.values()) {
      queue.allowance = Number.POSITIVE_INFINITY;
      this.#ports.offer(queue);
    }
  }

  get #isOver(): boolean {
    return this.#isClosed || this.#core.io.clock.monotonicMs() >= this.#endMs;
  }

  /** The suspects take turns. One that has no more messages is cleared. */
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
  async #step(queue: ProcessQueue): Promise<boolean> {
    if (queue.doneOffset > queue.committedOffset) await this.#ports.commit(queue);
    try {
      await this.#ports.report(queue);
    } catch {
      // The next step tries again. The heartbeats report a lost queue or a broker group without a leader.
      return false;
    }
    const spent = new Promise<void>((resolve) => {
      queue.onSpent = resolve;
    });
    queue.allowance = 1;
    this.#ports.offer(queue);
    // A pause, a rate limit or a busy loop can delay the start.
    do await this.#core.within(spent, WAIT_MS);
    while (queue.allowance > 0 && queue.state === 'active' && !this.#isOver);
    const hasStarted = queue.allowance === 0;
    queue.allowance = 0;
    await queue.idle();
    await this.#ports.commit(queue);
    return hasStarted;
  }
}
