/**
 * A broker of an earlier release refuses the requests that it does not know with UNKNOWN_OPERATION. A caller either has
 * a fallback for that, or reports FEATURE_LEVEL, because the remedy is the same as for a feature level that is too low.
 */
import { LedgerError } from '../protocol/errors.ts';

export const isFromOlderBroker = (error: unknown): boolean =>
  error instanceof LedgerError && error.code === 'UNKNOWN_OPERATION';

/** Whether the release or the feature level of a broker group is too old for a request. */
export const needsUpgrade = (error: unknown): boolean =>
  isFromOlderBroker(error) || (error instanceof LedgerError && error.code === 'FEATURE_LEVEL');

/** Translates the refusal of an older broker, and returns any other error as it is. */
export const asFeatureLevel = <E>(error: E, cause?: string): E | LedgerError =>
  isFromOlderBroker(error) ? new LedgerError('FEATURE_LEVEL', cause) : error;

/** As asFeatureLevel(), with a cause that names the broker group. @param action such as "list jobs" */
export const ifTooOldTo = <E>(action: string, brokerName: string, error: E): E | LedgerError =>
  asFeatureLevel(error, `the release of broker group ${brokerName} cannot ${action}: upgrade its brokers`);

export function throwAsFeatureLevel(error: unknown): never {
  throw asFeatureLevel(error);
}

/**
 * Brokers before 0.8.0 refuse a longer wait than `olderMaxMs` as a wrong request.
 * @returns the handler for the errors of a request with this wait
 */
export function ifWaitTooLong(brokerName: string, waitMs: number, olderMaxMs: number): (error: unknown) => never {
  return (error) => {
    const isTooLong = waitMs > olderMaxMs && error instanceof LedgerError && error.code === 'BAD_REQUEST';
    if (!isTooLong) throwAsFeatureLevel(error);

    const cause = `the release of broker group ${brokerName} allows a wait of ${olderMaxMs} ms here, not ${waitMs}`;
    throw new LedgerError('FEATURE_LEVEL', `${cause}: upgrade its brokers`);
  };
}
