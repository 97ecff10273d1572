import type { LedgerError } from '../../../src/protocol/errors.ts';

type Outcome = 'open' | 'confirmed' | 'unknown' | 'refused';

/** What each sender was told about its message, and how often a handler has got that message. */
export class Accounts {
  /** Runs of all handlers. */
  runs = 0;
  /** Confirmed messages that no handler has got yet. */
  readonly unhandled = new Set<number>();
  readonly #outcomes: Outcome[] = [];
  readonly #handled = new Set<number>();
  readonly #repeated = new Set<number>();
  /** The errors that consumers have reported. */
  readonly #complaints: string[] = [];
  readonly #committed = new Set<number>();

  /** @param send stores one message that begins with this id */
  async store<T>(send: (id: number) => Promise<T>): Promise<T> {
    const id = this.#outcomes.push('open') - 1;
    try {
      const result = await send(id);
      this.#outcomes[id] = 'confirmed';
      if (!this.#handled.has(id)) this.unhandled.add(id);
      return result;
    } catch (error) {
      this.#outcomes[id] = (error as LedgerError).code === 'OUTCOME_UNKNOWN' ? 'unknown' : 'refused';
      throw error;
    }
  }

  commit(id: number): 'commit' {
    this.#committed.add(id);
    return 'commit';
  }

  wasCommitted(id: number): boolean {
    return this.#committed.has(id);
  }

  handled(id: number): 'done' {
    this.runs++;
    this.unhandled.delete(id);
    (this.#handled.has(id) ? this.#repeated : this.#handled).add(id);
    return 'done';
  }

  complain(error: unknown): void {
    this.#complaints.push(String(error));
  }

  faults(): string[] {
    const faults: string[] = [];
    const stored = [...this.#handled].filter((id) => this.#outcomes[id] === 'refused');
    if (stored.length > 0) faults.push(`${stored.length} messages were refused, but stored`);
    if (this.#repeated.size > 0) faults.push(`${this.#repeated.size} messages ran twice`);
    if (this.#complaints.length > 0)
      faults.push(`consumers reported ${this.#complaints.length} errors, such as ${this.#complaints[0]}`);
    return faults;
  }
}
