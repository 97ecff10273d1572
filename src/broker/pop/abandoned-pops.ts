import type { ErrorCode } from '../../protocol/errors.ts';
import type { BrokerContext } from '../context.ts';
import type { PendingCommands } from '../pending-commands.ts';
import type { PopLeases } from './pop-leases.ts';
import type { PopQueue } from './pop-queue.ts';

/** Queues whose entries are proposed together. All deliveries of the group are checked before each round, not before each queue. */
const QUEUES_PER_ROUND = 512;

/**
 * Popped messages that were never acknowledged because their consumer crashed. A group accepts no members while it has such messages, and
 * otherwise only another pop would finish them.
 */
export class AbandonedPops {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #leases: PopLeases;
  /** Callbacks by group, while its pops are being forgotten: members often join together. */
  readonly #waiting = new Map<string, (() => void)[]>();

  constructor(context: BrokerContext, commands: PendingCommands, leases: PopLeases) {
    this.#context = context;
    this.#commands = commands;
    this.#leases = leases;
  }

  /**
   * Forgets the group's pops if the invisible time of all of them is over; the group continues at its committed offsets.
   * @param done called in any case
   */
  forget(group: string, done: () => void): void {
    const waiting = this.#waiting.get(group);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    this.#waiting.set(group, [done]);
    this.#round(group);
  }

  #round(group: string): void {
    const queues = this.#next(group);
    if (queues.length === 0) this.#end(group);
    let pending = queues.length;
    let advanced = false;
    for (const queue of queues) {
      forgetPops(this.#commands, queue, (error) => {
        advanced ||= error === null;
        if (--pending > 0) return;
        if (advanced) this.#round(group);
        else this.#end(group);
      });
    }
  }

  #end(group: string): void {
    const waiting = this.#waiting.get(group) ?? [];
    this.#waiting.delete(group);
    for (const done of waiting) done();
  }

  /** @returns the queues of the next round; none if a consumer may still be handling a message */
  #next(group: string): PopQueue[] {
    if (this.#leases.isGiving(group)) return [];
    const logTimeMs = this.#context.replica.logTimeMs();
    const queues: PopQueue[] = [];
    for (const queue of this.#context.state.pop.queuesOf(group)?.values() ?? []) {
      if (queue.checkpoints.size === 0) continue;
      for (const { invisibleUntilMs } of queue.checkpoints.values()) if (invisibleUntilMs > logTimeMs) return [];
      if (queues.length < QUEUES_PER_ROUND) queues.push(queue);
    }
    return queues;
  }
}

type Place = Pick<PopQueue, 'group' | 'topicId' | 'queueId'>;

/**
 * Forgets what the group popped from a queue; the group continues there at its committed offset. `done` gets FENCED if a consumer may still
 * be handling messages.
 */
export function forgetPops(commands: PendingCommands, { group, topicId, queueId }: Place, done: (error: ErrorCode | null) => void): void {
  commands.propose({ type: 'popForget', group, topicId, queueId }, done);
}
