import type { AppliedEntry } from '../../../replica/types.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { ForeignTopics } from '../../admin/topics/state/foreign-topics.ts';
import type { CommandIn, CommandsIn } from '../../state/command.ts';
import type { StateContext } from '../../state/state-context.ts';
import type { CommandHandler, CommandResult, StateTable } from '../../state/state-table.ts';
import type { Groups } from '../../streams/groups/state/groups.ts';
import type { OffsetShift } from '../shift/state.ts';
import type { ARCHIVE_COMMANDS } from './commands.ts';

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly groups: Groups;
  readonly shift: OffsetShift;
  readonly foreignTopics: ForeignTopics;
  /** From this entry on, tokens exceed all that another log may have given out. */
  raiseTokens(entry: AppliedEntry): void;
}

/** What the replicas of a group must agree on about its archive, a restore from one, and a handover to a standby. */
export class ArchiveState implements StateTable, CommandHandler<typeof ARCHIVE_COMMANDS> {
  readonly name = 'archive';
  readonly level = LevelOf.archive;
  readonly #tables: Tables;
  /** Names this history of the log in the archive; 0: it has no name yet. */
  historyId = 0;
  /**
   * The group was restored and waits for `cluster resume`: clients cannot send or consume, and nothing becomes due or
   * expires.
   */
  isSuspended = false;
  /** Log times of the last restore; 0: there was none. */
  restoredToMs = 0;
  resumedAtMs = 0;
  /** The handover between two sites in which this history of the log began; 0: there was none. */
  generation = 0;
  /** The handover for which the group has stopped; 0: it has not. */
  supersededBy = 0;
  /**
   * The group was restored for a drill, which may leave out other broker groups. It ends when the group gets an
   * archive.
   */
  isDrill = false;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  handle(command: CommandsIn<typeof ARCHIVE_COMMANDS>, entry: AppliedEntry): CommandResult {
    switch (command.type) {
      case 'historyBegin':
        this.historyId = command.id;
        this.isDrill = false;
        break;
      case 'drillBegin':
        this.isDrill = true;
        this.#tables.foreignTopics.clear();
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
      case 'takenBack':
        if (this.supersededBy > 0) this.#takeBack(command, entry);
        return { error: 0, results: [this.#tables.shift.current] };
      case 'offsetsKept':
        this.#tables.shift.keepUntil(command.term);
        break;
      case 'resume':
        if (this.isSuspended) this.#resume(entry.logTimeMs);
    }
    return { error: 0, results: [] };
  }

  /** Other replicas continue the log from this entry. */
  #continueAt({ index, logTimeMs }: AppliedEntry, isSuspended: boolean): void {
    this.supersededBy = 0;
    this.isSuspended ||= isSuspended;
    if (isSuspended) this.restoredToMs = logTimeMs;
    // A member that still runs is ahead of the log. When it joins again, it continues at the restored offsets.
    for (const group of this.#tables.groups.endMemberships(index)) this.#tables.listener?.onGroupChanged(group);
  }

  #takeBack({ generation, keepsOffsets }: CommandIn<typeof ARCHIVE_COMMANDS, 'takenBack'>, entry: AppliedEntry): void {
    this.generation = generation;
    this.supersededBy = 0;
    if (!keepsOffsets) this.#tables.shift.fork(entry.logTimeMs);
    this.#tables.raiseTokens(entry);
  }

  #resume(logTimeMs: number): void {
    this.isSuspended = false;
    this.resumedAtMs = logTimeMs;
    // The time since the restored entry does not count as idle.
    for (const name of this.#tables.groups.names()) this.#tables.groups.used(name, logTimeMs);
  }

  /** The log continues from an earlier point, so the archive may have other entries at the same indexes. */
  endHistory(): void {
    this.historyId = 0;
  }

  clear(): void {
    this.unpack([0, false, 0, 0]);
  }

  pack(): unknown {
    const ofSites =
      this.generation + this.supersededBy === 0 && !this.isDrill ? [] : [this.generation, this.supersededBy];
    return [
      this.historyId,
      this.isSuspended,
      this.restoredToMs,
      this.resumedAtMs,
      ...ofSites,
      ...(this.isDrill ? [true] : []),
    ];
  }

  unpack(packed: unknown): void {
    const fields = packed as [number, boolean, number, number, number?, number?, boolean?];
    [
      this.historyId,
      this.isSuspended,
      this.restoredToMs,
      this.resumedAtMs,
      this.generation = 0,
      this.supersededBy = 0,
    ] = fields;
    this.isDrill = fields[6] ?? false;
  }
}
