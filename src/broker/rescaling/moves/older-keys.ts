import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';

/**
 * The pause between two checks of a topic, each of which reads the rows of all job keys. It is also long enough for the
 * announced retry of a dead letter to be stored.
 */
const PAUSE_MS = 5_000;

/**
 * What the leader has recorded about one topic. It is made at the first question, and again when the topic's version
 * changes.
 */
interface Watch {
  readonly version: number;
  /**
   * The log times at which the last key with a window and the last job key end, of the keys that existed at the first
   * check. null until that check.
   */
  ends: { readonly windowsMs: number; readonly jobsMs: number } | null;
  /** The monotonic time before which the topic is not checked again. */
  nextLookMs: number;
}

/**
 * Tells when an open broker group has no deduplication key left that a change of the topic has assigned to another
 * group.
 *
 * The state has only the digests of keys, so it cannot tell which keys those are. Instead, the leader records the time
 * at which the last of its present keys ends, and waits for all keys that end no later. A new leader begins again, so
 * the other groups only ask for longer.
 */
export class OlderKeys {
  readonly #context: BrokerContext;
  #watches = new WeakMap<TopicState, Watch>();

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /** `holder-questions.ts` calls this when another leader asks whether this broker group is still a former home. */
  haveEnded(topic: TopicState): boolean {
    const { clock, replica, state } = this.#context;
    const known = this.#watches.get(topic);
    const watch = known?.version === topic.version ? known : this.#begin(topic, 0);
    if (clock.monotonicMs() < watch.nextLookMs) return false;

    const { dedupKeys, jobKeys } = state;
    const nowMs = replica.logTimeMs();
    watch.ends ??= { windowsMs: dedupKeys.lastUntilMs(topic.id), jobsMs: jobKeys.lastUntilMs(topic.id) };
    if (nowMs >= watch.ends.windowsMs && !jobKeys.hasTaken(topic.id, watch.ends.jobsMs, nowMs)) return true;

    watch.nextLookMs = clock.monotonicMs() + PAUSE_MS;
    return false;
  }

  /** The retry of a dead letter is about to take a key here, wherever that belongs. */
  expectRetry(topic: TopicState): void {
    this.#begin(topic, this.#context.clock.monotonicMs() + PAUSE_MS);
  }

  clear(): void {
    this.#watches = new WeakMap();
  }

  #begin(topic: TopicState, nextLookMs: number): Watch {
    const watch = { version: topic.version, ends: null, nextLookMs };
    this.#watches.set(topic, watch);
    return watch;
  }
}
