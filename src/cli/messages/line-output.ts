import { existsSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { jsonLine } from '../../base/printable.ts';
import type { Cursor } from '../../reader/stored-batches.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { writeThrough } from '../output/output.ts';
import type { MessageLine, Placed } from './message-line.ts';
import { isAfter, ProgressFile } from './progress-file.ts';

const WRITE_CHARACTERS = 256 * 1024;

interface Written<Plan> {
  readonly plan: Plan;
  readonly cursor: Cursor;
  readonly sizeBytes: number;
  readonly messages: number;
}

/**
 * Writes messages as JSON lines to standard output, or to a file. An interrupted run leaves FILE.progress, which names
 * the part of the file that is on disk. The next run cuts the file there and continues.
 */
export class LineOutput<Plan> {
  /** Lines so far, with those of earlier runs. */
  messages: number;
  readonly #context: Context;
  readonly #path: string | undefined;
  readonly #progress: ProgressFile<Written<Plan>>;

  private constructor(context: Context, path: string | undefined, progress: ProgressFile<Written<Plan>>) {
    this.#context = context;
    this.#path = path;
    this.#progress = progress;
    this.messages = progress.found?.messages ?? 0;
  }

  /** @param path undefined or "-": standard output @param work see ProgressFile */
  static async open<Plan>(context: Context, given: string | undefined, work: string): Promise<LineOutput<Plan>> {
    const path = given === '-' ? undefined : given;
    const progress = await ProgressFile.open<Written<Plan>>(
      context,
      path === undefined ? null : `${path}.progress`,
      work,
    );
    if (path !== undefined && progress.found === null && existsSync(path))
      throw new CommandError(Exit.failed, `--output: ${path} exists; delete it, or choose another file`);
    return new LineOutput(context, path, progress);
  }

  /** What the interrupted run has decided to read; null in a first run. */
  get plan(): Plan | null {
    return this.#progress.found?.plan ?? null;
  }

  /** @param read gets the cursor of the last line that is written already, and may leave out the lines up to it */
  async write(plan: Plan, read: (after: Cursor) => AsyncIterable<Placed<MessageLine>>): Promise<void> {
    let written = this.#progress.found ?? { plan, cursor: [], sizeBytes: 0, messages: 0 };
    await this.#progress.save(written);
    await using file = await this.#openFile(written.sizeBytes);
    const after = written.cursor;
    let text = '';
    const flush = async (cursor: Cursor): Promise<void> => {
      const bytes = Buffer.from(text);
      text = '';
      const failure = file === null ? await writeThrough(this.#context, bytes) : await file.appendFile(bytes);
      if (failure instanceof Error) throw failure;
      written = { plan, cursor, sizeBytes: written.sizeBytes + bytes.length, messages: this.messages };
      if (!this.#progress.isDue) return;
      await file?.datasync();
      await this.#progress.save(written);
    };
    for await (const { value, cursor } of read(after)) {
      if (!isAfter(cursor, after)) continue;
      text += jsonLine(value);
      this.messages++;
      if (text.length >= WRITE_CHARACTERS) await flush(cursor);
    }
    await flush([Number.MAX_SAFE_INTEGER]);
    await file?.datasync();
    await this.#progress.remove();
  }

  async #openFile(sizeBytes: number): Promise<FileHandle | null> {
    if (this.#path === undefined) return null;
    // Messages may be confidential.
    const file = await open(this.#path, 'a', 0o600);
    if ((await file.stat()).size >= sizeBytes) {
      await file.truncate(sizeBytes);
      return file;
    }
    await file.close();
    throw new CommandError(
      Exit.failed,
      `${this.#path} has lost lines since the interrupted run; delete it and ${this.#path}.progress`,
    );
  }
}
