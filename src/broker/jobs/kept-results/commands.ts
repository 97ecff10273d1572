import type { ResultsTopic } from '../../../protocol/names.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field, number, text } from '../../state/command.ts';

export const KEPT_RESULT_COMMANDS = {
  /** Creates a topic of results if it is missing, and sets the quota that applies unless an operator sets one. */
  resultsOpen: command(254, LevelOf.keptResults, { topic: field<ResultsTopic>(), defaultBytes: number }),
  /**
   * Moves the topic's cursor over `count` results. Their batches precede this entry in the same term, so it is never
   * applied without them. Refused with FENCED unless the cursor is at `from`.
   */
  resultsPacked: command(239, LevelOf.keptResults, {
    topic: field<ResultsTopic>(),
    from: number,
    to: number,
    count: number,
  }),
  /** Hides all earlier results of a job queue. */
  resultsEraseAll: command(231, LevelOf.erasedResults, { group: text, topicId: number }),
};
