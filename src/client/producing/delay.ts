import { MAX_SEND_DELAY_MS } from '../../base/delay-table.ts';
import { instantProblem } from '../../base/instants.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { Deferral } from '../../protocol/half-delay.ts';
import { BatchFlag } from '../../protocol/record-batch.ts';
import { shown, startInstant } from '../options/field.ts';
import { epochMsOf, isDateOrInstant } from '../options/point-in-time.ts';
import type { Message } from '../types.ts';

/** @returns null if the message is to be delivered immediately @throws LedgerError BAD_DELAY */
export function deferralOf({ delayTimeLevel, delayMs, deliverAt }: Message): Deferral | null {
  if (delayTimeLevel === undefined && delayMs === undefined && deliverAt === undefined) return null;
  if (Number(given(delayTimeLevel)) + Number(given(delayMs)) + Number(given(deliverAt)) > 1)
    throw new LedgerError('BAD_DELAY', 'set only one of delayTimeLevel, delayMs and deliverAt');
  if (isPastDelay(delayMs)) return null;
  if (given(delayTimeLevel))
    return deferral(BatchFlag.delayLevel, delayTimeLevel, 'delayTimeLevel', 'a level', 0xffff_ffff);
  if (given(delayMs)) return deferral(BatchFlag.delayMs, delayMs, 'delayMs', 'a number of ms', MAX_SEND_DELAY_MS);
  if (!given(deliverAt)) return null;
  const timeMs = epochMsOf(deliverAt);
  const isObject = isDateOrInstant(deliverAt);
  if (isObject && timeMs < 0) return null;

  const problem = instantProblem(timeMs);
  if (problem !== null) throw new LedgerError('BAD_DELAY', `deliverAt ${timeMs} ${problem}, or use delayMs`);
  const delay = isObject ? timeMs : deliverAt;
  return deferral(BatchFlag.deliverAt, delay, 'deliverAt', startInstant.allowed, Number.MAX_SAFE_INTEGER);
}

/** `dueAt - Date.now()` is negative once that time has passed. Like a `deliverAt` in the past, it means no delay. */
export const isPastDelay = (delayMs: unknown): boolean => Number.isFinite(delayMs) && (delayMs as number) < 0;

/** Whether a field is set. null counts as not set, like undefined. */
const given = <T>(value: T | undefined): value is T => value !== undefined && value !== null;

/** Strings of digits are accepted as numbers. Number() alone would also convert `''` and `true`. */
const DIGITS = /^\d+$/;

function deferral(flag: number, delay: unknown, name: string, what: string, max: number): Deferral | null {
  const whole =
    typeof delay === 'number' || (typeof delay === 'string' && DIGITS.test(delay))
      ? Math.ceil(Number(delay))
      : Number.NaN;
  if (!(whole >= 0 && whole <= max)) {
    const most = max === MAX_SEND_DELAY_MS ? `${max} (ten years)` : max;
    throw new LedgerError('BAD_DELAY', `${name} must be ${what}, at most ${most}, not ${shown(delay)}`);
  }
  return whole === 0 ? null : { flag, delay: whole };
}

export function sameDeferral(a: Deferral | null, b: Deferral | null): boolean {
  return a === b || (a !== null && b !== null && a.flag === b.flag && a.delay === b.delay);
}

/** The deferral of half messages: they are delivered when their transaction is committed. */
export const HALF: Deferral = { flag: BatchFlag.half, delay: 0 };
/** The same header, for a half message that has a delay in its properties. */
export const DELAYED_HALF: Deferral = { ...HALF };

export const isHalf = (deferral: Deferral | null): boolean => deferral?.flag === BatchFlag.half;
