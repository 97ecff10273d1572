import { counted } from '../../base/counted.ts';
import type { PlannedMove } from '../api/actions.ts';

/** A move to the committed offset itself changes a queue only if it repeats jobs that are finished beyond it. */
export const changesNothing = ({ from, to, repeats }: PlannedMove): boolean => from === to && repeats === 0;

/** An empty queue may get its first offset, but the group does not move there. */
export const isNoticeable = (move: PlannedMove): boolean =>
  !changesNothing(move) && !(move.from === null && move.repeats === 0 && move.skips === 0);

export const changedQueuesText = (moves: readonly PlannedMove[]): string =>
  counted(moves.filter(isNoticeable).length, 'queue');
