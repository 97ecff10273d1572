import type { MessageInitShape } from '@bufbuild/protobuf';
import { asLedgerError, type ErrorCode } from '../../../protocol/errors.ts';
import { Code, type StatusSchema } from './definition/rocketmq-v2_pb.ts';

/** A status inside an answer of RocketMQ's protocol. */
export type Status = MessageInitShape<typeof StatusSchema>;

export const OK: Status = { code: Code.OK, message: 'OK' };

/**
 * RocketMQ's code for each error of the cluster. Errors that are missing here are INTERNAL_SERVER_ERROR: after it,
 * clients try again. They try again later after TOO_MANY_REQUESTS, and never after the codes from 40000 to 42899.
 */
const CODES: Readonly<Partial<Record<ErrorCode, Code>>> = {
  BAD_REQUEST: Code.BAD_REQUEST,
  CORRUPT_BATCH: Code.MESSAGE_CORRUPTED,
  MESSAGE_TOO_LARGE: Code.MESSAGE_BODY_TOO_LARGE,
  BAD_NAME: Code.BAD_REQUEST,
  BAD_DELAY: Code.ILLEGAL_DELIVERY_TIME,
  BAD_FILTER: Code.ILLEGAL_FILTER_EXPRESSION,
  TOPIC_NOT_FOUND: Code.TOPIC_NOT_FOUND,
  NO_PERMISSION: Code.FORBIDDEN,
  AUTHENTICATION_FAILED: Code.UNAUTHORIZED,
  GROUP_NOT_FOUND: Code.CONSUMER_GROUP_NOT_FOUND,
  GROUP_MODE_CONFLICT: Code.ILLEGAL_CONSUMER_GROUP,
  // The client for Python takes RocketMQ's own MESSAGE_NOT_FOUND for a success.
  MESSAGE_NOT_FOUND: Code.NOT_FOUND,
  ALREADY_DELIVERED: Code.BAD_REQUEST,
  RECEIPT_EXPIRED: Code.INVALID_RECEIPT_HANDLE,
  TRANSACTION_NOT_FOUND: Code.INVALID_TRANSACTION_ID,
  TRANSACTION_CONFLICT: Code.INVALID_TRANSACTION_ID,
  BUSY: Code.TOO_MANY_REQUESTS,
  TOO_MANY: Code.TOO_MANY_REQUESTS,
  QUOTA_EXCEEDED: Code.TOO_MANY_REQUESTS,
  FEATURE_LEVEL: Code.NOT_IMPLEMENTED,
  OUTCOME_UNKNOWN: Code.PROXY_TIMEOUT,
  DEADLINE_EXCEEDED: Code.PROXY_TIMEOUT,
};

/** A refusal for which RocketMQ has a code of its own. */
export class RefusedRequest extends Error {
  readonly status: Status;

  constructor(code: Code, message: string) {
    super(message);
    this.status = { code, message };
  }
}

/** Gives errors of `check` this code. */
export function refusedAs(code: Code, check: () => void): void {
  try {
    check();
  } catch (error) {
    throw new RefusedRequest(code, (error as Error).message);
  }
}

/** The status for an error of the cluster, with the text that a native client would get. */
export function statusOf(thrown: unknown): Status {
  if (thrown instanceof RefusedRequest) return thrown.status;
  const { code, message } = asLedgerError(thrown);
  return { code: CODES[code] ?? Code.INTERNAL_SERVER_ERROR, message };
}

/** One status for several results: their own if all have the same code. */
export function statusOfAll(statuses: readonly Status[]): Status {
  const [first = OK] = statuses;
  return statuses.every(({ code }) => code === first.code)
    ? first
    : { code: Code.MULTIPLE_RESULTS, message: 'the results differ' };
}
