import type { BrokerContext } from '../../../context.ts';
import type { Lifecycle } from '../../../lifecycle.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { WaitingReferences } from '../../../sending/delay/waiting-references.ts';
import { Copier } from './copier.ts';
import { Relocation, type RelocationOrder } from './relocation.ts';

/**
 * Runs one relocation at a time at the leader, and ends it with the leadership. Retention begins one for each trim that
 * needs copies (`../service.ts`).
 */
export class RelocationService implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #references: WaitingReferences;
  /** The newest one, which may have ended. */
  #relocation: Relocation | null = null;
  #copier: Copier | null = null;
  /** Bytes that the relocations before the newest one have copied. */
  #earlierBytes = 0;

  constructor(context: BrokerContext, commands: PendingCommands, references: WaitingReferences) {
    this.#context = context;
    this.#commands = commands;
    this.#references = references;
  }

  /** Bytes that were copied since this process started. */
  get relocatedBytes(): number {
    return this.#earlierBytes + (this.#copier?.copiedBytes ?? 0);
  }

  /** The caller must end() the result. */
  begin(order: RelocationOrder): Relocation {
    this.#relocation?.end();
    this.#earlierBytes = this.relocatedBytes;
    this.#copier = new Copier(this.#context, this.#commands, this.#references);
    this.#relocation = new Relocation(this.#context, this.#references, this.#copier, order);
    return this.#relocation;
  }

  leadershipLost(): void {
    this.#relocation?.end();
  }

  close(): void {
    this.#relocation?.end();
  }

  /** Called when a copy is applied. */
  onRelocated(index: number, position: number): void {
    this.#copier?.onRelocated(index, position);
  }
}
