import { counted } from '../../base/counted.ts';
import type { PlannedMove } from '../api/actions.ts';

/** A move to the committed offset itself changes a queue only if it repeats jobs that are finished beyond it. */
export const changesNothing = ({ from, to, repeats }: PlannedMove): boolean => from === to && repeats === 0;

/** Whether the user would call this a move. An empty queue that only gets its first offset does not count. */
export const isNoticeable = (move: PlannedMove): boolean =>
  !changesNothing(move) && !(move.from === null && move.repeats === 0 && move.skips === 0);

export const changedQueuesText = (moves: readonly PlannedMove[]): string =>
  counted(moves.filter(isNoticeable).length, 'queue');

/** A topic can have 65,535 queues in each broker group, and a table of them all would freeze the browser. */
const MAX_LISTED_MOVES = 100;

/** The rows for the table of a dialog. If not all fit, the queues that move come first. */
export function listedMoves<Move extends PlannedMove>(moves: readonly Move[]): readonly Move[] {
  if (moves.length <= MAX_LISTED_MOVES) return moves;
  return moves.toSorted((a, b) => Number(isNoticeable(b)) - Number(isNoticeable(a))).slice(0, MAX_LISTED_MOVES);
}
