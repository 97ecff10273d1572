import type { Clock } from '../../io/clock.ts';
import { MAX_REASON, MAX_STACK } from '../../protocol/operations/retries.ts';
import { framesOf, messageKindOf, thrownText } from '../callbacks/thrown.ts';

const PERIOD_MS = 1_000;
const STACKS_PER_PERIOD = 200;
/** The last stacks of a period go to one failure of each kind, so that a frequent error does not hide a rare one. */
const FOR_OTHER_KINDS = 20;

/** What a reason has no room for: the rest of a long message, and the frames. @returns undefined if there is neither */
export function stackOf(failure: unknown): string | undefined {
  const rest = thrownText(failure).slice(MAX_REASON, MAX_STACK / 2);
  const frames = framesOf(failure);
  const stack = rest === '' ? frames : `…${rest}\n${frames}`.trimEnd();
  return stack === '' ? undefined : stack.slice(0, MAX_STACK).toWellFormed();
}

/**
 * Chooses the failures whose stacks are read. V8 formats a stack when it is first read, which would make a worker up to
 * 40 % slower while all its jobs fail.
 */
export class StackBudget {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The kinds that have got one of the last stacks of this period. */
  readonly #kinds = new Set<string>();
  #periodEndMs = Number.NEGATIVE_INFINITY;
  #left = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Counts a stack, if one is left for a failure with this text. */
  admits(reason: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#periodEndMs) {
      this.#periodEndMs = nowMs + PERIOD_MS;
      this.#left = STACKS_PER_PERIOD;
      this.#kinds.clear();
    }
    if (this.#left === 0) return false;

    if (this.#left <= FOR_OTHER_KINDS) {
      const kind = messageKindOf(reason);
      if (this.#kinds.has(kind)) return false;
      this.#kinds.add(kind);
    }
    this.#left--;
    return true;
  }
}
