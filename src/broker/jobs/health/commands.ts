import type { Trouble } from '../../../protocol/operations/job-health.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field } from '../../state/command.ts';

/**
 * Since when a job queue is in trouble, and since when a pause or a limit lets it fall behind. These are log times; 0:
 * it is not.
 */
export type TroubleRow = readonly [
  topicId: number,
  group: string,
  kind: Trouble | '',
  sinceMs: number,
  heldSinceMs: number,
];

export const TROUBLE_COMMANDS = {
  /** Replaces the rows of these queues. A row without a time is deleted. */
  troublesNote: command(230, LevelOf.queueTroubles, { rows: field<readonly TroubleRow[]>() }, { work: 'new' }),
};
