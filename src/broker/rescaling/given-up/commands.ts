import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, text } from '../../state/command.ts';

export const GIVEN_UP_COMMANDS = {
  /** Safe to repeat. */
  groupGiveUp: command(89, LevelOf.givenUpGroups, { brokerName: text, isUndo: flag }),
};
