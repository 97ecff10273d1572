import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, number } from '../../state/command.ts';

export const ARCHIVE_COMMANDS = {
  /** From now on the log is archived under this id. */
  historyBegin: command(210, LevelOf.archive, { id: number }),
  /**
   * Never proposed: `archive restore` appends it to the log that it has written, with the log time of the last restored
   * entry.
   */
  restored: command(211, LevelOf.archive, {}),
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
   * Replaces `reinstated` for an operator's decision. The other site's log has gone on, so clients may know later
   * tokens and offsets.
   */
  takenBack: command(216, LevelOf.shiftedOffsets, { generation: number, keepsOffsets: flag }),
  /** Never proposed: a promotion or a restore appends it, if the jump to this term must not shift the offsets. */
  offsetsKept: command(217, LevelOf.shiftedOffsets, { term: number }),
  /** Never proposed: a restore for a drill appends it. */
  drillBegin: command(218, LevelOf.foreignTopics, {}),
};
