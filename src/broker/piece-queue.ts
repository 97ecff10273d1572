import { Effort, type InPieces } from '../base/in-pieces.ts';
import type { Clock } from '../io/clock.ts';

/** Does jobs one after the other, one piece in a turn of the event loop. If no job waits, the first piece runs during the call. */
export class PieceQueue {
  readonly #clock: Pick<Clock, 'defer'>;
  readonly #jobs: InPieces[] = [];
  /** It outlasts a pause of the queue: many short jobs of one turn each find the queue empty. */
  readonly #effort = new Effort();

  constructor(clock: Pick<Clock, 'defer'>) {
    this.#clock = clock;
  }

  add(job: (effort: Effort) => InPieces): void {
    if (this.#jobs.push(job(this.#effort)) === 1) this.#continue();
  }

  #continue(): void {
    while (this.#jobs[0]?.next().done === true) this.#jobs.shift();
    if (this.#jobs.length > 0) this.#clock.defer(() => this.#continue());
  }
}
