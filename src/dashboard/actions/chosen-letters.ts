import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import type { DeadLetters } from '../../client/admin/dead-letters.ts';
import type { DeadLetterChoice } from '../api/actions.ts';
import { changed } from '../refusal.ts';

/** Reads the letters that a user has chosen. In ascending order, neighbours share a read. */
export class ChosenLetters {
  readonly #dead: DeadLetters;
  /** The last page of each broker group. */
  readonly #pages = new Map<string, readonly DeadLetter[]>();

  constructor(dead: DeadLetters) {
    this.#dead = dead;
  }

  /** @throws Refusal CHANGED if the dead letter was replayed in the meantime; LedgerError MESSAGE_NOT_FOUND */
  async get({ brokerName, offset, replays }: DeadLetterChoice): Promise<DeadLetter> {
    const place = { brokerName, offset };
    const inPage = (): DeadLetter | undefined => this.#pages.get(brokerName)?.find((each) => each.offset === offset);
    if (inPage() === undefined) this.#pages.set(brokerName, await this.#dead.pageAt(place));

    // get() also follows a shift of the offsets, or tells that the letter is missing.
    const letter = inPage() ?? (await this.#dead.get(place));
    if (letter.replays > replays) throw changed('It was replayed since you opened the page.');
    return letter;
  }
}
