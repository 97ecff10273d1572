import { exportedDeadLetters } from '../answers/dead-letters.ts';
import { answerAction, answerPage } from '../answers/dispatch.ts';
import { wantedMessage } from '../answers/messages.ts';
import type { PageBase } from '../api/common.ts';
import { badRequest, failureOf, Refusal, withoutMessages } from '../refusal.ts';
import { Query } from '../rows.ts';
import type { Sources } from '../sources.ts';
import type { PageRequest, PageResponse } from './exchange.ts';
import { requestPathOf } from './request-path.ts';

/** The page itself: one document, one style sheet, one script. */
export interface PageFiles {
  readonly html: string;
  readonly css: string;
  script(): Promise<string>;
}

/** Decides who may use the page, and connects to the cluster for them. */
export interface Gate {
  /** Addresses through which the cluster is reached, for the case that none answers. */
  readonly endpoints: readonly string[];
  /** @throws Refusal UNAUTHORIZED */
  admit(request: PageRequest): Sources;
  /**
   * Checks the login of an admitted request with the brokers, since pages are made from lists that were read earlier.
   * @throws
   */
  confirm?(request: PageRequest): Promise<void>;
  /** Logs in with name and password. @returns the cookie of the session @throws Refusal */
  login?(request: PageRequest, fields: unknown): Promise<string>;
  /** @returns the cookie that replaces that of the session */
  logout?(request: PageRequest): string;
}

/** A body of 4 MiB as JSON, in which some characters take more bytes. */
const MAX_REQUEST_BYTES = 16 * 1024 * 1024;
const MAX_LOGIN_BYTES = 8 * 1024;

/** The second one also comes from the brokers, when a user was deleted or has another password. */
const NOT_ADMITTED: ReadonlySet<string> = new Set(['UNAUTHORIZED', 'AUTHENTICATION_FAILED']);

const HEADERS = {
  // Only the page's own files. Users' text that gets into the page as markup could load and run nothing.
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cache-control': 'no-store',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'cross-origin-resource-policy': 'same-origin',
  'cross-origin-opener-policy': 'same-origin',
} as const;

/** Answers all requests of the page. Its files are open; everything else passes the gate. */
export class PageService {
  readonly #files: PageFiles;
  readonly #gate: Gate;

  constructor(files: PageFiles, gate: Gate) {
    this.#files = files;
    this.#gate = gate;
  }

  async answer(request: PageRequest): Promise<PageResponse> {
    let sources: Sources | undefined;
    try {
      const { path, name, query } = requestPathOf(request.url);
      if (name === undefined) return await this.#file(request, path);
      if (name === 'login' || name === 'logout') return await this.#session(request, name);

      sources = this.#gate.admit(request);
      await this.#gate.confirm?.(request);
      return await this.#answer(request, sources, name, new Query(query));
    } catch (error) {
      const { status, failure } = failureOf(error, this.#gate.endpoints);
      const isUnknown = this.#gate.login !== undefined && NOT_ADMITTED.has(failure.code);
      if (isUnknown) return json({ ...failure, login: 'password' }, 401);
      return json({ ...failure, user: sources?.viewer.user ?? undefined }, status);
    }
  }

  async #answer(request: PageRequest, sources: Sources, name: string, query: Query): Promise<PageResponse> {
    if (name === 'act') return json(await answerAction(sources, await posted(request, MAX_REQUEST_BYTES)));
    if (request.method !== 'GET') throw new Refusal(405, 'FORBIDDEN', 'Pages are read with GET.');
    if (name !== 'body' && name !== 'export') {
      const page = await answerPage(sources, name, query);
      if (await isLockedOut(sources, page))
        throw new Refusal(401, 'UNAUTHORIZED', 'The brokers no longer accept this login.');
      return json(page);
    }
    if (sources.viewer.isReadOnly) throw withoutMessages();
    return name === 'body'
      ? download('message.bin', 'application/octet-stream', (await wantedMessage(sources, query)).message.body)
      : download(
          'dead-letters.jsonl',
          'application/x-ndjson; charset=utf-8',
          await begun(exportedDeadLetters(sources, query)),
        );
  }

  /** Any path works, so that the page can be reached through a proxy that adds a prefix. */
  async #file({ method }: PageRequest, path: string): Promise<PageResponse> {
    if (method !== 'GET' && method !== 'HEAD') throw new Refusal(405, 'FORBIDDEN', 'Files are read with GET.');
    const file = path.slice(path.lastIndexOf('/') + 1);
    if (file === '') return text(this.#files.html, 'text/html');
    if (file === 'page.css') return text(this.#files.css, 'text/css');
    if (file === 'page.js') return text(await this.#files.script(), 'text/javascript');
    throw new Refusal(404, 'NOT_FOUND', 'There is no such file. The address of the page ends with a slash.');
  }

  async #session(request: PageRequest, name: 'login' | 'logout'): Promise<PageResponse> {
    const gate = this.#gate;
    if (gate.login === undefined || gate.logout === undefined)
      throw new Refusal(404, 'NOT_FOUND', 'This dashboard has no logins.');
    const fields = await posted(request, MAX_LOGIN_BYTES);
    return json({}, 200, { 'set-cookie': name === 'login' ? await gate.login(request, fields) : gate.logout(request) });
  }
}

/**
 * Whether no broker group accepts the login any more, because the user was deleted, disabled or has another password. A
 * single group may lack the newest users for a moment.
 */
async function isLockedOut({ cluster }: Sources, { failed }: PageBase): Promise<boolean> {
  if (!failed.some(({ code }) => code === 'AUTHENTICATION_FAILED')) return false;
  const names = await cluster.port.brokerNames();
  return names.every((name) =>
    failed.some(({ brokerName, code }) => brokerName === name && code === 'AUTHENTICATION_FAILED'),
  );
}

/** The body of a request that changes something. @throws Refusal FORBIDDEN, BAD_REQUEST, MESSAGE_TOO_LARGE */
async function posted(request: PageRequest, maxBytes: number): Promise<unknown> {
  if (request.method !== 'POST') throw new Refusal(405, 'FORBIDDEN', 'Acts are sent with POST.');
  const body = await request.body(maxBytes);
  if (body === null) throw new Refusal(413, 'MESSAGE_TOO_LARGE', `This request has at most ${maxBytes} bytes.`);
  try {
    return JSON.parse(Buffer.from(body).toString());
  } catch {
    throw badRequest('The body of the request is not JSON.');
  }
}

/** Waits for the first part: an error before it is still an answer with its status. */
async function begun(lines: AsyncGenerator<string>): Promise<AsyncIterable<Uint8Array>> {
  const first = await lines.next();
  return (async function* () {
    try {
      for (let next = first; next.done !== true; next = await lines.next()) yield Buffer.from(next.value);
    } finally {
      await lines.return(undefined);
    }
  })();
}

function json(value: object, status = 200, headers: Readonly<Record<string, string>> = {}): PageResponse {
  return text(JSON.stringify(value), 'application/json', status, headers);
}

function text(
  content: string,
  type: string,
  status = 200,
  headers: Readonly<Record<string, string>> = {},
): PageResponse {
  return {
    status,
    headers: { ...HEADERS, ...headers, 'content-type': `${type}; charset=utf-8` },
    body: Buffer.from(content),
  };
}

/** A browser must save users' content, and never show it as a page. */
function download(name: string, type: string, body: PageResponse['body']): PageResponse {
  const headers = { ...HEADERS, 'content-disposition': `attachment; filename="${name}"`, 'content-type': type };
  return { status: 200, headers, body };
}
