import { parseExactly } from '../../base/exact-json.ts';
import type { ActionName, Actions } from '../api/actions.ts';
import type { Failure } from '../api/common.ts';
import type { PageName, Pages } from '../api/pages.ts';
import { given, type Query } from './address.ts';
import { answeredFor, sessionEnded } from './session.ts';

/** Longer than this, a page says that it got no answer. */
const TIMEOUT_MS = 10_000;
const TOKEN = 'ledgermq-token';
const UNAUTHORIZED = 401;
/** Statuses that say that the viewer may not see something, or that it is gone. */
const WITHDRAWING: readonly number[] = [UNAUTHORIZED, 403, 404];
const JSON_TYPE = { 'content-type': 'application/json' } as const;

/** A request that failed, with a code for people to look up. */
export class RequestError extends Error {
  readonly code: string;
  /** Addresses of brokers that were tried. */
  readonly tried: readonly string[];
  /** What the viewer can enter to be admitted; null: nothing. */
  readonly login: 'password' | 'token' | null;
  /** An earlier answer to the request must no longer be shown. */
  readonly withdraws: boolean;

  /** @param status of HTTP; missing if there was no response */
  constructor({ code, message, tried = [], login }: Failure, status = 0) {
    super(message);
    this.code = code;
    this.tried = tried;
    this.login = login ?? null;
    this.withdraws = WITHDRAWING.includes(status);
  }
}

/**
 * Takes the token out of the address that `ledgermq dashboard` printed, so that a copied address does not contain it.
 * It is stored, because links that are opened in another tab need it too.
 */
export function takeToken(): void {
  const token = /^#(?:token=)?([\w-]{16,})$/.exec(location.hash)?.[1];
  if (token === undefined) return;
  storeToken(token);
  history.replaceState(null, '', '#/');
}

export function storeToken(token: string): void {
  localStorage.setItem(TOKEN, token);
}

/** The session is in a cookie, which scripts cannot read. @throws RequestError */
export async function logIn(user: string, password: string): Promise<void> {
  await send('ui/api/login', { method: 'POST', headers: JSON_TYPE, body: JSON.stringify({ user, password }) });
}

/** @throws RequestError */
export async function logOut(): Promise<void> {
  await send('ui/api/logout', { method: 'POST', headers: JSON_TYPE, body: '{}' });
}

export async function askPage<N extends PageName>(page: N, query: Query, stop?: AbortSignal): Promise<Pages[N]> {
  const answer = (await answerOf(`ui/api/${page}${queryText(query)}`, {}, stop)) as Pages[N];
  answeredFor(answer.user);
  return answer;
}

/**
 * Actions wait for as long as the cluster needs, such as for an election: a request that is given up may still take
 * effect.
 */
export async function postAction<A extends ActionName>(
  name: A,
  request: Actions[A]['request'],
): Promise<Actions[A]['answer']> {
  const body = JSON.stringify({ ...request, act: name });
  const response = await send('ui/api/act', { method: 'POST', headers: JSON_TYPE, body });
  return (await response.json()) as Actions[A]['answer'];
}

/** Saves an answer as a file. A plain link cannot send the token. */
export async function download(path: 'body' | 'export', query: Query, fileName: string): Promise<void> {
  const response = await send(`ui/api/${path}${queryText(query)}`, {});
  const link = document.createElement('a');
  link.href = URL.createObjectURL(await response.blob());
  link.download = fileName;
  link.click();
  URL.revokeObjectURL(link.href);
}

async function answerOf(path: string, options: RequestInit, stop?: AbortSignal): Promise<unknown> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  const signal = stop === undefined ? timeout : AbortSignal.any([stop, timeout]);
  try {
    const response = await send(path, { ...options, signal });
    // Results and progress may have ids of 64 bits.
    return parseExactly(await response.text());
  } catch (error) {
    if (timeout.aborted)
      throw new RequestError({ code: 'DEADLINE_EXCEEDED', message: `No answer within ${TIMEOUT_MS / 1000} s.` });
    throw error;
  }
}

/** @throws RequestError */
async function send(path: string, options: RequestInit): Promise<Response> {
  const token = localStorage.getItem(TOKEN);
  const headers = { ...options.headers, ...(token === null ? {} : { authorization: `Bearer ${token}` }) };
  let response: Response;
  try {
    response = await fetch(path, { ...options, headers, cache: 'no-store' });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new RequestError({
      code: 'NO_CONNECTION',
      message: 'The server of this page does not answer. Is it still running?',
    });
  }
  if (response.ok) return response;
  if (response.status === UNAUTHORIZED) sessionEnded();

  const failure = await failureOf(response);
  if (failure.user !== undefined) answeredFor(failure.user);
  throw new RequestError(failure, response.status);
}

/** A proxy in between answers with its own pages, which are not JSON. */
async function failureOf(response: Response): Promise<Failure> {
  const failure = (await response.json().catch(() => null)) as Partial<Failure> | null;
  const {
    code = `HTTP ${response.status}`,
    message = response.statusText || 'The request failed.',
    tried = [],
    login,
    user,
  } = failure ?? {};
  return { code, message, tried, login, user };
}

function queryText(query: Query): string {
  const text = new URLSearchParams(given(query)).toString();
  return text === '' ? '' : `?${text}`;
}
