/** The workers write down what their handlers do. The test believes this journal, and not the brokers or the client. */

/**
 * `dead`: the handler has given the job up, so it is a dead letter. `returned`: the handler has given the job back, or
 * its worker has closed. That uses no attempt.
 */
export type Outcome = 'finished' | 'failed' | 'dead' | 'returned';

/** A message that has reached a handler. */
export interface Delivery {
  readonly id: string;
  /** The name of the job queue, or of the stream's reader. */
  readonly queue: string;
  readonly tag: string;
  readonly brokerName: string;
  readonly attempt: number;
  /** Of a handler that writes through the guide's fencing. */
  readonly token?: number | undefined;
}

export type Entry = { readonly worker: string; readonly atMs: number } & (
  | ({ readonly event: 'began'; readonly run: string } & Delivery)
  | { readonly event: 'ended'; readonly run: string; readonly outcome: Outcome }
  /** An error of a worker that is no failed attempt. */
  | { readonly event: 'error'; readonly queue: string; readonly code: string; readonly text: string }
);

/** One journal has the entries of all processes, in the order in which they were written. */
export interface Journal {
  append(entry: Entry): void;
  /** Those since the last call. Only the test's own process reads. */
  newEntries(): Iterable<Entry>;
}

/** Writes the entries of one worker. */
export class JournalWriter {
  readonly #journal: Journal;
  readonly #worker: string;
  readonly #nowMs: () => number;
  #runs = 0;

  constructor(journal: Journal, worker: string, nowMs: () => number) {
    this.#journal = journal;
    this.#worker = worker;
    this.#nowMs = nowMs;
  }

  /** @returns a function that writes the end of this run, once */
  begin(delivery: Delivery): (outcome: Outcome) => void {
    const run = `${this.#worker}.${++this.#runs}`;
    this.#journal.append({ ...this.#stamp(), event: 'began', run, ...delivery });
    let hasEnded = false;
    return (outcome) => {
      if (!hasEnded) this.#journal.append({ ...this.#stamp(), event: 'ended', run, outcome });
      hasEnded = true;
    };
  }

  /** @returns the option `onError` of a worker or consumer */
  errorsOf(queue: string): (error: unknown, failedAttempt?: object) => void {
    return (error, failedAttempt) => {
      if (failedAttempt !== undefined) return;
      this.#journal.append({
        ...this.#stamp(),
        event: 'error',
        queue,
        code: (error as { code: string }).code,
        text: String(error),
      });
    };
  }

  #stamp(): Pick<Entry, 'worker' | 'atMs'> {
    return { worker: this.#worker, atMs: this.#nowMs() };
  }
}
