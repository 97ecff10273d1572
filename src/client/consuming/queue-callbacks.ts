import { isRetryTopic } from '../../protocol/names.ts';
import { waitedFor } from '../callbacks.ts';
import type { ClientCore } from '../client-core.ts';
import type { MessageQueue } from '../message-queue.ts';
import type { ConsumerSettings } from './consumer-settings.ts';
import type { ProcessQueue } from './process-queue.ts';

type Change = 'assigned' | 'revoked' | 'lost';

/** A call that has not begun. Further queues with the same change join it. */
interface PlannedCall {
  readonly change: Change;
  readonly queues: MessageQueue[];
}

/** Calls onAssigned and onRevoked: one call at a time, in the order of the changes, and each once for an ownership. */
export class QueueCallbacks {
  readonly #core: ClientCore;
  readonly #settings: ConsumerSettings;
  readonly #invoke: (call: PlannedCall) => Promise<unknown>;
  /** The queues that the program is told about, with the end of their onRevoked once that is planned. */
  readonly #announced = new WeakMap<ProcessQueue, Promise<void> | null>();
  #planned: PlannedCall | null = null;
  #lastEnd: Promise<void> = Promise.resolve();

  /** @param consumer a callback may close it */
  constructor(core: ClientCore, settings: ConsumerSettings, consumer: object) {
    const { onAssigned, onRevoked } = settings;
    this.#core = core;
    this.#settings = settings;
    this.#invoke = waitedFor(core, consumer, async ({ change, queues }: PlannedCall) =>
      change === 'assigned' ? onAssigned?.(queues) : onRevoked?.(queues, { isLost: change === 'lost' }),
    );
  }

  /** @returns resolves when the queue's messages may start; null: they may start now */
  assigned(queue: ProcessQueue): Promise<void> | null {
    const { onAssigned, onRevoked } = this.#settings;
    if ((onAssigned === undefined && onRevoked === undefined) || isRetryTopic(queue.queue.topic)) return null;

    this.#announced.set(queue, null);
    return this.#plan('assigned', queue);
  }

  /** Safe to repeat. @returns resolves when the program has let the queue go; null: it was never told about the queue */
  revoked(queue: ProcessQueue): Promise<void> | null {
    // A handler that still runs has used up the time for a handover.
    const change = queue.state === 'lost' || queue.busy ? 'lost' : 'revoked';
    if (this.#announced.get(queue) === null) this.#announced.set(queue, this.#plan(change, queue));
    return this.#announced.get(queue) ?? null;
  }

  #plan(change: Change, { queue }: ProcessQueue): Promise<void> {
    if (this.#planned?.change === change) this.#planned.queues.push(queue);
    else {
      const call = { change, queues: [queue] };
      this.#planned = call;
      this.#lastEnd = this.#lastEnd.then(() => this.#run(call));
    }
    return this.#lastEnd;
  }

  async #run(call: PlannedCall): Promise<void> {
    // The changes of one turn share a call.
    await new Promise<void>((resolve) => this.#core.io.clock.defer(resolve));
    if (this.#planned === call) this.#planned = null;

    const { onError, releaseTimeoutMs } = this.#settings;
    const ended = this.#invoke(call).catch((error: unknown) => onError(error));
    await (call.change === 'assigned' ? ended : this.#core.within(ended, releaseTimeoutMs));
  }
}
