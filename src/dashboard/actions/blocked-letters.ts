import { hash } from 'node:crypto';
import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import { namesAhead, namesOf } from '../../client/admin/failed-letters.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { changed } from '../refusal.ts';

/** 48 bits. The ids and keys of 100,000 letters then take about 2 MB. */
const HASH_CHARACTERS = 8;

/**
 * Applies the rule of `FailedLetters` across requests: a job must not overtake a refused part, nor a letter an earlier
 * one with its ordering key. A replay and its count take many requests, and the server keeps nothing between them. So
 * the page passes the hashes of the refused letters' ids and keys from each request to the next.
 */
export class BlockedLetters {
  readonly #group: string;
  readonly #hashes: Set<string>;

  /** @param hashes those of the previous request */
  constructor(group: string, hashes: readonly string[]) {
    this.#group = group;
    this.#hashes = new Set(hashes);
  }

  get hashes(): string[] {
    return [...this.#hashes];
  }

  /** If a newer job has the letter's deduplication key, that job does the work, so no letter needs to wait. */
  add(letter: DeadLetter, refusal: unknown): void {
    if (refusal instanceof LedgerError && refusal.code === 'KEY_TAKEN') return;
    for (const name of namesOf(letter)) this.#hashes.add(hashOf(name));
  }

  /** @throws Refusal CHANGED if the letter must follow a refused one */
  check(letter: DeadLetter): void {
    if (this.#hashes.size > 0 && namesAhead(letter, this.#group).some((name) => this.#hashes.has(hashOf(name))))
      throw changed('It must not overtake a refused dead letter that has its ordering key, or that it waits for.');
  }
}

const hashOf = (name: string): string => hash('sha256', name, 'base64').slice(0, HASH_CHARACTERS);
