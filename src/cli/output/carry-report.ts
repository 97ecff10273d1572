import { counted } from '../../base/counted.ts';
import type { Carried, CarryListener } from '../../client/admin/topics/parcel-carrier.ts';
import { type Context, Exit } from '../context.ts';
import { note, Progress } from './output.ts';

/** Shows what follows job queues and keys to their new places, and what stays behind. */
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
    const { topic, from, to, delayedJobs, keys, delayedLeft, obstacle, resume, isDone } = carried;
    if (!isDone) {
      const further = keys > 0 ? ` and ${counted(keys, 'further key')}` : '';
      if (delayedJobs + keys > 0)
        this.#progress.tick(
          () => `${topic}: moved ${counted(delayedJobs, 'delayed message')}${further} from ${from} to ${to}`,
        );
      return;
    }

    this.done.push(carried);
    if (this.#isRemoval) {
      if (obstacle !== null)
        note(
          this.#context,
          `warning: delayed messages and keys of ${topic} cannot leave ${from}, and a removal loses them: ${obstacle.detail}`,
        );
      return;
    }

    if (obstacle !== null) {
      this.#context.exit = Exit.failed;
      note(
        this.#context,
        `delayed messages and keys of ${topic} stay in ${from} until you run \`${resume}\`, and those with an ordering key are not delivered meanwhile: ${obstacle.detail}`,
      );
    } else if (delayedLeft > 0)
      note(
        this.#context,
        `${counted(delayedLeft, 'delayed message')} of ${topic} will stay in ${from}, and be delivered there`,
      );
  };

  total(field: 'delayedJobs' | 'keys' | 'delayedLeft' | 'unfinished'): number {
    return this.done.reduce((sum, carried) => sum + carried[field], 0);
  }

  get schedules(): Carried['schedules']['moved'] {
    return this.done.flatMap(({ schedules }) => schedules.moved);
  }
}
