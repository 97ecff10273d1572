import { isRetryTopic } from '../../protocol/names.ts';
import { list, refused } from '../options/field.ts';
import { isTypedTopic, TOPIC_NAME, type TypedTopic } from '../typed/typed-topic.ts';

const TOPICS = list(TOPIC_NAME, "topics' names");

/** One topic or several. */
export type Topics = string | TypedTopic | readonly (string | TypedTopic)[];

/** The paused topics of a consumer. */
export class Pauses {
  readonly #topics: ReadonlySet<string>;
  readonly #paused = new Set<string>();
  /** The whole group is paused at the brokers. The program's resume() does not end that. */
  isGroupPaused = false;

  /** @param topics all topics that the consumer has subscribed to */
  constructor(topics: Iterable<string> = []) {
    this.#topics = new Set(topics);
  }

  get isAny(): boolean {
    return this.#paused.size > 0 || this.isGroupPaused;
  }
  get topics(): readonly string[] {
    return [...this.#paused];
  }

  /** The retry topic holds messages of all topics, so it is paused only when all of them are. */
  has(topic: string): boolean {
    if (this.isGroupPaused) return true;
    if (this.#paused.size === 0) return false;
    return this.#paused.has(topic) || (isRetryTopic(topic) && this.#paused.size === this.#topics.size);
  }

  /** @param topics undefined: all @throws LedgerError BAD_REQUEST for one that the consumer has not subscribed to */
  set(topics: Topics | undefined, isPaused: boolean): void {
    const isOne = typeof topics === 'string' || isTypedTopic(topics);
    // pause() and resume() may be listeners, as in `pool.on('error', pause)`.
    const isAll = topics === undefined || topics instanceof Error || topics instanceof Event;
    const named = isAll ? [...this.#topics] : TOPICS.read(isOne ? [topics] : topics, 'topics');
    for (const topic of named) {
      if (!this.#topics.has(topic))
        throw refused('topic', `one of this consumer's, ${[...this.#topics].join(', ')}`, topic);
    }
    for (const topic of named) {
      if (isPaused) this.#paused.add(topic);
      else this.#paused.delete(topic);
    }
  }
}
