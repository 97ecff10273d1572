import { shareBetweenCopies } from '../../../base/shared-class.ts';
import { asLedgerError, LedgerError } from '../../../protocol/errors.ts';
import type { SendResult } from '../../types.ts';

/** sendMany() could not store all messages. The code is that of the first failure. */
export class PartlySentError extends LedgerError {
  static {
    shareBetweenCopies(PartlySentError, 'PartlySentError');
  }

  /** One for each message or job, in the order of the call. */
  readonly results: readonly PromiseSettledResult<SendResult>[];

  /** @internal @param results with at least one failure @param list the name of the call's argument */
  constructor(results: readonly PromiseSettledResult<SendResult>[], list = 'messages') {
    const failures = results.flatMap((result, at) =>
      result.status === 'rejected' ? [{ at, reason: result.reason as unknown }] : [],
    );
    const first = asLedgerError(failures[0]?.reason);
    const counts = `${failures.length} of ${results.length} ${list} have failed, and the others are stored; \`results\` tells which`;
    super(first.code, `${counts}. ${list}[${failures[0]?.at}]: ${first.detail}`, [first], first.retryAfterMs);
    this.results = results;
  }
}

/** addMany() could not add all jobs. The code is that of the first failure. */
export class PartlyAddedError extends PartlySentError {
  static {
    shareBetweenCopies(PartlyAddedError, 'PartlyAddedError');
  }

  /** @internal @param results with at least one failure */
  constructor(results: readonly PromiseSettledResult<SendResult>[]) {
    super(results, 'jobs');
  }
}
