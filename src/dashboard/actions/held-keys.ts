import { hash } from 'node:crypto';
import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import { keyOf } from '../../client/admin/flow-order.ts';
import { changed } from '../refusal.ts';

const SEPARATOR = ';';
/** 48 bits. The keys of 100,000 letters then take less than 1 MB. */
const HASH_CHARACTERS = 8;

/**
 * The ordering keys of the dead letters that the count of a replay has refused. As in `ledgermq dlq retry`, later
 * letters with such a key must not overtake them. A count has several steps, so its cursor carries the keys' hashes.
 */
export class HeldKeys {
  /** The cursor without the keys. */
  readonly places: string | undefined;
  readonly #hashes: Set<string>;

  constructor(cursor: string | undefined) {
    const [places, ...hashes] = cursor?.split(SEPARATOR) ?? [];
    this.places = places;
    this.#hashes = new Set(hashes);
  }

  add(letter: DeadLetter): void {
    for (const each of hashesOf(letter)) this.#hashes.add(each);
  }

  /** @throws Refusal CHANGED */
  check(letter: DeadLetter): void {
    if (hashesOf(letter).some((each) => this.#hashes.has(each)))
      throw changed('It must not overtake an older dead letter with its ordering key, which cannot be replayed.');
  }

  cursorAt(places: string): string {
    return [places, ...this.#hashes].join(SEPARATOR);
  }
}

const hashesOf = (letter: DeadLetter): string[] =>
  keyOf(letter).map((key) => hash('sha256', key, 'base64').slice(0, HASH_CHARACTERS));
