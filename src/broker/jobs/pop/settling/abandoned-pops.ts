import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../base/task.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { PresentWorkers } from '../../present-workers.ts';
import type { Reservations } from '../serving/reservations.ts';
import type { PopQueue, PopQueueAddress } from '../state/pop-queue.ts';

/** Queues whose entries are proposed together. Before each round, no delivery of the group may be invisible. */
const QUEUES_PER_ROUND = 512;

/** The forgetting of one group's pops. */
interface Run {
  readonly group: string;
  /** Members often join together. */
  readonly waiting: (() => void)[];
  /** Latest end of an invisible time that began during the run. It spares a check of all queues before each round. */
  invisibleUntilMs: number;
}

/**
 * Popped messages that were never acknowledged because their consumer crashed. A group accepts no members while it has
 * such messages, and otherwise only another pop would finish them.
 */
export class AbandonedPops {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reservations: Reservations;
  readonly #workers: PresentWorkers;
  readonly #runs = new Map<string, Run>();

  constructor(context: BrokerContext, commands: PendingCommands, reservations: Reservations, workers: PresentWorkers) {
    this.#context = context;
    this.#commands = commands;
    this.#reservations = reservations;
    this.#workers = workers;
    context.state.pop.onInvisible = (group, untilMs) => {
      const run = this.#runs.get(group);
      if (run !== undefined) run.invisibleUntilMs = Math.max(run.invisibleUntilMs, untilMs);
    };
  }

  /**
   * Forgets the group's pops if the invisible time of all of them is over; the group continues at its committed
   * offsets.
   * @param done called in any case
   */
  forget(group: string, done: () => void): void {
    const running = this.#runs.get(group);
    if (running !== undefined) {
      running.waiting.push(done);
      return;
    }
    const run = { group, waiting: [done], invisibleUntilMs: Number.NEGATIVE_INFINITY };
    this.#runs.set(group, run);
    this.#pass(run);
  }

  #pass(run: Run): void {
    const { scheduler, state } = this.#context;
    // An ordinary join does not wait for budget.
    if ((state.pop.queuesOf(run.group)?.size ?? 0) <= QUEUES_PER_ROUND) atOnce(this.#search(run, NO_LIMIT));
    else scheduler.spawn(this.#search(run, scheduler), { priority: 'request' });
  }

  /**
   * Finds the queues with expired deliveries or waiting messages, and begins the rounds unless a consumer may still be
   * handling a message.
   */
  *#search(run: Run, budget: Budget): Task {
    const { leadership, replica, state } = this.#context;
    const logTimeMs = replica.logTimeMs();
    const queues: PopQueue[] = [];
    for (const queue of state.pop.queuesOf(run.group)?.values() ?? []) {
      if (queue.hasInvisible(logTimeMs) || leadership.refusal() !== null) return this.#end(run);
      if (queue.sleepingCount > 0 && this.#workers(run.group).length > 0) return this.#end(run);
      if (queue.hasExpired(logTimeMs) || queue.waiting.size + queue.sleepingCount > 0) queues.push(queue);
      if (budget.shouldYield(1)) yield;
    }
    this.#round(run, queues, 0);
  }

  #round(run: Run, queues: readonly PopQueue[], from: number): void {
    const round = queues.slice(from, from + QUEUES_PER_ROUND);
    if (
      round.length === 0 ||
      this.#reservations.hasAny(run.group) ||
      run.invisibleUntilMs > this.#context.replica.logTimeMs()
    ) {
      this.#end(run);
      return;
    }
    let pending = round.length;
    let advanced = false;
    for (const queue of round) {
      forgetPops(this.#commands, queue, (error) => {
        advanced ||= error === null;
        if (--pending > 0) return;
        if (!advanced) this.#end(run);
        else if (from + round.length < queues.length) this.#round(run, queues, from + round.length);
        // Some entries may have been rejected, and deliveries may have been made and have expired since the search.
        else this.#pass(run);
      });
    }
  }

  #end({ group, waiting }: Run): void {
    this.#runs.delete(group);
    for (const done of waiting) done();
  }
}

/**
 * Forgets what the group popped from a queue; the group continues there at its committed offset. `done` gets FENCED if
 * a consumer may still be handling messages.
 */
export function forgetPops(
  commands: PendingCommands,
  { group, topicId, queueId }: PopQueueAddress,
  done: (error: ErrorCode | null) => void,
): void {
  commands.propose({ type: 'popForget', group, topicId, queueId }, done);
}
