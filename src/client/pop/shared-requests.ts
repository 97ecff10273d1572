import type { Clock } from '../../io/clock.ts';
import type { LedgerError } from '../../protocol/errors.ts';

/** Called once, with the error of its item or of the whole request. */
type Listener = (error: LedgerError | null) => void;

export interface Sharing<Item> {
  /** With this many requests unanswered, further items wait. */
  maxRequests(): number;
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
  readonly #clock: Clock;
  readonly #sharing: Sharing<Item>;
  /** Not sent yet; a listener for each item. */
  readonly #items: Item[] = [];
  readonly #listeners: Listener[] = [];
  readonly #requests = new Set<Promise<void>>();
  #isDue = false;

  constructor(clock: Clock, sharing: Sharing<Item>) {
    this.#clock = clock;
    this.#sharing = sharing;
  }

  get hasUnsent(): boolean {
    return this.#items.length > 0;
  }

  add(item: Item, listener: Listener): void {
    this.#items.push(item);
    this.#listeners.push(listener);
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
    while (this.#items.length > 0 && this.#requests.size < this.#sharing.maxRequests()) this.#sendNext();
  }

  /** Sends all items, however many requests are unanswered. */
  sendAll(): void {
    while (this.#items.length > 0) this.#sendNext();
  }

  #sendNext(): void {
    const request = this.#request().then(() => {
      this.#requests.delete(request);
      this.send();
    });
    this.#requests.add(request);
  }

  /** Resolves when all items have been answered. */
  async settled(): Promise<void> {
    for (this.send(); this.#requests.size > 0; this.send()) await Promise.all(this.#requests);
  }

  async #request(): Promise<void> {
    const fits = this.#sharing.newRoom();
    const firstLeft = this.#items.findIndex((item) => !fits(item));
    const items = this.#items.splice(0, firstLeft < 0 ? this.#items.length : firstLeft);
    const listeners = this.#listeners.splice(0, items.length);

    const errors = await this.#sharing.ask(items).catch((error: LedgerError) => items.map(() => error));
    for (const [at, listener] of listeners.entries()) listener(errors[at] ?? null);
  }
}
