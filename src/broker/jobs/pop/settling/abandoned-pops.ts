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
interface Cleanup {
  readonly group: string;
  /** The callbacks of all callers. Members often join together, and share one cleanup. */
  readonly waiting: (() => void)[];
  /** Latest end of an invisible time that began during the run. It spares a check of all queues before each round. */
  invisibleUntilMs: number;
}

/**
 * Lets stream consumers take over a group whose pop consumers have crashed. A group accepts no members while it has
 * popped messages that are not acknowledged, and otherwise only another pop would finish them. So a join first asks
 * this class to forget those pops. No message is lost: the group's committed offsets lie before them.
 */
export class AbandonedPops {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reservations: Reservations;
  readonly #workers: PresentWorkers;
  /** The running cleanups, by group. */
  readonly #cleanups = new Map<string, Cleanup>();

  constructor(context: BrokerContext, commands: PendingCommands, reservations: Reservations, workers: PresentWorkers) {
    this.#context = context;
    this.#commands = commands;
    this.#reservations = reservations;
    this.#workers = workers;
    context.state.pop.onInvisible = (group, untilMs) => {
      const cleanup = this.#cleanups.get(group);
      if (cleanup !== undefined) cleanup.invisibleUntilMs = Math.max(cleanup.invisibleUntilMs, untilMs);
    };
  }

  /**
   * Forgets the group's pops if the invisible time of all of them is over; the group continues at its committed
   * offsets.
   * @param done called in any case
   */
  forget(group: string, done: () => void): void {
    const running = this.#cleanups.get(group);
    if (running !== undefined) {
      running.waiting.push(done);
      return;
    }
    const cleanup = { group, waiting: [done], invisibleUntilMs: Number.NEGATIVE_INFINITY };
    this.#cleanups.set(group, cleanup);
    this.#pass(cleanup);
  }

  #pass(cleanup: Cleanup): void {
    const { scheduler, state } = this.#context;
    // An ordinary join does not wait for budget.
    if ((state.pop.queuesOf(cleanup.group)?.size ?? 0) <= QUEUES_PER_ROUND) atOnce(this.#search(cleanup, NO_LIMIT));
    else scheduler.spawn(this.#search(cleanup, scheduler), { priority: 'request' });
  }

  /**
   * Finds the queues with expired deliveries or waiting messages, and begins the rounds unless a consumer may still be
   * handling a message.
   */
  *#search(cleanup: Cleanup, budget: Budget): Task {
    const { leadership, replica, state } = this.#context;
    const logTimeMs = replica.logTimeMs();
    const queues: PopQueue[] = [];
    for (const queue of state.pop.queuesOf(cleanup.group)?.values() ?? []) {
      if (queue.hasInvisible(logTimeMs) || leadership.refusal() !== null) return this.#end(cleanup);
      if (queue.sleepingCount > 0 && this.#workers(cleanup.group).length > 0) return this.#end(cleanup);
      if (queue.hasExpired(logTimeMs) || queue.waiting.size + queue.sleepingCount > 0) queues.push(queue);
      if (budget.shouldYield(1)) yield;
    }
    this.#round(cleanup, queues, 0);
  }

  #round(cleanup: Cleanup, queues: readonly PopQueue[], from: number): void {
    const round = queues.slice(from, from + QUEUES_PER_ROUND);
    if (
      round.length === 0 ||
      this.#reservations.hasAny(cleanup.group) ||
      cleanup.invisibleUntilMs > this.#context.replica.logTimeMs()
    ) {
      this.#end(cleanup);
      return;
    }
    let pending = round.length;
    let advanced = false;
    for (const queue of round) {
      forgetPops(this.#commands, queue, (error) => {
        advanced ||= error === null;
        if (--pending > 0) return;
        if (!advanced) this.#end(cleanup);
        else if (from + round.length < queues.length) this.#round(cleanup, queues, from + round.length);
        // Some entries may have been rejected, and deliveries may have been made and have expired since the search.
        else this.#pass(cleanup);
      });
    }
  }

  #end({ group, waiting }: Cleanup): void {
    this.#cleanups.delete(group);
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
