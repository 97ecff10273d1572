import type { Effects, GroupMeta, HardState, Message, Role, StoreEffect } from './types.ts';

// They are not frozen, because V8 loops slowly over arrays of mixed kinds.
const NO_MESSAGES: readonly Message[] = [];
const NO_STORE: readonly StoreEffect[] = [];
const NO_READS: Effects['reads'] = [];

/** Collects the effects until the driver takes them. */
export class Outbox {
  messages: Message[] = [];
  store: StoreEffect[] = [];
  reads: { readonly context: number; readonly index: number | null }[] = [];
  install: Effects['install'] = null;

  #term: number;
  #votedFor: number;
  #commitIndex: number;
  #role: Role = 'follower';
  #roleTerm: number;
  #leader = 0;

  /** @param hardState known to the driver already, like `commitIndex`: only changes are reported */
  constructor(hardState: HardState, commitIndex: number) {
    this.#term = hardState.term;
    this.#roleTerm = hardState.term;
    this.#votedFor = hardState.votedFor;
    this.#commitIndex = commitIndex;
  }

  toStore(truncateFrom: number | null, groups: readonly GroupMeta[]): void {
    this.store.push({ truncateFrom, groups });
  }

  take(term: number, votedFor: number, commitIndex: number, role: Role, leader: number): Effects {
    const hasHardStateChanged = term !== this.#term || votedFor !== this.#votedFor;
    const hasRoleChanged = role !== this.#role || term !== this.#roleTerm || leader !== this.#leader;
    const effects: Effects = {
      hardState: hasHardStateChanged ? { term, votedFor } : null,
      store: this.store.length > 0 ? this.store : NO_STORE,
      messages: this.messages.length > 0 ? this.messages : NO_MESSAGES,
      commitIndex: commitIndex !== this.#commitIndex ? commitIndex : null,
      reads: this.reads.length > 0 ? this.reads : NO_READS,
      roleChange: hasRoleChanged ? { role, term, leader } : null,
      install: this.install,
    };

    if (this.store.length > 0) this.store = [];
    if (this.messages.length > 0) this.messages = [];
    if (this.reads.length > 0) this.reads = [];
    this.install = null;

    this.#term = term;
    this.#votedFor = votedFor;
    this.#commitIndex = commitIndex;
    this.#role = role;
    this.#roleTerm = term;
    this.#leader = leader;

    return effects;
  }
}
