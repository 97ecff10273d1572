/** Refusals of what is new in this release, by brokers of 0.7.0 and by broker groups that are held at feature level 13. */
import { LedgerError } from '../protocol/errors.ts';

/** Whether the release or the feature level of a broker group is too old for a request. */
export const needsUpgrade = (error: unknown): boolean =>
  error instanceof LedgerError && (error.code === 'UNKNOWN_OPERATION' || error.code === 'FEATURE_LEVEL');

/**
 * Brokers of 0.7.0 refuse a longer wait than `olderMaxMs` as a wrong request.
 * @returns the handler for the errors of a request with this wait
 */
export function ifWaitTooLong(brokerName: string, waitMs: number, olderMaxMs: number): (error: unknown) => never {
  return (error) => {
    const isTooLong = waitMs > olderMaxMs && error instanceof LedgerError && error.code === 'BAD_REQUEST';
    if (!isTooLong) throw error;

    const cause = `the release of broker group ${brokerName} allows a wait of ${olderMaxMs} ms here, not ${waitMs}`;
    throw new LedgerError('FEATURE_LEVEL', `${cause}: upgrade its brokers`);
  };
}
