import type { Clock } from '../../io/clock.ts';
import { nodeIo } from '../../io/node/io.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { amount, asGiven } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import type { Claim, MarkStore } from './marks.ts';

interface MemoryMarksOptions {
  readonly maxMarks?: number;
  readonly clock?: Clock;
}

const OPTIONS = new Shape<MemoryMarksOptions>('options of MemoryMarks', {
  maxMarks: { ...amount(1), mayBeNull: true },
  clock: asGiven('a clock'),
});

interface Mark {
  /** null: the work is done. */
  readonly owner: string | null;
  readonly endsAtMs: number;
  readonly result?: string | undefined;
}

/**
 * Marks in the memory of this process: for tests, and for a single consumer whose work may be repeated after a restart.
 * Other members of the group do not see them. Above `maxMarks`, the oldest done mark is dropped, and a duplicate of its
 * message would be handled again.
 */
export class MemoryMarks implements MarkStore {
  readonly #clock: Clock;
  readonly #maxMarks: number;
  /** Marks of finished work in insertion order, so the first is the oldest. */
  readonly #done = new Map<string, Mark>();
  readonly #claims = new Map<string, Mark>();

  constructor(options: MemoryMarksOptions = {}) {
    const { maxMarks = 100_000, clock = nodeIo().clock } = OPTIONS.read(options);
    this.#maxMarks = maxMarks;
    this.#clock = clock;
  }

  /** Number of marks and claims. */
  get size(): number {
    return this.#done.size + this.#claims.size;
  }

  /** @throws LedgerError TOO_MANY when claims of running work use all of `maxMarks` */
  async claim(mark: string, owner: string, leaseMs: number): Promise<Claim> {
    if (this.#alive(this.#done, mark) !== null) return 'done';
    const held = this.#alive(this.#claims, mark);
    if (held !== null && held.owner !== owner) return 'busy';
    this.#claims.delete(mark);
    this.#freeCapacity();
    this.#claims.set(mark, { owner, endsAtMs: this.#clock.monotonicMs() + leaseMs });
    return 'claimed';
  }

  async renew(mark: string, owner: string, leaseMs: number): Promise<boolean> {
    if (this.#alive(this.#claims, mark)?.owner !== owner) return false;
    this.#claims.set(mark, { owner, endsAtMs: this.#clock.monotonicMs() + leaseMs });
    return true;
  }

  async complete(mark: string, retainMs: number, result?: string): Promise<void> {
    this.#claims.delete(mark);
    this.#done.delete(mark);
    this.#freeCapacity();
    this.#done.set(mark, { owner: null, endsAtMs: this.#clock.monotonicMs() + retainMs, result });
  }

  async resultOf(mark: string): Promise<string | undefined> {
    return this.#alive(this.#done, mark)?.result;
  }

  async release(mark: string, owner: string): Promise<void> {
    if (this.#claims.get(mark)?.owner === owner) this.#claims.delete(mark);
  }

  #alive(marks: Map<string, Mark>, mark: string): Mark | null {
    const found = marks.get(mark);
    if (found === undefined) return null;
    if (found.endsAtMs > this.#clock.monotonicMs()) return found;
    marks.delete(mark);
    return null;
  }

  #freeCapacity(): void {
    if (this.size < this.#maxMarks) return;
    const [oldest] = this.#done.keys();
    if (oldest !== undefined) this.#done.delete(oldest);
    else for (const mark of [...this.#claims.keys()]) this.#alive(this.#claims, mark);
    if (this.size >= this.#maxMarks)
      throw new LedgerError(
        'TOO_MANY',
        `${this.size} keys are being processed, and maxMarks leaves no room for another one`,
      );
  }
}
