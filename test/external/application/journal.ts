import { appendFileSync, closeSync, openSync, readSync } from 'node:fs';
import type { Entry, Journal } from '../../application/journal.ts';

/** A journal that processes share. */
export class JournalFile implements Journal, Disposable {
  readonly #file: number;
  readonly #buffer = Buffer.alloc(1024 * 1024);
  #rest = '';

  constructor(path: string) {
    this.#file = openSync(path, 'a+');
  }

  /** An append is one write, so lines of different processes do not mix. */
  append(entry: Entry): void {
    appendFileSync(this.#file, `${JSON.stringify(entry)}\n`);
  }

  *newEntries(): Iterable<Entry> {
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
