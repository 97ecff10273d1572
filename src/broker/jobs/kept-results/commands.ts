import type { ResultsTopic } from '../../../protocol/names.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field, number, text } from '../../state/command.ts';

export const KEPT_RESULT_COMMANDS = {
  /**
   * Creates a hidden topic for results if it is missing, and sets the quota of all preserved results, which applies
   * unless an operator sets one.
   */
  resultsOpen: command(254, LevelOf.keptResults, { topic: field<ResultsTopic>(), defaultBytes: number }),
  /**
   * Records that the `count` results whose notes lie at the log positions [from, to) are preserved in the topic.
   * Their batches precede this entry in the same term, so it is never applied without them. Apply refuses it with
   * FENCED unless the topic's oldest unpreserved results begin at `from`.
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
