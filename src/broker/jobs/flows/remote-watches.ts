import { TokenBucket } from '../../../base/token-bucket.ts';
import type { NamedJob } from '../../../protocol/after-list.ts';
import type { JobHintPort } from '../../../routing/job-hints.ts';
import type { BrokerContext } from '../../context.ts';
import { type Listener, type News, tellAll, type Unwatch } from '../ends/end-watches.ts';
import { Rounds } from '../ends/rounds.ts';

/** Pauses between the questions for one job. They make up for lost datagrams. */
const AGAIN = { firstMs: 250, maxMs: 15_000 } as const;
/**
 * When a broker group has not answered for this time, the jobs that wait for it are woken. It may have left the
 * cluster, which only a worker's look finds out. But if it is merely down, each look holds up a handler, so the rate is
 * limited.
 */
const SILENCE = { ms: 60_000, jobsPerSecond: 20 } as const;
/**
 * If a living leader has not answered within this time, and its broker group never has, it runs a release that does not
 * know these questions. The watch then ends with `unknown`.
 */
const FIRST_ANSWER_MS = 2_000;

interface Watch {
  readonly key: string;
  readonly job: NamedJob;
  readonly listeners: Set<Listener>;
  isUnfinished: boolean;
  /** When the other leader last answered, or was first asked. This time and `askAtMs` are monotonic. */
  silentSinceMs: number;
  /** The time of the next question, and the pause after that question. */
  askAtMs: number;
  pauseMs: number;
  /** The term of the leader that was asked. */
  term: number;
}

export const keyOfJob = ({ brokerName, topic, group, msgId }: NamedJob): string =>
  `${msgId} ${brokerName} ${topic} ${group}`;

/**
 * Tells when jobs of other broker groups end, for the jobs here that wait for them. It asks their leaders by datagrams,
 * called *hints*, which `remote-questions.ts` answers.
 */
export class RemoteWatches {
  readonly #context: BrokerContext;
  readonly #hints: JobHintPort;
  /** By keyOfJob(). A watch goes when its job ends, its last listener leaves, or the other leader stays silent. */
  readonly #watches = new Map<string, Watch>();
  readonly #rounds: Rounds<Watch>;
  /** The broker groups that have ever answered. */
  readonly #answering = new Set<string>();
  /** Limits the rate at which watches end because of silence. */
  readonly #givenUp: TokenBucket;

  constructor(context: BrokerContext, hints: JobHintPort) {
    this.#context = context;
    this.#hints = hints;
    this.#rounds = new Rounds(context, this.#watches, (watch) => this.#visit(watch));
    this.#givenUp = new TokenBucket(SILENCE.jobsPerSecond, 1, context.clock.monotonicMs());
  }

  watch(job: NamedJob, listener: Listener): Unwatch {
    const key = keyOfJob(job);
    const watch = this.#watches.get(key) ?? this.#add(key, job);
    watch.listeners.add(listener);
    if (watch.isUnfinished) listener('unfinished');

    return () => {
      if (watch.listeners.delete(listener) && watch.listeners.size === 0) this.#end(watch, 'unknown');
    };
  }

  answered(job: NamedJob, news: 'unfinished' | 'ended'): void {
    const watch = this.#watches.get(keyOfJob(job));
    if (watch === undefined) return;
    this.#answering.add(job.brokerName);
    watch.silentSinceMs = this.#context.clock.monotonicMs();

    if (news === 'ended') this.#end(watch, news);
    else if (!watch.isUnfinished) {
      watch.isUnfinished = true;
      for (const listener of watch.listeners) listener(news);
    }
  }

  #add(key: string, job: NamedJob): Watch {
    const nowMs = this.#context.clock.monotonicMs();
    const watch: Watch = {
      key,
      job,
      listeners: new Set(),
      isUnfinished: false,
      silentSinceMs: nowMs,
      askAtMs: 0,
      pauseMs: 0,
      term: 0,
    };
    this.#watches.set(key, watch);
    this.#rounds.start();
    this.#visit(watch);
    return watch;
  }

  #visit(watch: Watch): void {
    const { brokerName } = watch.job;
    const nowMs = this.#context.clock.monotonicMs();
    const term = this.#hints.termOf(brokerName);
    // A new leader knows no earlier question.
    if (term !== 0 && term !== watch.term)
      Object.assign(watch, { term, silentSinceMs: nowMs, askAtMs: 0, pauseMs: AGAIN.firstMs });

    const silentMs = nowMs - watch.silentSinceMs;
    if (silentMs >= FIRST_ANSWER_MS && term !== 0 && !this.#answering.has(brokerName)) this.#end(watch, 'unknown');
    else if (silentMs >= SILENCE.ms && this.#givenUp.waitMs(nowMs) === 0) {
      this.#givenUp.take(1);
      this.#end(watch, 'unknown');
    } else if (nowMs >= watch.askAtMs && term !== 0) {
      watch.askAtMs = nowMs + watch.pauseMs;
      watch.pauseMs = Math.min(2 * watch.pauseMs, AGAIN.maxMs);
      this.#hints.send('question', watch.job);
    }
  }

  #end(watch: Watch, news: News): void {
    if (this.#watches.get(watch.key) !== watch) return;
    this.#watches.delete(watch.key);
    tellAll(this.#context.scheduler, watch.listeners, news);
  }
}
