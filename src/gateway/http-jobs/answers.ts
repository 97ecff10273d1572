import { counted } from '../../base/counted.ts';
import type { AddedJob } from '../../client/results/types.ts';
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import type { HttpAnswer } from '../requests/messages.ts';

type Headers = HttpAnswer['headers'];

const ALWAYS = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' } as const;
const REPEAT = 'Only a request with an Idempotency-Key is safe to repeat.';

/** Other codes get 503: nothing was done, and a later request may succeed. */
const STATUSES: Readonly<Partial<Record<ErrorCode, number>>> = {
  BAD_REQUEST: 400,
  BAD_NAME: 400,
  BAD_DELAY: 400,
  AUTHENTICATION_FAILED: 401,
  NO_PERMISSION: 403,
  TOPIC_NOT_FOUND: 404,
  GROUP_NOT_FOUND: 404,
  MESSAGE_NOT_FOUND: 404,
  JOB_RUNNING: 409,
  JOB_NOT_FINISHED: 409,
  SECOND_GROUP: 409,
  GROUP_MODE_CONFLICT: 409,
  FEATURE_LEVEL: 409,
  UNKNOWN_OPERATION: 409,
  MESSAGE_TOO_LARGE: 413,
  TOO_MANY: 429,
  QUOTA_EXCEEDED: 429,
  OUTCOME_UNKNOWN: 504,
};

/** A refusal whose status does not follow from its code. */
export class HttpRefusal extends LedgerError {
  readonly status: number;
  readonly headers: Headers;

  constructor(status: number, code: ErrorCode, detail: string, headers: Headers = {}) {
    super(code, detail);
    this.status = status;
    this.headers = headers;
  }
}

export const NO_CONTENT: HttpAnswer = { status: 204, headers: ALWAYS, body: new Uint8Array(0) };

export function json(status: number, value: object, headers: Headers = {}): HttpAnswer {
  return {
    status,
    headers: { 'content-type': 'application/json', ...ALWAYS, ...headers },
    body: Buffer.from(`${JSON.stringify(value)}\n`),
  };
}

/** A header, because strict clients refuse a further field in the JSON. */
export function warningHeader(...warnings: readonly (string | undefined)[]): Headers {
  const text = warnings.filter((warning) => warning !== undefined).join('. Also, ');
  return text === '' ? {} : { 'ledgermq-warning': text.replace(/[^ -~]/g, '?') };
}

/** @param path of a new job. It is relative, because a proxy may have removed a prefix */
export function locationHeader(
  { name, group }: { readonly name: string; readonly group: string },
  path: string,
): Headers {
  return { location: group === name ? path : `${path}?group=${encodeURIComponent(group)}` };
}

/** For warningHeader(). These jobs are stored, so the status of an error would make the client add them again. */
export function runNowWarning(added: readonly AddedJob[]): string | undefined {
  const errors = added.flatMap(({ runNowError }) => runNowError ?? []);
  return errors[0] && `runNow has failed for ${counted(errors.length, 'stored job')}: ${errors[0].message}`;
}

/** An error in the form of RFC 9457. */
export function problem(error: LedgerError): HttpAnswer {
  const { code, detail, retryAfterMs } = error.code === 'RETRIES_EXHAUSTED' ? (error.causes.at(-1) ?? error) : error;
  const status = error instanceof HttpRefusal ? error.status : (STATUSES[code] ?? 503);
  const headers = {
    'content-type': 'application/problem+json',
    ...(status === 401 && { 'www-authenticate': 'Basic realm="LedgerMQ", charset="UTF-8"' }),
    ...((status === 429 || status === 503) && { 'retry-after': String(Math.max(1, Math.ceil(retryAfterMs / 1_000))) }),
    ...(error instanceof HttpRefusal && error.headers),
  };
  return json(status, { status, code, detail }, headers);
}

export function outcomeUnknown(cause: string): LedgerError {
  return new LedgerError('OUTCOME_UNKNOWN', `the job may or may not have been stored (${cause}). ${REPEAT}`);
}

/** Tells the client if the job may have been stored nevertheless. */
export function refuseFailedAdd(thrown: unknown): never {
  const error = errorOf(thrown);
  throw error.retry === 'unknown' ? outcomeUnknown(error.causes.at(-1)?.message ?? error.message) : error;
}

/** Anything but a LedgerError is a defect here, and no fault of the request. */
export function errorOf(thrown: unknown): LedgerError {
  return thrown instanceof LedgerError ? thrown : new LedgerError('INTERNAL', String(thrown));
}
