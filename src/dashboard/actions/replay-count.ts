import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import { KeyQueues } from '../../client/admin/dead-letter-queue.ts';
import { checkKeyHasStayed } from '../../client/admin/dead-letter-retry.ts';
import type { GroupPort } from '../../client/admin/group-port.ts';
import { OutdatedLetters } from '../../client/admin/outdated-letters.ts';
import { isRetried } from '../../client/client-core.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { Actions, DeadLetterChoice, RefusedDeadLetter } from '../api/actions.ts';
import { Refusal } from '../refusal.ts';
import type { BlockedLetters } from './blocked-letters.ts';

const ASKED_TOGETHER = 256;

type Request = Actions['previewReplay']['request'];

/** Divides dead letters into those that a replay would send, and those that it would refuse. It stores nothing. */
export class ReplayCount {
  readonly letters: DeadLetterChoice[] = [];
  readonly refused: RefusedDeadLetter[] = [];
  /** The number of `letters` that go to each topic. */
  readonly topics = new Map<string, number>();
  readonly #request: Request;
  readonly #held: BlockedLetters;
  readonly #keyQueues: KeyQueues;
  readonly #outdated: OutdatedLetters | null;

  constructor(port: GroupPort, request: Request, held: BlockedLetters) {
    this.#request = request;
    this.#held = held;
    this.#keyQueues = new KeyQueues(port.core);
    // Only a letter that the user has chosen alone may undo the work of a newer job with its key.
    const leavesOutdated = request.retry === true && request.letters?.length !== 1;
    this.#outdated = leavesOutdated ? new OutdatedLetters(port, request.group) : null;
  }

  /** @param page oldest first @throws LedgerError of a broker group that does not answer */
  async add(page: readonly DeadLetter[]): Promise<void> {
    const outdated = await this.#outdated?.among(page);
    if (this.#request.retry === true) await this.#askForQueues(page);

    for (const letter of page) {
      const { brokerName, offset, replays } = letter;
      try {
        if (outdated?.has(letter)) throw outdated.get(letter);
        const topic = await this.#topicOf(letter);
        this.topics.set(topic, (this.topics.get(topic) ?? 0) + 1);
        this.letters.push({ brokerName, offset, replays });
      } catch (error) {
        if (error instanceof LedgerError && isRetried(error)) throw error;
        this.refused.push(refusalOf(letter, error));
        this.#held.add(letter, error);
      }
    }
  }

  /** Each ordering key costs a request. `KeyQueues` keeps the answers, and #topicOf() reports the errors. */
  async #askForQueues(page: readonly DeadLetter[]): Promise<void> {
    for (const left = [...page]; left.length > 0;)
      await Promise.allSettled(left.splice(0, ASKED_TOGETHER).map((letter) => this.#keyQueues.of(letter)));
  }

  /** @throws the reason why a replay would refuse the letter */
  async #topicOf(letter: DeadLetter): Promise<string> {
    const { group, retry, topic = letter.origin.topic } = this.#request;
    if (topic === '')
      throw new LedgerError('TOPIC_NOT_FOUND', 'Its topic was deleted: edit the letter and choose another topic.');
    this.#held.check(letter);
    if (retry === true) await checkKeyHasStayed(this.#keyQueues, group, letter);
    return topic;
  }
}

/** @throws an error that is a bug, and no refusal */
export function refusalOf({ brokerName, offset }: DeadLetterChoice, error: unknown): RefusedDeadLetter {
  if (error instanceof LedgerError) return { brokerName, offset, code: error.code, message: error.detail };
  if (error instanceof Refusal) return { brokerName, offset, code: error.code, message: error.message };
  throw error;
}
