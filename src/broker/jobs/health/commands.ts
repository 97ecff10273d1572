import type { Trouble } from '../../../protocol/operations/job-health.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field } from '../../state/command.ts';

/**
 * A row of the table of troubles (`state.ts`). `sinceMs` says since when a job queue has the fault `kind`, and
 * `heldSinceMs` since when a pause, a limit or a seal lets it fall behind. Both are log times, or 0 if that is not so.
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
