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
  /** From this entry on, fencing tokens exceed all that another log may have given out. */
  raiseTokens(entry: AppliedEntry): void;
}

/**
 * What the replicas of a broker group must agree on about its archive, a restore from one, and a handover to a standby.
 * `commands.ts` says who writes each command.
 *
 * A *history* is one continuous log in the archive. A restore or a promotion continues the log from an entry after
 * which the archive may have other entries, so the group then uploads its log as a new history. A *handover* is a
 * change of the site that serves. Handovers are numbered (docs/internals/decisions/0039-the-standby.md).
 */
export class ArchiveState implements StateTable, CommandHandler<typeof ARCHIVE_COMMANDS> {
  readonly name = 'archive';
  readonly level = LevelOf.archive;
  readonly #tables: Tables;
  /** The id of the history under which the log is archived; 0: the log has none yet. */
  historyId = 0;
  /**
   * The group was restored and waits for `cluster resume`: clients cannot send or consume, and nothing becomes due or
   * expires.
   */
  isSuspended = false;
  /** The log time that the last restore has reached, and that of the last `cluster resume`; 0: there was none. */
  restoredToMs = 0;
  resumedAtMs = 0;
  /**
   * Rises when a site takes the group over, by a handover or by an operator's decision; 0: that has never happened. If
   * both sites have a leader, the one with the lower generation must stop.
   */
  generation = 0;
  /** The number of the handover for which the group has stopped serving; 0: it has not stopped. */
  supersededBy = 0;
  /**
   * The group was restored without an archive of its own, which counts as a *drill*: a test of the backup. A drill may
   * leave out other broker groups, so they are not reported as missing. The drill ends when the group gets an archive.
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

  /** After a restore or a promotion, new replicas continue the log from this entry, and its former end may be lost. */
  #continueAt({ index, logTimeMs }: AppliedEntry, isSuspended: boolean): void {
    this.supersededBy = 0;
    this.isSuspended ||= isSuspended;
    if (isSuspended) this.restoredToMs = logTimeMs;
    // A consumer that still runs may have read beyond the end of this log. Ending its membership makes it join again,
    // and continue at the restored offsets.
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
