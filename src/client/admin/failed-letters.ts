import { LedgerError } from '../../protocol/errors.ts';
import type { DeadLetter } from './dead-letter.ts';
import { keyOf, partsOf } from './flow-order.ts';

interface Failure {
  readonly msgId: string;
  readonly reason: unknown;
}

/** The names under which a failed letter holds back others: its id and its ordering key. */
export const namesOf = (letter: DeadLetter): string[] => [letter.msgId, ...keyOf(letter)];

/** The names of the letters that this one must not overtake: its ordering key and the ids of its parts. */
export const namesAhead = (letter: DeadLetter, group: string): string[] => [
  ...keyOf(letter),
  ...partsOf(letter.message, group).map(({ msgId }) => msgId),
];

/** The error of a letter that was not sent. It has the code of the letter that it must follow. */
export class HeldBack extends LedgerError {
  /** The error of the first letter, which was not held back itself. */
  readonly failure: LedgerError;

  constructor(reason: LedgerError, detail: string) {
    super(reason.code, detail);
    this.failure = reason instanceof HeldBack ? reason.failure : reason;
  }
}

/**
 * The letters whose copies have failed or were refused. A job must not overtake such a part, nor a letter an earlier
 * one with its ordering key. Letters must be given in the order in which they are sent.
 */
export class FailedLetters {
  readonly #group: string;
  /** By namesOf(). */
  readonly #failures = new Map<string, Failure>();

  constructor(group: string) {
    this.#group = group;
  }

  add(letter: DeadLetter, reason: unknown): void {
    this.#block(letter, { msgId: letter.msgId, reason });
  }

  /** @returns the end of a letter that must follow a failed one. It then counts as failed, too */
  holdBack(letter: DeadLetter): PromiseRejectedResult | undefined {
    if (this.#failures.size === 0) return undefined;

    const names = namesAhead(letter, this.#group);
    const failure = names.map((name) => this.#failures.get(name)).find((found) => found !== undefined);
    if (failure === undefined) return undefined;

    this.#block(letter, failure);
    const { msgId, reason } = failure;
    if (!(reason instanceof LedgerError)) return { status: 'rejected', reason };
    const detail = `${letter.msgId} must not overtake ${msgId}, which has failed: ${reason.detail}`;
    return { status: 'rejected', reason: new HeldBack(reason, detail) };
  }

  #block(letter: DeadLetter, failure: Failure): void {
    for (const name of namesOf(letter)) this.#failures.getOrInsert(name, failure);
  }
}
