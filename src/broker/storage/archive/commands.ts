import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, number } from '../../state/command.ts';

/** The commands about the archive, restores and the standby. `state.ts` applies them, and explains their terms. */
export const ARCHIVE_COMMANDS = {
  /** Begins a history: from now on, the log is archived under this id. */
  historyBegin: command(210, LevelOf.archive, { id: number }),
  /**
   * Never proposed: `archive restore` appends it to the log that it has written, with the log time of the last restored
   * entry.
   */
  restored: command(211, LevelOf.archive, {}),
  /** Ends the suspension of a restored broker group (`ledgermq cluster resume`). */
  resume: command(212, LevelOf.archive, {}),
  /** The group stops for this handover to the other site (src/standby). */
  superseded: command(213, LevelOf.standby, { handover: number }),
  /**
   * A superseded group serves again: in its generation after a cancelled handover, and in a higher one by an operator's
   * decision.
   */
  reinstated: command(214, LevelOf.standby, { generation: number }),
  /** Never proposed: each replica of a standby appends it at its promotion. */
  promoted: command(215, LevelOf.standby, { generation: number, isSuspended: flag }),
  /**
   * An operator makes a superseded broker group serve again; this replaces `reinstated` for that purpose. The other
   * site's log has gone on, so clients may know later fencing tokens and offsets. Apply therefore raises the tokens,
   * and shifts the offsets unless `keepsOffsets` is set.
   */
  takenBack: command(216, LevelOf.shiftedOffsets, { generation: number, keepsOffsets: flag }),
  /**
   * A jump in the Raft terms usually means that the log has lost its end, and shifts the offsets (`../shift/state.ts`).
   * A promotion or a restore appends this command if the jump to `term` must not shift them. It is never proposed.
   */
  offsetsKept: command(217, LevelOf.shiftedOffsets, { term: number }),
  /** Never proposed: a restore for a drill appends it. */
  drillBegin: command(218, LevelOf.foreignTopics, {}),
};
