import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { StateLimits } from '../../limits.ts';
import type { CommandsIn } from '../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { GIVEN_UP_COMMANDS } from './commands.ts';

type Listener = (brokerName: string, isGivenUp: boolean) => void;

/**
 * The broker groups that an operator has removed while they were down. It includes this group once it has returned and
 * learnt of that (service.ts).
 */
export class GivenUpGroups implements StateTable, CommandHandler<typeof GIVEN_UP_COMMANDS> {
  readonly name = 'givenUpGroups';
  readonly level = LevelOf.givenUpGroups;
  readonly #names = new Set<string>();
  #listener: Listener | null = null;

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  has(brokerName: string): boolean {
    return !this.isEmpty && this.#names.has(brokerName);
  }

  /** Reports all names, and then each change. */
  listen(listener: Listener | null): void {
    this.#listener = listener;
    for (const brokerName of this.#names) listener?.(brokerName, true);
  }

  handle({ brokerName, isUndo }: CommandsIn<typeof GIVEN_UP_COMMANDS>): CommandResult {
    const isFull = this.#names.size >= StateLimits.maxGivenUpGroups && !this.has(brokerName);
    if (isFull && !isUndo) return resultOf('TOO_MANY');

    this.#set(brokerName, !isUndo);
    return resultOf(null);
  }

  clear(): void {
    for (const brokerName of [...this.#names]) this.#set(brokerName, false);
  }

  pack(): unknown {
    return [...this.#names];
  }

  unpack(packed: unknown): void {
    for (const brokerName of packed as string[]) this.#set(brokerName, true);
  }

  #set(brokerName: string, isGivenUp: boolean): void {
    if (isGivenUp) this.#names.add(brokerName);
    else this.#names.delete(brokerName);
    this.#listener?.(brokerName, isGivenUp);
  }
}
