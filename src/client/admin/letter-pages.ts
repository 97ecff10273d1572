/** Bulk actions work on pages of dead letters, so that many share a round of consensus, in bounded memory. */
import { MAX_SENT_BACK } from '../../protocol/operations/retries.ts';
import type { DeadLetter } from './dead-letter.ts';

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

type Aged = Pick<DeadLetter, 'deadTimeMs' | 'offset'>;

/** Offsets of different broker groups cannot be compared. */
export const byAge = (a: Aged, b: Aged): number => a.deadTimeMs - b.deadTimeMs || a.offset - b.offset;

/**
 * Merges the pages of several broker groups, each of which keeps its order. A key that has moved has dead letters in
 * two of them.
 */
export async function* oldestFirst<T extends Aged>(groups: readonly AsyncIterator<T[]>[]): AsyncGenerator<T[]> {
  let open = groups.map((pages) => ({ pages, left: [] as T[] }));
  for (;;) {
    for (const group of open) if (group.left.length === 0) group.left = (await nextLetters(group.pages)).toReversed();
    open = open.filter(({ left }) => left.length > 0);
    if (open.length === 0) return;

    // The next page of a group may be older than all that the others have left.
    const page: T[] = [];
    const nextMs = ({ left }: (typeof open)[number]): number => (left.at(-1) as T).deadTimeMs;
    while (open.every(({ left }) => left.length > 0)) {
      const oldest = open.reduce((one, other) => (nextMs(other) < nextMs(one) ? other : one));
      page.push(oldest.left.pop() as T);
    }
    yield page;
  }
}

/** @returns none at the end */
async function nextLetters<T>(pages: AsyncIterator<T[]>): Promise<T[]> {
  for (let page = await pages.next(); page.done !== true; page = await pages.next())
    if (page.value.length > 0) return page.value;
  return [];
}

/** Reads the next page while the caller works on one. */
export async function* readAhead<T>(pages: AsyncIterator<T>): AsyncGenerator<T> {
  for (let page = await pages.next(); page.done !== true;) {
    const next = pages.next();
    // The caller may leave before it needs that page.
    next.catch(() => undefined);
    yield page.value;
    page = await next;
  }
}
