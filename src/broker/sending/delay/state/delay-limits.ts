import { MAX_DELAY_MS, MAX_SEND_DELAY_MS } from '../../../../base/delay-table.ts';
import type { AtFeatureLevel } from '../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../limits.ts';
import { BUCKET_MS, bucketOf, type TimerWheel } from './timer-wheel.ts';

const HOURS_PER_DAY = 24;
/** Up to here, a message can be due in every hour. Later hours are *far*. */
export const NEAR_DAYS = 400;
/**
 * The limit of far hours for messages that cannot be refused later: half messages and moved jobs. Together with the
 * near hours, the far hours of sends and the first hour of each day, it stays below the 65,535 queues that the wheel's
 * topic can have.
 */
const MAX_PROMISED_HOURS = 3 * StateLimits.maxFarHours;

/**
 * The origin of a delayed message, which decides the limit that applies to it.
 * - `send`: a producer, which can be refused.
 * - `half`: a transaction. The message gets its timer at the commit, which cannot be refused.
 * - `moved`: another broker group, which has already acknowledged the message.
 */
export type DelayedKind = 'send' | 'half' | 'moved';

export interface DelayLimitTables extends AtFeatureLevel {
  readonly transactions: { readonly halfMessages: { readonly size: number } };
}

/**
 * Decides which due times a broker group takes. The leader asks before it proposes a batch, and apply asks again.
 *
 * Each hour in which something is due costs a queue of the wheel. Ten years have too many hours, but few of the far
 * ones are occupied. So their number is limited, and not their distance. The first hour of a day in UTC is always
 * taken, so a refused sender has a way out.
 */
export class DelayLimits {
  readonly #wheel: TimerWheel;
  readonly #tables: DelayLimitTables;

  constructor(wheel: TimerWheel, tables: DelayLimitTables) {
    this.#wheel = wheel;
    this.#tables = tables;
  }

  get maxDelayMs(): number {
    return this.#tables.featureLevel >= LevelOf.longDelays ? MAX_SEND_DELAY_MS : MAX_DELAY_MS;
  }

  /** @param dueMs may have passed; NaN for a delay level */
  allows(dueMs: number, logTimeMs: number, kind: DelayedKind): boolean {
    if (Number.isNaN(dueMs)) return true;
    if (dueMs - logTimeMs > this.maxDelayMs) return false;

    const hour = bucketOf(dueMs);
    if (hour <= lastNearHour(logTimeMs) || hour % HOURS_PER_DAY === 0) return true;
    if (kind !== 'send' && this.#promisedHours(logTimeMs) >= MAX_PROMISED_HOURS) return false;
    return kind === 'moved' || this.#wheel.known(hour) !== undefined || this.hasFarHourLeft(logTimeMs);
  }

  hasFarHourLeft(logTimeMs: number): boolean {
    return this.#farHours(logTimeMs) < StateLimits.maxFarHours;
  }

  /** Whether so many moved jobs would be taken, whenever they are due. */
  takesAnyMoved(jobs: number, logTimeMs: number): boolean {
    return this.maxDelayMs === MAX_SEND_DELAY_MS && this.#promisedHours(logTimeMs) + jobs <= MAX_PROMISED_HOURS;
  }

  #farHours(logTimeMs: number): number {
    return this.#wheel.countAfter(lastNearHour(logTimeMs));
  }

  /** Each open transaction may need a further hour. */
  #promisedHours(logTimeMs: number): number {
    return this.#farHours(logTimeMs) + this.#tables.transactions.halfMessages.size;
  }
}

const lastNearHour = (logTimeMs: number): number => bucketOf(logTimeMs + NEAR_DAYS * HOURS_PER_DAY * BUCKET_MS);
