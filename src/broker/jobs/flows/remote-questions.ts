import type { NamedJob } from '../../../protocol/after-list.ts';
import type { JobHintPort } from '../../../routing/job-hints.ts';
import type { BrokerContext } from '../../context.ts';
import type { EndWatches, News, Unwatch } from '../ends/end-watches.ts';
import { Rounds } from '../ends/rounds.ts';
import { keyOfJob } from './remote-watches.ts';

/** Further questions get no answer until they are repeated. */
const MAX_QUESTIONS = 200_000;
/** A question that is not repeated for this long is forgotten. */
const LEASE_MS = 60_000;

interface Question {
  readonly key: string;
  /** A job of this broker group. Its `brokerName`, however, names the broker group that asks. */
  readonly job: NamedJob;
  /** Monotonic. */
  askedMs: number;
  isUnfinished: boolean;
  unwatch: Unwatch | null;
}

/**
 * Answers the leaders of other broker groups whose jobs wait for jobs of this one: at once, and again when the job
 * ends. `remote-watches.ts` is the asking side.
 */
export class RemoteQuestions {
  readonly #context: BrokerContext;
  readonly #hints: JobHintPort;
  readonly #watches: EndWatches;
  /** By keyOfJob(). A question goes when its job ends, when its watch cannot go on, or after LEASE_MS. */
  readonly #questions = new Map<string, Question>();
  readonly #rounds: Rounds<Question>;

  constructor(context: BrokerContext, hints: JobHintPort, watches: EndWatches) {
    this.#context = context;
    this.#hints = hints;
    this.#watches = watches;
    this.#rounds = new Rounds(context, this.#questions, (question) => {
      if (context.clock.monotonicMs() - question.askedMs >= LEASE_MS) this.#forget(question);
    });
  }

  asked(job: NamedJob): void {
    const key = keyOfJob(job);
    const askedMs = this.#context.clock.monotonicMs();
    const known = this.#questions.get(key);
    if (known !== undefined) {
      known.askedMs = askedMs;
      if (known.isUnfinished) this.#hints.send('unfinished', job);
      return;
    }

    if (this.#questions.size >= MAX_QUESTIONS) return;
    const question: Question = { key, job, askedMs, isUnfinished: false, unwatch: null };
    this.#questions.set(key, question);
    this.#rounds.start();
    question.unwatch = this.#watches.watch(job, (news) => this.#answer(question, news));
  }

  #answer(question: Question, news: News): void {
    if (news !== 'unknown') this.#hints.send(news, question.job);
    if (news === 'unfinished') question.isUnfinished = true;
    else this.#forget(question);
  }

  #forget({ key, unwatch }: Question): void {
    this.#questions.delete(key);
    unwatch?.();
  }
}
