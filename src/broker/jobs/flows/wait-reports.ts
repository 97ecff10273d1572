import { within } from '../../../io/waits.ts';
import type { BrokerContext } from '../../context.ts';
import { Rounds } from '../ends/rounds.ts';
import { type PartPool, PartWatch, partsOf } from './part-watch.ts';

const MAX_LISTS = 1_000;
/**
 * A progress bar asks again and again, so a list stays watched for this long. It must not be longer: a watch counts a
 * failed part as ended for good, although that part may be retried.
 */
const LIFE_MS = 10_000;
/** The first request for a list waits this long for news of all its parts. */
const FIRST_NEWS_MS = 1_000;

interface Report {
  readonly after: string;
  readonly watch: PartWatch;
  readonly firstNews: Promise<unknown>;
  /** Monotonic. */
  readonly sinceMs: number;
}

/**
 * Counts the unfinished parts of a job for `jobState`. The watches of `sleepers.ts` are not enough for that, because
 * the job need not sleep: it may stand in its queue behind its own parts.
 */
export class WaitReports {
  readonly #context: BrokerContext;
  readonly #pool: PartPool;
  /** By the list of parts. A report goes after LIFE_MS, or as the oldest of MAX_LISTS. */
  readonly #reports = new Map<string, Report>();
  readonly #rounds: Rounds<Report>;

  constructor(context: BrokerContext, pool: PartPool) {
    this.#context = context;
    this.#pool = pool;
    this.#rounds = new Rounds(context, this.#reports, (report) => {
      if (context.clock.monotonicMs() - report.sinceMs >= LIFE_MS) this.#forget(report);
    });
  }

  /** What a job still waits for, as PartWatch.note() says it. @param after the job's list of parts for this group */
  async noteOf(after: string, group: string): Promise<string | undefined> {
    const report = this.#reports.get(after) ?? this.#add(after, group);
    if (report === undefined) return undefined;
    await report.firstNews;
    return report.watch.note();
  }

  clear(): void {
    for (const report of this.#reports.values()) this.#forget(report);
  }

  #add(after: string, group: string): Report | undefined {
    const { clock, leadership } = this.#context;
    const [oldest] = this.#reports.values();
    if (oldest !== undefined && this.#reports.size >= MAX_LISTS) this.#forget(oldest);
    const parts = partsOf(after, group);
    if (parts.length === 0 || !leadership.ready || !this.#pool.hasRoom(parts, 'report')) return undefined;

    const { promise, resolve } = Promise.withResolvers<void>();
    const watch = new PartWatch(this.#pool, parts, () => resolve());
    const report = { after, watch, firstNews: within(clock, FIRST_NEWS_MS, promise), sinceMs: clock.monotonicMs() };
    this.#reports.set(after, report);
    this.#rounds.start();
    watch.start();
    return report;
  }

  #forget({ after, watch }: Report): void {
    this.#reports.delete(after);
    watch.close();
  }
}
