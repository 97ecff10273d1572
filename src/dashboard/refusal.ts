import { LedgerError } from '../protocol/errors.ts';
import type { FailedGroup } from './api/actions.ts';
import type { Failure } from './api/common.ts';

/** An answer of the dashboard that says why a request is not executed. */
export class Refusal extends Error {
  override name = 'Refusal';
  readonly status: number;
  readonly code: string;
  constructor(status: number, code: string, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export const badRequest = (message: string): Refusal => new Refusal(400, 'BAD_REQUEST', message);

/** The cluster is no longer as the user saw it. */
export const changed = (message: string): Refusal => new Refusal(409, 'CHANGED', message);

/** The viewer may see names and numbers only. */
export const withoutMessages = (): Refusal =>
  new Refusal(
    403,
    'READ_ONLY',
    'This cluster has no users, so this port shows names and numbers only. Switch on users with the setting clientAccess, or run a command on a machine that reaches the brokers:',
  );

const NOT_FOUND = /_NOT_FOUND$/;
const WRONG = new Set(['BAD_REQUEST', 'BAD_NAME', 'BAD_DELAY', 'MESSAGE_TOO_LARGE', 'CORRUPT_BATCH']);

function statusOf(code: string): number {
  if (NOT_FOUND.test(code)) return 404;
  if (WRONG.has(code)) return 400;
  return code === 'NO_PERMISSION' ? 403 : 502;
}

/** @param tried addresses of the brokers, for the case that none answers */
export function failureOf(
  error: unknown,
  tried: readonly string[],
): { readonly status: number; readonly failure: Failure } {
  if (error instanceof Refusal) return { status: error.status, failure: { code: error.code, message: error.message } };
  if (!(error instanceof LedgerError)) return { status: 500, failure: { code: 'INTERNAL', message: String(error) } };
  const { code, detail } = error;
  if (code === 'NO_ROUTE') return { status: 503, failure: { code: 'UNREACHABLE', message: detail, tried } };
  return { status: statusOf(code), failure: { code, message: detail } };
}

/** For the subject of a page: without it, the page would call empty what the user may not see. */
export function throwDenial(failed: readonly { readonly error: LedgerError }[]): void {
  const denial = failed.find(({ error }) => error.code === 'NO_PERMISSION');
  if (denial !== undefined) throw denial.error;
}

/** Merges lists of broker groups that did not answer; each is named once. */
export function failedGroups(
  ...lists: (readonly { readonly brokerName: string; readonly error: LedgerError }[])[]
): FailedGroup[] {
  const found = new Map(lists.flat().map(({ brokerName, error }) => [brokerName, error]));
  return [...found]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([brokerName, { code, detail }]) => ({ brokerName, code, message: detail }));
}
