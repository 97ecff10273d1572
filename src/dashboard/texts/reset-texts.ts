import { counted } from '../../base/counted.ts';
import type { PlannedMove } from '../api/actions.ts';

/** A move to the committed offset itself changes a queue only if it repeats jobs that are finished beyond it. */
export const changesNothing = ({ from, to, repeats }: PlannedMove): boolean => from === to && repeats === 0;

export const changedQueuesText = (moves: readonly PlannedMove[]): string =>
  counted(moves.filter((move) => !changesNothing(move)).length, 'queue');
