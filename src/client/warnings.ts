import type { Clock } from '../io/clock.ts';
import { LedgerError } from '../protocol/errors.ts';
import { causesOf, thrownText } from './thrown.ts';

/** Takes the client's warnings: a pino logger, `console`, or anything else with this method. */
export interface ClientLogger {
  warn(text: string): void;
}

/** Minimum time between two warnings of one kind. The next warning gives the number of those that were suppressed. */
const INTERVAL_MS = 10_000;
/** Maximum number of kinds; beyond it, the one with the oldest warning is forgotten. */
const MAX_KINDS = 100;
const MAX_TEXT = 4_000;

/**
 * Logs failures that do not stop the client and that no listener receives: a handler that throws, a topic that does not
 * exist, a rejected member, brokers that do not answer. Each kind is logged at a bounded rate, even if every message
 * fails.
 */
export class Warnings {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #logger: ClientLogger | false;
  readonly #kinds = new Map<string, { readonly sinceMs: number; unsaid: number }>();

  constructor(clock: Pick<Clock, 'monotonicMs'>, logger: ClientLogger | false = console) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @param who the part of the client that failed @returns the default onError of this part */
  of(who: string): (error: unknown) => void {
    return (error) => this.warn(`${who} ${kindOf(error)}`, () => `${who}: ${textOf(error)}`);
  }

  warn(kind: string, text: () => string): void {
    if (this.#logger === false) return;
    const nowMs = this.#clock.monotonicMs();
    const known = this.#kinds.get(kind);
    if (known !== undefined && nowMs - known.sinceMs < INTERVAL_MS) {
      known.unsaid += 1;
      return;
    }
    this.#kinds.delete(kind);
    if (this.#kinds.size === MAX_KINDS) for (const oldest of this.#kinds.keys()) if (this.#kinds.delete(oldest)) break;
    this.#kinds.set(kind, { sinceMs: nowMs, unsaid: 0 });
    const more =
      known === undefined || known.unsaid === 0 ? '' : ` (and ${known.unsaid} more like it since the last one)`;
    this.#logger.warn(`ledgermq: ${text().slice(0, MAX_TEXT)}${more}`);
  }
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
