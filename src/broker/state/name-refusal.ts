import { LedgerError } from '../../protocol/errors.ts';

/**
 * Runs a name check for a caller that must not throw, such as apply.
 * @returns the LedgerError that the check threw, or null. Other errors are bugs and are thrown on
 */
export function nameRefusal(check: () => void): LedgerError | null {
  try {
    check();
    return null;
  } catch (error) {
    if (error instanceof LedgerError) return error;
    throw error;
  }
}
