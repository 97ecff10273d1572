import { setTimeout as sleep } from 'node:timers/promises';
import { LedgerError } from '../../../src/index.ts';
import { type HistoryWriter, PROCESSES_PER_LANE } from '../history.ts';

/** Result of an operation. */
export interface Outcome {
  readonly type: 'ok' | 'fail' | 'info';
  readonly value: unknown;
  readonly error?: string;
}

/** Counts for the progress line. */
export interface Counts {
  ok: number;
  fail: number;
  info: number;
}

/**
 * Executes one operation at a time, as a process of the history. After an operation with an unknown outcome the lane
 * continues under another process id: by Jepsen's rules the old operation may still take effect at any later time.
 */
export class Lane {
  readonly #history: HistoryWriter;
  readonly #counts: Counts;
  #process: number;

  constructor(history: HistoryWriter, counts: Counts, number: number) {
    this.#history = history;
    this.#counts = counts;
    this.#process = number * PROCESSES_PER_LANE;
  }

  get nowNs(): number {
    return this.#history.nowNs();
  }

  async run(f: string, value: unknown, work: () => Promise<Outcome>): Promise<Outcome> {
    const complete = this.begin(f, value);
    const outcome = await work();
    complete(outcome);
    return outcome;
  }

  /** Starts an operation that other code completes. @returns a function to call with the outcome */
  begin(f: string, value: unknown): (outcome: Outcome) => void {
    const number = this.#process;
    this.#history.line('invoke', number, f, value);
    return ({ type, value: result, error }) => {
      this.#history.line(type, number, f, result, error);
      this.#counts[type]++;
      if (type === 'info') this.#process++;
    };
  }

  /** Runs a read-only operation: a failure has no effect, so it is recorded as `fail`. */
  ask(f: string, value: object, question: () => Promise<object>): Promise<Outcome> {
    return this.run(f, value, async () => {
      try {
        return { type: 'ok', value: { ...value, ...(await question()) } };
      } catch (error) {
        return { type: 'fail', value, error: codeOf(error) };
      }
    });
  }

  /**
   * Runs a change that the client retries when an answer is lost. An error may belong to the retry although the first
   * attempt took effect, so it is recorded as `info`.
   */
  change(f: string, value: object, work: () => Promise<object>): Promise<Outcome> {
    return this.run(f, value, async () => {
      try {
        return { type: 'ok', value: { ...value, ...(await work()) } };
      } catch (error) {
        return { type: 'info', value, error: codeOf(error) };
      }
    });
  }
}

/** @throws any error that is not a LedgerError: it is a bug in the client or in this harness */
export function codeOf(error: unknown): string {
  if (error instanceof LedgerError) return error.code;
  throw error;
}

/** Limits a loop to `perSecond` operations on average. A loop that is late may catch up on at most one second. */
export class Pace {
  readonly #intervalMs: number;
  #nextMs = performance.now();

  constructor(perSecond: number) {
    this.#intervalMs = 1_000 / perSecond;
  }

  /** @param weight number of operations that the next step counts as */
  async next(weight = 1): Promise<void> {
    const nowMs = performance.now();
    this.#nextMs = Math.max(this.#nextMs, nowMs - 1_000) + this.#intervalMs * weight;
    if (this.#nextMs > nowMs) await sleep(this.#nextMs - nowMs);
  }
}
