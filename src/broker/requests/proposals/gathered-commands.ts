import type { BrokerContext } from '../../context.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { Asked, CommandDone, PendingCommands, Proposed } from './pending-commands.ts';

/** With fewer entries than this in flight, a command is proposed at once. */
const MAX_IN_FLIGHT = 3;
/** Maximum number of requests in one entry. */
const MAX_REQUESTS = 1_024;
/** No request is added to an entry with this many numbers. A single command can have more. */
const MAX_SIZE = 4_096;
/**
 * An outcome in a list counts as this many numbers. That keeps the references of an entry far below their limit, and
 * its apply short.
 */
const OUTCOME_SIZE = 4;
/**
 * The backlog has room for `maxPendingCommands` requests of this many numbers. Larger requests are refused when the
 * backlog would exceed that size. Others are limited only by their count, so that long lists cannot block the
 * acknowledgements of other clients.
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
  #inFlight = 0;
  #waiting: Proposed[] = [];
  /** Sum of sizeOf() of the waiting commands. */
  #waitingSize = 0;
  /** The waiting commands are urgent, whatever their requests say. */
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

  /** The commands that were given so far do not wait for other entries any longer. */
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

function sizeOf(command: PlainCommand): number {
  if (command.type === 'transactionOutcomes') return OUTCOME_SIZE * command.transactions.length;
  if (command.type === 'transactionPass') return OUTCOME_SIZE * command.passed.length;
  if (command.type === 'popAckRanges') return command.ranges.reduce((sum, [, , , count]) => sum + count, 0);
  return command.type === 'popAck' ? command.receipts.length : 1;
}
