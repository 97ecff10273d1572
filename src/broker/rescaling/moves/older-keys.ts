import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';

/** A look at the keys of jobs reads all their rows. The retry of a dead letter is stored well within this time, too. */
const PAUSE_MS = 5_000;

/** The keys that a topic has had since one of its versions. */
interface Watch {
  readonly version: number;
  /** The last log times at which keys of each kind become free. */
  ends: { readonly windowsMs: number; readonly jobsMs: number } | null;
  /** Monotonic. */
  nextLookMs: number;
}

/**
 * Tells when an open broker group has no deduplication key left that belongs to another group since keys have moved.
 *
 * It has only the digests of keys, and cannot tell where they belong. So the leader notes when the last of its present
 * keys ends, and waits for all keys that end no later. A new leader begins again, which only prolongs the questions.
 */
export class OlderKeys {
  readonly #context: BrokerContext;
  #watches = new WeakMap<TopicState, Watch>();

  constructor(context: BrokerContext) {
    this.#context = context;
  }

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
