import { command, number, text } from '../../../state/command.ts';
import { LevelOf } from './feature-level.ts';

export const SETTING_COMMANDS = {
  setSetting: command(12, LevelOf.base, {
    name: text,
    value: number,
  }),
  /**
   * Requires the level that it sets, so that a release that does not support that level stops here instead of applying
   * later entries.
   */
  featureLevelRaise: command(13, LevelOf.base, {
    level: number,
  }),
};
