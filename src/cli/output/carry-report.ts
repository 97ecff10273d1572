import type { Carried, CarryListener } from '../../client/admin/queue-carrier.ts';
import type { Context } from '../context.ts';
import { grouped, note, Progress } from './output.ts';

/** Shows what follows job queues to their new broker groups, and what stays behind. */
export class CarryReport {
  readonly done: Carried[] = [];
  readonly #context: Context;
  readonly #progress: Progress;
  readonly #isRemoval: boolean;

  constructor(context: Context, formerGroup: 'stays' | 'removed' = 'stays') {
    this.#isRemoval = formerGroup === 'removed';
    this.#context = context;
    this.#progress = new Progress(context);
  }

  readonly listener: CarryListener = (carried) => {
    const { topic, from, to, delayedJobs, keys, delayedLeft, obstacle, isDone } = carried;
    if (!isDone) {
      if (delayedJobs + keys > 0)
        this.#progress.tick(() => `${topic}: ${grouped(delayedJobs)} delayed jobs and ${grouped(keys)} keys have moved to ${to}`);
      return;
    }

    this.done.push(carried);
    if (this.#isRemoval) {
      if (obstacle !== null)
        note(
          this.#context,
          `warning: delayed jobs and keys of ${topic} cannot leave ${from}, and a removal loses them: ${obstacle.detail}`,
        );
      return;
    }

    const again = `\`ledgermq topic move ${topic} --to ${to}\``;
    if (obstacle !== null)
      note(this.#context, `warning: delayed jobs and keys of ${topic} stay in ${from} until you run ${again}: ${obstacle.detail}`);
    else if (delayedLeft > 0) note(this.#context, `${grouped(delayedLeft)} delayed jobs of ${topic} stay in ${from}, and will run there`);
  };

  total(field: 'delayedJobs' | 'keys' | 'delayedLeft' | 'unfinished'): number {
    return this.done.reduce((sum, carried) => sum + carried[field], 0);
  }

  get schedules(): Carried['schedules']['moved'] {
    return this.done.flatMap(({ schedules }) => schedules.moved);
  }
}
