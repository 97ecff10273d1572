import { open, readFile, rename, rm } from 'node:fs/promises';
import type { Cursor } from '../../reader/stored-batches.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { note } from '../output/output.ts';

const SAVE_INTERVAL_MS = 1_000;

/** Whether a place comes after another one. Every place comes after the empty cursor. */
export function isAfter(cursor: Cursor, other: Cursor): boolean {
  const at = cursor.findIndex((number, i) => number !== other[i]);
  return at >= 0 && (cursor[at] as number) > (other[at] ?? -1);
}

/** Lets a long command continue where it was interrupted. The file exists from the start of the work until its end. */
export class ProgressFile<T> {
  /** What an earlier run has saved; null: this is the first one. */
  readonly found: T | null;
  readonly #path: string | null;
  readonly #work: string;
  #savedMs = performance.now();

  private constructor(path: string | null, work: string, found: T | null) {
    this.#path = path;
    this.#work = work;
    this.found = found;
  }

  /**
   * @param path null: the command cannot be continued
   * @param work describes everything that must be the same in a run that continues
   * @throws CommandError if the file belongs to other work
   */
  static async open<T>(context: Context, path: string | null, work: string): Promise<ProgressFile<T>> {
    const text = path === null ? null : await readFile(path, 'utf8').catch(unlessMissing);
    if (text === null) return new ProgressFile<T>(path, work, null);
    const saved = parsed(text) as { readonly work?: unknown; readonly progress: T } | null;
    if (typeof saved?.work !== 'string')
      throw new CommandError(Exit.failed, `${path} is not a progress file, or is damaged; move it away`);
    if (saved.work !== work)
      throw new CommandError(
        Exit.failed,
        `${path} belongs to an interrupted ${saved.work}, but this is the ${work}; repeat the first command, or delete the file to start anew`,
      );
    note(context, `continuing the interrupted run with its ranges; to start anew, delete ${path}`);
    return new ProgressFile(path, work, saved.progress);
  }

  get isDue(): boolean {
    return this.#path !== null && performance.now() - this.#savedMs >= SAVE_INTERVAL_MS;
  }

  async save(progress: T): Promise<void> {
    if (this.#path === null) return;
    try {
      await using file = await open(`${this.#path}.tmp`, 'w');
      await file.writeFile(`${JSON.stringify({ work: this.#work, progress })}\n`);
      await file.datasync();
    } catch (error) {
      throw new CommandError(Exit.failed, `cannot write the progress file ${this.#path}: ${(error as Error).message}`, {
        cause: error,
      });
    }
    await rename(`${this.#path}.tmp`, this.#path);
    this.#savedMs = performance.now();
  }

  async remove(): Promise<void> {
    if (this.#path !== null) await rm(this.#path, { force: true });
  }
}

function unlessMissing(error: NodeJS.ErrnoException): null {
  if (error.code === 'ENOENT') return null;
  throw error;
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
