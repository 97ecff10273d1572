import type { Clock } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { StackBudget } from '../attempts/stacks.ts';
import type { ErrorListener } from '../types.ts';
import { causesOf, framesOf, messageKindOf, thrownText } from './thrown.ts';

/** Takes the client's warnings: a pino logger, `console`, or anything else with this method. */
export interface ClientLogger {
  warn(text: string): void;
}

/** Minimum time between two warnings of one kind. The next warning gives the number of those that were suppressed. */
const INTERVAL_MS = 10_000;
/** Maximum number of kinds; beyond it, the one with the oldest warning is forgotten. */
const MAX_KINDS = 100;
/** Of one kind in one interval. */
const MAX_VARIANTS = 10;
const MAX_TEXT = 4_000;

/** The warnings of one kind since the first of them. */
interface Interval {
  readonly sinceMs: number;
  /** Those that were logged. */
  readonly variants: Set<string>;
  unsaid: number;
}

/**
 * Logs failures that do not stop the client and that no listener receives: a handler that throws, a topic that does not
 * exist, a rejected member, brokers that do not answer. Each kind is logged at a bounded rate, even if every message
 * fails.
 */
export class Warnings {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #logger: ClientLogger | false;
  readonly #kinds = new Map<string, Interval>();

  constructor(clock: Pick<Clock, 'monotonicMs'>, logger: ClientLogger | false = console) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @param who the part of the client that failed @returns the default onError of this part */
  of(who: string): (error: unknown) => void {
    return (error) => this.warn(`${who} ${kindOf(error)}`, () => `${who}: ${textOf(error)}`);
  }

  /**
   * Like of(), for a consumer, whose log names the message of a failure. Two bugs can throw the same error, so the
   * place in the code is a part of its kind. Each dead letter is logged, within the limit for a kind.
   */
  ofConsumer(who: string): ErrorListener {
    const warn = this.of(who);
    const stacks = new StackBudget(this.#clock);
    return (error, failed) => {
      if (failed === undefined || this.#logger === false) return warn(error);

      const { message, attempt, isLastAttempt } = failed;
      const reason = thrownText(error);
      const place = stacks.admits(reason) ? placeOf(error) : '';
      const kind = `${who} ${kindOf(error)} ${place} ${isLastAttempt}`;
      const text = (): string =>
        `${who}: attempt ${attempt} at ${message.msgId} has failed${isLastAttempt ? ' for good' : ''}: ${textOf(error)}`;
      this.warn(kind, text, isLastAttempt ? message.msgId : messageKindOf(reason));
    };
  }

  /** @param variant tells warnings of one kind apart, of which a few are logged in each interval */
  warn(kind: string, text: () => string, variant = ''): void {
    if (this.#logger === false) return;

    const nowMs = this.#clock.monotonicMs();
    const known = this.#kinds.get(kind);
    const isRecent = known !== undefined && nowMs - known.sinceMs < INTERVAL_MS;
    if (isRecent && (known.variants.has(variant) || known.variants.size === MAX_VARIANTS)) {
      known.unsaid += 1;
      return;
    }

    const unsaid = isRecent ? 0 : (known?.unsaid ?? 0);
    if (isRecent) known.variants.add(variant);
    else this.#begin(kind, { sinceMs: nowMs, unsaid: 0, variants: new Set([variant]) });

    const more = unsaid === 0 ? '' : ` (and ${unsaid} more like it since the last one)`;
    this.#logger.warn(`ledgermq: ${text().slice(0, MAX_TEXT)}${more}`);
  }

  #begin(kind: string, interval: Interval): void {
    this.#kinds.delete(kind);
    if (this.#kinds.size === MAX_KINDS) for (const oldest of this.#kinds.keys()) if (this.#kinds.delete(oldest)) break;
    this.#kinds.set(kind, interval);
  }
}

/** The innermost frame of the application's own code, or else of any code. */
function placeOf(error: unknown): string {
  const frames = framesOf(error).split('\n');
  return frames.find((frame) => !/node_modules|node:|<anonymous>\)$|^caused by/.test(frame)) ?? frames[0] ?? '';
}

function kindOf(error: unknown): string {
  if (error instanceof LedgerError) return error.code;
  return error instanceof Error ? error.name : typeof error;
}

/**
 * Errors of the user are logged with their stack, errors of the client only with their message. Their causes follow.
 */
function textOf(error: unknown): string {
  if (!(error instanceof Error) || error.stack === undefined) return thrownText(error);
  return [error instanceof LedgerError ? error.message : error.stack, ...causesOf(error)].join('\n  caused by ');
}
