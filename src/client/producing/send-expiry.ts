import { LedgerError } from '../../protocol/errors.ts';
import type { Deferral } from '../../protocol/half-delay.ts';
import { Property } from '../../protocol/properties.ts';
import { BatchFlag } from '../../protocol/record-batch.ts';
import { endInstant, type Field, milliseconds, refused } from '../options/field.ts';
import type { Message } from '../types.ts';

export const MAX_TTL_MS = 3_650 * 86_400_000;
export const TTL_MS: Field<number> = milliseconds(1, MAX_TTL_MS);
/** The property has at most 15 digits. */
const MAX_EXPIRES_AT_MS = 10 ** 15 - 1;

export const EXPIRES_AT: Field<number> = {
  allowed: endInstant.allowed,
  read(value, name) {
    const timeMs = endInstant.read(value, name);
    if (timeMs > MAX_EXPIRES_AT_MS) throw refused(name, endInstant.allowed, value);
    return timeMs;
  },
};

/**
 * The expiry of a message that is being sent. It needs log time, which a client knows only when it has reached a
 * broker.
 */
export class SendExpiry {
  /** Among the properties of the message. Until resolve(), its value only reserves the space. */
  readonly property: [name: string, value: string] = [Property.expiresAtMs, String(MAX_EXPIRES_AT_MS)];
  readonly #calledMs: number;
  readonly #expiresAtMs: (sentMs: number) => number;

  private constructor(calledMs: number, expiresAtMs: (sentMs: number) => number) {
    this.#calledMs = calledMs;
    this.#expiresAtMs = expiresAtMs;
  }

  /** @param nowMs monotonic @returns null if the message never expires @throws LedgerError BAD_REQUEST */
  static of({ ttlMs, expiresAt }: Message, deferral: Deferral | null, nowMs: number): SendExpiry | null {
    const dueAtMs = deferral?.flag === BatchFlag.deliverAt ? deferral.delay : 0;
    if (expiresAt !== undefined && expiresAt !== null) {
      if (ttlMs !== undefined && ttlMs !== null)
        throw new LedgerError('BAD_REQUEST', 'set only one of ttlMs and expiresAt');
      const timeMs = EXPIRES_AT.read(expiresAt, 'expiresAt');
      if (timeMs <= dueAtMs)
        throw new LedgerError('BAD_REQUEST', 'expiresAt must be later than deliverAt, or no consumer gets the message');
      return new SendExpiry(nowMs, () => timeMs);
    }
    if (ttlMs === undefined || ttlMs === null) return null;
    TTL_MS.read(ttlMs, 'ttlMs');
    if (deferral?.flag === BatchFlag.delayLevel)
      throw new LedgerError(
        'BAD_REQUEST',
        'ttlMs cannot be combined with delayTimeLevel, whose time only brokers know: use delayMs',
      );
    const delayMs = deferral?.flag === BatchFlag.delayMs ? deferral.delay : 0;
    return new SendExpiry(nowMs, (sentMs) => Math.max(sentMs + delayMs, dueAtMs) + ttlMs);
  }

  /**
   * Writes the time into the property. Call it before the message is encoded.
   * @param logTimeMs null: no broker has told it @param nowMs monotonic
   * @throws LedgerError FEATURE_LEVEL
   */
  resolve(logTimeMs: number | null, nowMs: number): void {
    if (logTimeMs === null)
      throw new LedgerError(
        'FEATURE_LEVEL',
        'ttlMs and expiresAt need brokers that tell their time: upgrade the brokers',
      );
    const sentMs = Math.ceil(logTimeMs - (nowMs - this.#calledMs));
    this.property[1] = String(Math.min(this.#expiresAtMs(sentMs), MAX_EXPIRES_AT_MS));
  }
}
