import { atOnce, type Budget, type Task } from '../../base/task.ts';
import { type AppliedEntry, EntryType } from '../../replica/types.ts';
import { type Command, decodeCommand } from './commands.ts';
import type { CommandHandler } from './state-table.ts';

/**
 * Long work between two entries, while the state stands still: copying it for a snapshot, and computing what the next
 * command will need. The replica does this work in steps and then applies the entry at once, so no request sees half of
 * an entry. It saves only time: an entry that is applied without it has the same effect.
 */
export class Preparation {
  readonly #handlers: ReadonlyMap<string, CommandHandler<never>>;
  readonly #newestLevel: number;
  readonly #budget: Budget;
  /** The remaining steps of a snapshot's copy of the state; null if no copy is under way. */
  #copying: Task | null = null;
  /** Index of the last entry whose preparation was begun. */
  #index = 0;
  /**
   * The command of that entry, so that apply need not decode it again. It is dropped at a pause, since it may refer to
   * the entry's memory, which can be reused meanwhile.
   */
  #command: Command | null = null;

  constructor(handlers: ReadonlyMap<string, CommandHandler<never>>, newestLevel: number, budget: Budget) {
    this.#handlers = handlers;
    this.#newestLevel = newestLevel;
    this.#budget = budget;
  }

  /**
   * Called before each entry is applied. Does the first step of an unfinished copy, or of the entry's preparation.
   * @returns the remaining steps, after which before() must be called again; null if the entry can be applied now
   */
  before(entry: AppliedEntry): Task | null {
    if (this.#copying?.next().done === false) {
      this.#command = null;
      return this.#copying;
    }
    if (entry.type !== EntryType.command || entry.index === this.#index) return null;
    this.#index = entry.index;
    this.#command = decodeCommand(entry.body, this.#newestLevel);
    const command = this.#command.type === 'once' ? this.#command.command : this.#command;
    const work =
      this.#handlers.get(command.type)?.prepare?.(command as never, entry.index, this.#budget, entry.logTimeMs) ?? null;
    if (work === null || work.next().done === true) return null;
    this.#command = null;
    return work;
  }

  /** The entry's command, which before() may have decoded already. */
  commandOf(entry: AppliedEntry): Command {
    const known = entry.index === this.#index ? this.#command : null;
    this.#command = null;
    return known ?? decodeCommand(entry.body, this.#newestLevel);
  }

  /** Begins to copy the state. Both the returned generator and before() continue the copy. */
  copy<T>(work: (budget: Budget) => Task<T>): Task<T> {
    this.finishCopy();
    let copy: T | undefined;
    const copying = function* (this: Preparation): Task {
      copy = yield* work(this.#budget);
      this.#copying = null;
    }.call(this);
    this.#copying = copying;
    copying.next();
    return (function* (): Task<T> {
      while (copying.next().done !== true) yield;
      return copy as T;
    })();
  }

  /** Must be called before the state changes. */
  finishCopy(): void {
    if (this.#copying !== null) atOnce(this.#copying);
  }

  /** Must be called before the state is replaced. */
  reset(): void {
    this.finishCopy();
    this.#index = 0;
  }
}
