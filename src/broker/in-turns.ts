import type { InPieces } from '../base/in-pieces.ts';
import type { Clock } from '../io/clock.ts';

/** Does the first piece of the work now, and each further one in a later turn of the event loop. Entries are applied between them. */
export function inTurns(clock: Pick<Clock, 'defer'>, work: InPieces): void {
  if (work.next().done !== true) clock.defer(() => inTurns(clock, work));
}
