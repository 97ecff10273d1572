import { asLedgerError, LedgerError } from '../../protocol/errors.ts';
import type { SendResult } from '../types.ts';

/** addMany() could not add all jobs. The code is that of the first failure. */
export class PartlyAddedError extends LedgerError {
  /** One for each job, in the order of the call. */
  readonly results: readonly PromiseSettledResult<SendResult>[];

  /** @internal @param results with at least one failure */
  constructor(results: readonly PromiseSettledResult<SendResult>[]) {
    const failures = results.flatMap((result, at) => (result.status === 'rejected' ? [{ at, reason: result.reason as unknown }] : []));
    const first = asLedgerError(failures[0]?.reason);
    const counts = `${failures.length} of ${results.length} jobs have failed, and the others are stored; \`results\` tells which`;
    super(first.code, `${counts}. jobs[${failures[0]?.at}]: ${first.detail}`, [first], first.retryAfterMs);
    this.results = results;
  }
}
