import { MAX_WATCHED } from '../../../protocol/operations/job-health.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { CommandsIn } from '../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { TROUBLE_COMMANDS, TroubleRow } from './commands.ts';

export const queueKeyOf = (topicId: number, group: string): string => `${topicId} ${group}`;

/**
 * The troubles of job queues that have lasted for a while. They are replicated so that a new leader continues their
 * duration, and an alert does not begin again. The leader writes the rows, and deletes those whose trouble or queue is
 * gone (watch.ts).
 */
export class TroubleTable implements StateTable, CommandHandler<typeof TROUBLE_COMMANDS> {
  readonly name = 'queueTroubles';
  readonly level = LevelOf.queueTroubles;
  readonly #rows = new Map<string, TroubleRow>();

  /** By queueKeyOf(). */
  get rows(): ReadonlyMap<string, TroubleRow> {
    return this.#rows;
  }

  handle({ rows }: CommandsIn<typeof TROUBLE_COMMANDS>): CommandResult {
    this.unpack(rows);
    return resultOf(null);
  }

  clear(): void {
    this.#rows.clear();
  }

  pack(): unknown {
    return [...this.#rows.values()];
  }

  unpack(packed: unknown): void {
    for (const row of packed as TroubleRow[]) {
      const [topicId, group, , sinceMs, heldSinceMs] = row;
      const key = queueKeyOf(topicId, group);
      if (sinceMs + heldSinceMs === 0) this.#rows.delete(key);
      else if (this.#rows.size < MAX_WATCHED || this.#rows.has(key)) this.#rows.set(key, row);
    }
  }
}
