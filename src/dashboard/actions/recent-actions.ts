import { createHash } from 'node:crypto';
import { LedgerError } from '../../protocol/errors.ts';
import { Refusal } from '../refusal.ts';

/** A person repeats a request within moments, and a bulk makes one request at a time. */
const MAX_REMEMBERED = 256;

/** The outcomes of the latest actions of one viewer, so that a request whose answer was lost acts only once. */
export class RecentActions {
  /** By the digest of the request, the oldest first. */
  readonly #outcomes = new Map<string, Promise<unknown>>();

  /**
   * A repetition gets the first answer, or waits for it. After a failure it acts again, unless it is not known whether
   * the first attempt has stored something.
   * @param request with its `requestId`
   */
  once<T>(request: object, act: () => Promise<T>): Promise<T> {
    const key = createHash('sha256').update(JSON.stringify(request)).digest('base64');
    const known = this.#outcomes.get(key);
    if (known !== undefined) return known as Promise<T>;

    const outcome = act();
    outcome.catch((error: unknown) => {
      if (!(error instanceof UnknownOutcome)) this.#outcomes.delete(key);
    });
    this.#outcomes.set(key, outcome);
    if (this.#outcomes.size > MAX_REMEMBERED) this.#outcomes.delete(this.#outcomes.keys().next().value as string);
    return outcome;
  }
}

class UnknownOutcome extends Refusal {}

/**
 * For a request to the brokers that would store a second message if it were made again.
 * @param isUnknown whether the message may have been stored in spite of an error
 */
export async function storedOnce<T>(storing: Promise<T>, isUnknown: (error: LedgerError) => boolean): Promise<T> {
  try {
    return await storing;
  } catch (error) {
    if (!(error instanceof LedgerError && isUnknown(error))) throw error;
    const remedy = 'Look at the messages of the topic. If it is missing, close this dialog and open it again.';
    throw new UnknownOutcome(502, error.code, `The message may have been stored (${error.detail}). ${remedy}`);
  }
}
