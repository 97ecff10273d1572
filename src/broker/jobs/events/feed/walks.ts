import type { JournalReader, Step } from '../journal-reader.ts';
import { MARK_MS } from '../state/journal.ts';

/** After so many reads in a row without an event of the queue, it is quicker to follow its marks. */
const MAX_EMPTY_READS = 4;
/** Marks are chained from the newest to the oldest. So they are looked up in windows, which grow by this factor. */
const WINDOW_GROWTH = 8;
const FIRST_WINDOW_MS = 60 * MARK_MS;
/** All marks of a window are read before its first event, and that must not take longer than a request may. */
const MAX_WINDOW_MS = 4 * 3_600_000;

const periodOf = (timeMs: number): number => timeMs - (timeMs % MARK_MS);

/**
 * Walks over the events of one job queue up to a log time, for `page-reader.ts`. The journal has the events of all
 * queues together, so a quiet queue would have to read those of the busy ones. But a queue has a *mark* in each second
 * (a *period*) in which it has an event, and the walk uses these to pass over the other periods.
 */
export class Walks {
  readonly #own: JournalReader;
  readonly #delayed: JournalReader;
  readonly #toMs: number;

  /** @param delayed has the events of the topic's delayed jobs */
  constructor(own: JournalReader, delayed: JournalReader, toMs: number) {
    this.#own = own;
    this.#delayed = delayed;
    this.#toMs = toMs;
  }

  /** Oldest first. The events of one millisecond may come twice. */
  async *forwards(fromMs: number): AsyncGenerator<Step> {
    let emptyReads = 0;
    for await (const step of this.#own.since(fromMs, this.#toMs, this.#delayed)) {
      yield step;
      emptyReads = step.facts.length === 0 ? emptyReads + 1 : 0;
      if (emptyReads === MAX_EMPTY_READS) return yield* this.#byMarks(step.upTo[0] as number);
    }
  }

  /** The steps of each period with events, from the newest period to the oldest. */
  async *backwards(): AsyncGenerator<AsyncGenerator<Step>> {
    for await (const periodMs of this.#periods(0, this.#toMs)) yield this.#restOfPeriod(periodMs);
  }

  async *#byMarks(fromMs: number): AsyncGenerator<Step> {
    // The mark of this period lies before the cursor, where a trim may have deleted it.
    yield* this.#restOfPeriod(fromMs);

    let windowMs = FIRST_WINDOW_MS;
    for (let startMs = periodOf(fromMs) + MARK_MS; startMs <= this.#toMs;) {
      const endMs = startMs + windowMs;
      const periods = await Array.fromAsync(this.#periods(startMs, endMs - 1));
      for (const periodMs of periods.reverse()) yield* this.#restOfPeriod(periodMs);

      yield { facts: [], upTo: [endMs] };
      startMs = endMs;
      windowMs = Math.min(windowMs * WINDOW_GROWTH, MAX_WINDOW_MS);
    }
  }

  #restOfPeriod(fromMs: number): AsyncGenerator<Step> {
    return this.#own.since(fromMs, Math.min(periodOf(fromMs) + MARK_MS - 1, this.#toMs), this.#delayed);
  }

  /** The first log time of each period with a mark in either chain, newest first. */
  async *#periods(fromTimeMs: number, toTimeMs: number): AsyncGenerator<number> {
    const range = { fromTimeMs, toTimeMs, beforePosition: Number.MAX_SAFE_INTEGER };
    const own = this.#own.marks(range);
    const delayed = this.#delayed.marks(range);
    const nextOf = async (marks: typeof own): Promise<number> => {
      const { done, value } = await marks.next();
      return done ? -1 : periodOf(value.timeMs);
    };

    let ownMs = await nextOf(own);
    let delayedMs = await nextOf(delayed);
    while (ownMs >= 0 || delayedMs >= 0) {
      const periodMs = Math.max(ownMs, delayedMs);
      yield periodMs;
      while (ownMs === periodMs) ownMs = await nextOf(own);
      while (delayedMs === periodMs) delayedMs = await nextOf(delayed);
    }
  }
}
