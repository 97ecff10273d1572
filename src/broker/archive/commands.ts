import { LevelOf } from '../settings/feature-level.ts';
import { command, flag, number } from '../state/command.ts';

export const ARCHIVE_COMMANDS = {
  /** From now on the log is archived under this id. */
  historyBegin: command(210, LevelOf.archive, { id: number }),
  /** Never proposed: `archive restore` appends it to the log that it has written, with the log time of the last restored entry. */
  restored: command(211, LevelOf.archive, {}),
  resume: command(212, LevelOf.archive, {}),
  /** The group stops for this handover to the other site (src/standby). */
  superseded: command(213, LevelOf.standby, { handover: number }),
  /** A superseded group serves again: in its generation after a cancelled handover, and in a higher one by an operator's decision. */
  reinstated: command(214, LevelOf.standby, { generation: number }),
  /** Never proposed: each replica of a standby appends it at its promotion. */
  promoted: command(215, LevelOf.standby, { generation: number, isSuspended: flag }),
};
