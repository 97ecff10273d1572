import type { BrokerContext } from '../../context.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { Asked, CommandDone, PendingCommands, Proposed } from './pending-commands.ts';

/** With fewer entries than this in flight, a command is proposed at once. */
const MAX_IN_FLIGHT = 3;
/** Maximum number of requests in one entry. */
const MAX_REQUESTS = 1_024;
/** No request is added to an entry whose commands have this size, by sizeOf(). A single command can be larger. */
const MAX_SIZE = 4_096;
/**
 * The size of one transaction's outcome. It keeps the references of an entry far below their limit, and its apply
 * short.
 */
const OUTCOME_SIZE = 4;
/**
 * The waiting commands may have `maxPendingCommands` times this size in all. Only a request above this size is refused
 * for that limit. Smaller ones are limited by their count alone, so that one client's long lists cannot block the
 * acknowledgements of the others.
 */
const ORDINARY_SIZE = 64;

/**
 * Proposes commands of which many clients send one each, such as acknowledgements and outcomes of transactions. Those
 * that arrive while some entries are in flight share the next one: an entry costs more than its content. Only for
 * commands that do not depend on the index of their entry.
 */
export class GatheredCommands {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** Entries that were proposed here and have no result yet. */
  #inFlight = 0;
  /** Commands for the next entries, oldest first. */
  #waiting: Proposed[] = [];
  /** Sum of sizeOf() of the waiting commands. */
  #waitingSize = 0;
  /** hurry() was called while commands were waiting, so their entries are urgent too, even if they have `mayWait`. */
  #isHurried = false;

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /** @param done called exactly once, as by PendingCommands.propose() */
  propose(command: PlainCommand, done: CommandDone, references: readonly DeliveryReference[], asked: Asked): void {
    const request = { command, done, references, asked };
    if (this.#inFlight < MAX_IN_FLIGHT) this.#propose([request]);
    else if (this.#hasCapacity(sizeOf(command))) {
      this.#waiting.push(request);
      this.#waitingSize += sizeOf(command);
      if (asked.mayWait !== true) this.hurry();
    } else done('BUSY', [], 0, null);
  }

  /**
   * A command with `mayWait` lets its write group stay open for a while, so that it can share a disk write. This ends
   * that wait for all commands that were given so far.
   */
  hurry(): void {
    this.#isHurried = this.#waiting.length > 0;
    this.#context.replica.hurry();
  }

  #hasCapacity(size: number): boolean {
    const { maxPendingCommands } = this.#context.limits;
    if (this.#waiting.length >= maxPendingCommands) return false;
    return size <= ORDINARY_SIZE || this.#waitingSize + size <= maxPendingCommands * ORDINARY_SIZE;
  }

  #propose(requests: readonly Proposed[]): void {
    this.#inFlight++;
    let left = requests.length;
    const settle = (): void => {
      if (--left > 0) return;
      this.#inFlight--;
      if (this.#waiting.length > 0) this.#propose(this.#next());
      if (this.#isHurried) this.hurry();
    };
    this.#commands.proposeTogether(
      requests.map(({ command, done, references, asked }) => {
        const settling: CommandDone = (error, results, index, before) => {
          done(error, results, index, before);
          settle();
        };
        return { command, done: settling, references, asked };
      }),
    );
  }

  #next(): Proposed[] {
    let count = 0;
    let size = 0;
    for (; count < this.#waiting.length && count < MAX_REQUESTS && size < MAX_SIZE; count++)
      size += sizeOf((this.#waiting[count] as Proposed).command);
    this.#waitingSize -= size;
    return this.#waiting.splice(0, count);
  }
}

/** A measure of the work to apply a command: about the number of its receipts or outcomes. */
function sizeOf(command: PlainCommand): number {
  if (command.type === 'transactionOutcomes') return OUTCOME_SIZE * command.transactions.length;
  if (command.type === 'transactionPass') return OUTCOME_SIZE * command.passed.length;
  if (command.type === 'popAckRanges') return command.ranges.reduce((sum, [, , , count]) => sum + count, 0);
  return command.type === 'popAck' ? command.receipts.length : 1;
}
