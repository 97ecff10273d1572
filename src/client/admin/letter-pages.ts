/** Bulk actions work on pages of dead letters, so that many share a round of consensus, in bounded memory. */
import { MAX_SENT_BACK } from '../../protocol/operations/retries.ts';

export interface PageLimit {
  readonly letters: number;
  readonly bytes: number;
}

export const BULK_PAGE: PageLimit = { letters: MAX_SENT_BACK, bytes: 4 * 1024 * 1024 };

/** Collects items until it is full, and is empty again after take(). */
export class LetterPage<T> {
  readonly #usualLimit: PageLimit;
  #limit: PageLimit;
  #items: T[] = [];
  #sizeBytes = 0;

  constructor(limit: PageLimit) {
    this.#usualLimit = limit;
    this.#limit = limit;
  }

  get isEmpty(): boolean {
    return this.#items.length === 0;
  }

  get isFull(): boolean {
    return this.#items.length >= this.#limit.letters || this.#sizeBytes >= this.#limit.bytes;
  }

  /** @param limit holds until take() */
  add(item: T, sizeBytes: number, limit: PageLimit = this.#limit): void {
    this.#items.push(item);
    this.#sizeBytes += sizeBytes;
    this.#limit = limit;
  }

  take(): T[] {
    const items = this.#items;
    this.#items = [];
    this.#sizeBytes = 0;
    this.#limit = this.#usualLimit;
    return items;
  }
}

/** Reads the next page while the caller works on one. */
export async function* readAhead<T>(pages: AsyncIterator<T>): AsyncGenerator<T> {
  for (let page = await pages.next(); page.done !== true; ) {
    const next = pages.next();
    // The caller may leave before it needs that page.
    next.catch(() => undefined);
    yield page.value;
    page = await next;
  }
}
