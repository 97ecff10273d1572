import { LedgerError } from '../../protocol/errors.ts';
import { Property } from '../../protocol/properties.ts';
import { deadLettersByKey, type KeyedLetter } from './dead-by-key.ts';
import type { DeadLetter } from './dead-letter.ts';
import type { GroupPort } from './group-port.ts';
import { newestIndexed, nullIfDenied } from './job-by-key.ts';

/** Keys that are looked up at a time. A broker group serves 256 for all its clients. */
const LOOKED_UP_TOGETHER = 64;

/**
 * Finds the dead letters whose deduplication key names a newer job. A retry of many letters leaves them, because they
 * would undo that job's work. One object serves one such retry.
 */
export class OutdatedLetters {
  readonly #port: GroupPort;
  readonly #group: string;
  /** By topic, so that no letter costs a request for the route. */
  readonly #brokerNames = new Map<string, Promise<readonly string[]>>();
  /** By topic, for the keys that retention has deleted from the index. A search for each would read all letters. */
  readonly #newestLetters = new Map<string, Promise<ReadonlyMap<string, KeyedLetter> | null>>();

  constructor(port: GroupPort, group: string) {
    this.#port = port;
    this.#group = group;
  }

  /** @returns the refusal of each outdated letter @throws LedgerError of a broker group that does not answer */
  async among(letters: readonly DeadLetter[]): Promise<Map<DeadLetter, LedgerError>> {
    const refusals = new Map<DeadLetter, LedgerError>();
    const check = async (letter: DeadLetter): Promise<void> => {
      const newest = await this.#newestWithKeyOf(letter);
      if (newest !== undefined && newest !== letter.msgId) refusals.set(letter, outdatedError(letter, newest));
    };

    const keyed = letters.filter((letter) => this.#isJobWithKey(letter));
    while (keyed.length > 0) await Promise.all(keyed.splice(0, LOOKED_UP_TOGETHER).map(check));
    return refusals;
  }

  /** The key of a message from send() only stands against a repetition. A later message does not do its work. */
  #isJobWithKey({ message, origin, replays }: DeadLetter): boolean {
    if (replays > 0 || origin.topic === '' || !message.hasSoundProperties) return false;
    return (message.property(Property.dedupGroup) ?? message.property(Property.dedupJob)) === this.#group;
  }

  async #newestWithKeyOf({ message, origin: { topic } }: DeadLetter): Promise<string | undefined> {
    const key = message.dedupKey ?? '';
    const brokerNames = await this.#brokerNames.getOrInsertComputed(topic, () => this.#port.brokerNames(topic));
    const port = this.#port.only(brokerNames);
    const indexed = await newestIndexed(port, { topic, group: this.#group, key }).catch(nullIfDenied);
    if (indexed !== null) return indexed.msgId;

    const read = () => deadLettersByKey(port, this.#group, topic).catch(nullIfDenied);
    return (await this.#newestLetters.getOrInsertComputed(topic, read))?.get(key)?.msgId;
  }
}

function outdatedError({ msgId, message }: DeadLetter, newest: string): LedgerError {
  const cause = `the newer job ${newest} was added with its key ${JSON.stringify(message.dedupKey)}`;
  return new LedgerError('KEY_TAKEN', `${msgId} was not retried, because ${cause}: remove it, or retry it alone`);
}
