import type { Clock } from '../../io/clock.ts';
import type { LedgerError } from '../../protocol/errors.ts';

/** Called once, with the error of its item or of the whole request. */
type Listener = (error: LedgerError | null) => void;

export interface Sharing<Item> {
  /** With this many requests unanswered, further items wait. */
  maxRequests(): number;
  /** Whether the items that have waited for an answer may wait on until the end of its turn. Default: no. */
  mayLinger?(): boolean;
  /** Begins a request. @returns a function that tells whether the next item still fits; the first one must */
  newRoom(): (item: Item) => boolean;
  /** @returns the errors, at the positions of their items @throws LedgerError */
  ask(items: readonly Item[]): Promise<readonly (LedgerError | null | undefined)[]>;
}

/**
 * Sends items of one kind to one broker group. Those of one turn share a request, and so an entry of the log. So do
 * those that wait for an earlier request.
 */
export class SharedRequests<Item> {
  readonly #clock: Pick<Clock, 'defer'>;
  readonly #sharing: Sharing<Item>;
  /** Not sent yet; a listener for each item. */
  readonly #items: Item[] = [];
  readonly #listeners: Listener[] = [];
  #unanswered = 0;
  /** Resolves with the next answer; null if no caller waits for that. */
  #nextAnswer: PromiseWithResolvers<void> | null = null;
  #isDue = false;

  constructor(clock: Pick<Clock, 'defer'>, sharing: Sharing<Item>) {
    this.#clock = clock;
    this.#sharing = sharing;
  }

  get hasUnsent(): boolean {
    return this.#items.length > 0;
  }

  add(item: Item, listener: Listener): void {
    this.#items.push(item);
    this.#listeners.push(listener);
    this.#sendAtTurnEnd();
  }

  #sendAtTurnEnd(): void {
    if (this.#isDue) return;

    this.#isDue = true;
    this.#clock.defer(() => {
      this.#isDue = false;
      this.send();
    });
  }

  /** @throws LedgerError as in Listener */
  awaited(item: Item): Promise<void> {
    return new Promise((resolve, reject) => this.add(item, (error) => (error === null ? resolve() : reject(error))));
  }

  /** Sends the items that need not wait for an earlier request. */
  send(): void {
    while (this.#items.length > 0 && this.#unanswered < this.#sharing.maxRequests()) void this.#sendNext();
  }

  /** Sends all items, however many requests are unanswered. */
  sendAll(): void {
    while (this.#items.length > 0) void this.#sendNext();
  }

  /** Resolves when all items have been answered. */
  async settled(): Promise<void> {
    for (this.send(); this.#unanswered > 0; this.send()) {
      this.#nextAnswer ??= Promise.withResolvers();
      await this.#nextAnswer.promise;
    }
  }

  async #sendNext(): Promise<void> {
    const fits = this.#sharing.newRoom();
    const firstLeft = this.#items.findIndex((item) => !fits(item));
    const items = this.#items.splice(0, firstLeft < 0 ? this.#items.length : firstLeft);
    const listeners = this.#listeners.splice(0, items.length);

    this.#unanswered += 1;
    let errors: readonly (LedgerError | null | undefined)[];
    try {
      errors = await this.#sharing.ask(items);
    } catch (error) {
      errors = items.map(() => error as LedgerError);
    }
    for (let at = 0; at < listeners.length; at++) listeners[at]?.(errors[at] ?? null);
    this.#answered();
  }

  #answered(): void {
    this.#unanswered -= 1;
    this.#nextAnswer?.resolve();
    this.#nextAnswer = null;

    if (!this.hasUnsent) return;
    if (this.#sharing.mayLinger?.() === true) this.#sendAtTurnEnd();
    else this.send();
  }
}
