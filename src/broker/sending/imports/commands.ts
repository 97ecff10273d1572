import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, number, text } from '../../state/command.ts';

export const IMPORT_COMMANDS = {
  /**
   * Records a run of an import (state.ts). Without `replaces`, a run that is recorded already stays. Results:
   * `startedMs`, `layout` and `isFinished` of the run that is recorded afterwards. Safe to repeat.
   */
  importRecord: command(88, LevelOf.importRecords, {
    topicId: number,
    digest: text,
    startedMs: number,
    layout: number,
    isFinished: flag,
    replaces: flag,
  }),
};
