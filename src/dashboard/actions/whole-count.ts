import type { FailedGroup } from '../../client/admin/every-group.ts';
import { LedgerError } from '../../protocol/errors.ts';

/** A dialog must not present a part of a list as all of it. @throws LedgerError of a broker group that is missing */
export function checkCounted([first]: readonly FailedGroup[]): void {
  if (first === undefined) return;
  const { brokerName, error } = first;
  throw new LedgerError(error.code, `broker group ${brokerName} could not be counted: ${error.detail}`);
}
