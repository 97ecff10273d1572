/** The workers write down what their handlers do. The test believes this file, and not the brokers or the client. */
import { appendFileSync, closeSync, openSync, readSync } from 'node:fs';

/** `returned`: the handler has given the job back, or its worker has closed. That uses no attempt. */
export type Outcome = 'finished' | 'failed' | 'returned';

export type Entry =
  | {
      readonly event: 'began';
      readonly run: string;
      readonly id: string;
      readonly queue: string;
      readonly tag: string;
      readonly brokerName: string;
      readonly attempt: number;
    }
  | { readonly event: 'ended'; readonly run: string; readonly outcome: Outcome }
  /** An error of a worker that is no failed attempt. */
  | { readonly event: 'error'; readonly queue: string; readonly code: string; readonly text: string };

export type TimedEntry = Entry & { readonly atMs: number };

/** The machine's monotonic clock, which is the same in all processes. */
export const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** An append is one write, so lines of different processes do not mix. */
export function append(file: number, entry: Entry): void {
  appendFileSync(file, `${JSON.stringify({ ...entry, atMs: nowMs() })}\n`);
}

/** Reads a journal while it grows. */
export class JournalReader implements Disposable {
  readonly #file: number;
  readonly #buffer = Buffer.alloc(1024 * 1024);
  #rest = '';

  constructor(path: string) {
    this.#file = openSync(path, 'a+');
  }

  *newEntries(): Iterable<TimedEntry> {
    for (let bytes = readSync(this.#file, this.#buffer); bytes > 0; bytes = readSync(this.#file, this.#buffer)) {
      const lines = (this.#rest + this.#buffer.toString('utf8', 0, bytes)).split('\n');
      this.#rest = lines.pop() as string;
      for (const line of lines) yield JSON.parse(line);
    }
  }

  [Symbol.dispose](): void {
    closeSync(this.#file);
  }
}
