import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, text } from '../../state/command.ts';

export const GIVEN_UP_COMMANDS = {
  /**
   * Records that a broker group was given up, or with `isUndo` that it is taken back (`service.ts`). Safe to repeat.
   */
  groupGiveUp: command(89, LevelOf.givenUpGroups, { brokerName: text, isUndo: flag }),
};
