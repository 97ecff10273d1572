import type { AppliedEntry } from '../../replica/types.ts';
import type { Groups } from '../groups/state.ts';
import { LevelOf } from '../settings/feature-level.ts';
import type { CommandsIn } from '../state/command.ts';
import type { CommandHandler, CommandResult, StateTable } from '../state/state-table.ts';
import type { ARCHIVE_COMMANDS } from './commands.ts';

/** What the replicas of a group must agree on about its archive, a restore from one, and a handover to a standby. */
export class ArchiveState implements StateTable, CommandHandler<typeof ARCHIVE_COMMANDS> {
  readonly name = 'archive';
  readonly level = LevelOf.archive;
  readonly #groups: Groups;
  readonly #groupChanged: (group: string) => void;
  /** Names this line of the log in the archive; 0: it has no name yet. */
  historyId = 0;
  /** The group was restored and waits for `cluster resume`: clients cannot send or consume, and nothing becomes due or expires. */
  isHeld = false;
  /** Log times of the last restore; 0: there was none. */
  restoredToMs = 0;
  resumedAtMs = 0;
  /** The handover between two sites in which this line of the log began; 0: there was none. */
  generation = 0;
  /** The handover for which the group has stopped; 0: it has not. */
  supersededBy = 0;

  constructor(groups: Groups, groupChanged: (group: string) => void) {
    this.#groups = groups;
    this.#groupChanged = groupChanged;
  }

  handle(command: CommandsIn<typeof ARCHIVE_COMMANDS>, entry: AppliedEntry): CommandResult {
    switch (command.type) {
      case 'historyBegin':
        this.historyId = command.id;
        break;
      case 'restored':
        this.#continueAt(entry, true);
        break;
      case 'promoted':
        this.generation = command.generation;
        this.#continueAt(entry, command.isSuspended);
        break;
      case 'superseded':
        this.supersededBy = command.handover;
        break;
      case 'reinstated':
        this.generation = command.generation;
        this.supersededBy = 0;
        break;
      case 'resume':
        if (this.isHeld) this.#resume(entry.logTimeMs);
    }
    return { error: 0, results: [] };
  }

  /** Other replicas continue the log from this entry. */
  #continueAt({ index, logTimeMs }: AppliedEntry, isHeld: boolean): void {
    this.supersededBy = 0;
    this.isHeld ||= isHeld;
    if (isHeld) this.restoredToMs = logTimeMs;
    // A member that still runs is ahead of the log. When it joins again, it continues at the restored offsets.
    for (const group of this.#groups.endMemberships(index)) this.#groupChanged(group);
  }

  #resume(logTimeMs: number): void {
    this.isHeld = false;
    this.resumedAtMs = logTimeMs;
    // The time since the restored entry does not count as idle.
    for (const name of this.#groups.names()) this.#groups.used(name, logTimeMs);
  }

  /** The log continues from an earlier point, so the archive may have other entries at the same indexes. */
  endHistory(): void {
    this.historyId = 0;
  }

  clear(): void {
    this.unpack([0, false, 0, 0]);
  }

  pack(): unknown {
    const ofSites = this.generation + this.supersededBy === 0 ? [] : [this.generation, this.supersededBy];
    return [this.historyId, this.isHeld, this.restoredToMs, this.resumedAtMs, ...ofSites];
  }

  unpack(packed: unknown): void {
    const fields = packed as [number, boolean, number, number, number?, number?];
    [this.historyId, this.isHeld, this.restoredToMs, this.resumedAtMs, this.generation = 0, this.supersededBy = 0] = fields;
  }
}
