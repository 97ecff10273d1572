import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Listener, PortTls } from '../io/net.ts';
import { createHttpServer } from '../io/node/http-server.ts';
import { listenerOf } from '../io/node/sockets.ts';
import { addTls, TLS_REQUIRED_ANSWER } from '../io/node/tls-port.ts';
import type { Scheduler } from '../io/scheduler.ts';
import type { RaftStatus } from '../protocol/operations/replicas.ts';
import type { BearerToken } from './bearer-token.ts';
import { BrowserGuard } from './browser-guard.ts';
import { Scrapes } from './scrapes.ts';

/** Result of a check. `detail` says why it fails, or what it waits for. */
export interface HealthVerdict {
  readonly ok: boolean;
  readonly detail?: string;
}

/** A named check. It must be cheap and synchronous: a probe must not wait for the disk. */
export interface HealthCheck {
  readonly name: string;
  readonly check: () => HealthVerdict;
}

/** Checks by purpose: restart the process (livez), send it clients (readyz), startup completed (startupz). */
export interface HealthChecks {
  readonly livez: readonly HealthCheck[];
  readonly readyz: readonly HealthCheck[];
  readonly startupz: readonly HealthCheck[];
}

/** Content of /api/status: this replica's own view, whichever replica leads. Later releases may add fields. */
export interface AdminStatus extends RaftStatus {
  readonly clusterId: string;
  /** Version of the package. */
  readonly version: string;
  readonly uptimeMs: number;
  /** Each setting in force and where it came from; secrets are hidden. */
  readonly settings?: Readonly<Record<string, { readonly value: string | number; readonly from: string }>>;
}

export interface AdminHttpSources {
  readonly scheduler: Scheduler;
  /** Needed for metrics and status, but not for health checks. Missing: nothing is needed. */
  readonly token?: BearerToken | undefined;
  readonly onTokenRefused?: (request: IncomingMessage) => void;
  /** Names under which browsers may open the port, see BrowserGuard. */
  readonly hostNames: readonly string[];
  readonly health: HealthChecks;
  readonly metricsContentType: string;
  /** The page, in parts. Calls that share a page return the same array. */
  readonly metrics: () => Promise<readonly Uint8Array[]>;
  readonly status: () => AdminStatus;
  /** Answers all other paths, whatever the method. Missing: there is no dashboard. */
  readonly pages?: ((request: IncomingMessage, response: ServerResponse) => Promise<void>) | undefined;
}

const DEFAULT_MAX_CONNECTIONS = 64;
/** Bytes of a metrics page that are written, and perhaps encrypted, in one step. */
const PAGE_BYTES_PER_STEP = 512 * 1024;
const OWN_PATHS: ReadonlySet<string> = new Set(['metrics', 'livez', 'readyz', 'startupz', 'api']);
const MAX_HEADER_BYTES = 8192;
const HEADERS_TIMEOUT_MS = 5000;
const REQUEST_TIMEOUT_MS = 10_000;
const KEEP_ALIVE_MS = 5000;

/**
 * Serves /metrics, /livez, /readyz, /startupz and /api/status on port P+2. They need no consensus, so they are answered
 * without a leader. The dashboard has the other paths.
 *
 * A health path answers 200 `ok` or 503 with the failed checks. `?verbose` lists all checks, `?exclude=NAME` leaves one
 * out, and `/readyz/NAME` runs a single one (the conventions of etcd and Kubernetes).
 * @param port 0 selects a free port
 */
export function startAdminHttp(
  host: string,
  port: number,
  sources: AdminHttpSources,
  maxConnections = DEFAULT_MAX_CONNECTIONS,
  tls?: PortTls,
): Promise<Listener> {
  const scrapes = new Scrapes();
  const guard = new BrowserGuard(sources.hostNames);
  const server = createHttpServer(
    {
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: HEADERS_TIMEOUT_MS,
      requestTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: KEEP_ALIVE_MS,
      connectionsCheckingInterval: HEADERS_TIMEOUT_MS,
    },
    (request, response) => {
      answer(sources, guard, scrapes, request, response).catch((error: unknown) => {
        if (!response.headersSent) send(response, 500, 'text/plain', `${(error as Error).message}\n`);
        else response.destroy();
      });
    },
  );
  server.maxConnections = maxConnections;
  server.maxRequestsPerSocket = 1000;
  if (tls !== undefined) addTls(server, tls, { plainAnswer: TLS_REQUIRED_ANSWER });
  return listenerOf(server, host, port);
}

async function answer(
  sources: AdminHttpSources,
  guard: BrowserGuard,
  scrapes: Scrapes,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const refusal = guard.refusal(request.headers);
  if (refusal !== null) {
    request.resume();
    send(response, 403, 'text/plain', `${refusal}\n`);
    return;
  }
  const url = URL.parse(request.url ?? '/', 'http://admin');
  const [, path = '', name] = (url?.pathname ?? '').split('/');
  if (url !== null && sources.pages !== undefined && !OWN_PATHS.has(path)) {
    await sources.pages(request, response);
    return;
  }
  request.resume();
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    response.setHeader('allow', 'GET, HEAD');
    send(response, 405, 'text/plain', 'only GET and HEAD\n');
    return;
  }
  const isPrivate = path === 'metrics' || (path === 'api' && name === 'status');
  if (isPrivate && sources.token?.isIn(request.headers.authorization) === false) {
    sources.onTokenRefused?.(request);
    response.setHeader('www-authenticate', 'Bearer');
    send(
      response,
      401,
      'text/plain',
      'this page needs the token of the setting adminTokenFile: Authorization: Bearer TOKEN\n',
    );
  } else if (path === 'metrics') {
    scrapes.admit(response);
    const page = await sources.metrics();
    scrapes.sends(response, page);
    await sendInSteps(response, sources.metricsContentType, page, sources.scheduler);
  } else if (path === 'livez' || path === 'readyz' || path === 'startupz') {
    health(response, path, sources.health[path], name, url?.searchParams ?? new URLSearchParams());
  } else if (path === 'api' && name === 'status') {
    send(response, 200, 'application/json', `${JSON.stringify(sources.status())}\n`);
  } else {
    send(response, 404, 'text/plain', 'try /metrics /livez /readyz /startupz /api/status\n');
  }
}

function health(
  response: ServerResponse,
  path: string,
  checks: readonly HealthCheck[],
  only: string | undefined,
  query: URLSearchParams,
): void {
  const excluded = query.getAll('exclude');
  const asked = checks.filter((check) => (only === undefined ? !excluded.includes(check.name) : check.name === only));
  if (only !== undefined && asked.length === 0) {
    send(response, 404, 'text/plain', `no check ${only}\n`);
    return;
  }
  const lines: string[] = [];
  let failed = 0;
  for (const { name, check } of asked) {
    const { ok, detail } = runCheck(check);
    if (!ok) failed++;
    lines.push(`[${ok ? '+' : '-'}]${name} ${ok ? 'ok' : 'failed'}${detail === undefined ? '' : `: ${detail}`}`);
  }
  const verbose = query.has('verbose') || failed > 0;
  const verdict = `${path} check ${failed === 0 ? 'passed' : 'failed'}`;
  const text = verbose ? [...lines, verdict].join('\n') : 'ok';
  send(response, failed === 0 ? 200 : 503, 'text/plain', `${text}\n`);
}

/** A check that throws counts as failed: a probe must never get 500 because of a broken broker. */
function runCheck(check: () => HealthVerdict): HealthVerdict {
  try {
    return check();
  } catch (error) {
    return { ok: false, detail: (error as Error).message };
  }
}

function send(response: ServerResponse, status: number, type: string, body: string): void {
  writeHead(response, status, type, Buffer.byteLength(body));
  response.end(response.req.method === 'HEAD' ? undefined : body);
}

/**
 * Waits until each share is written: a TLS socket would encrypt all parts that are queued for a slow reader in one
 * step.
 */
async function sendInSteps(
  response: ServerResponse,
  type: string,
  parts: readonly Uint8Array[],
  scheduler: Scheduler,
): Promise<void> {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  writeHead(response, 200, type, length);
  let bytes = 0;
  for (const part of response.req.method === 'HEAD' ? [] : parts) {
    if (response.destroyed) return;
    bytes += part.length;
    if (bytes < PAGE_BYTES_PER_STEP) response.write(part);
    else {
      bytes = 0;
      await new Promise<void>((resolve) => response.write(part, () => resolve()));
      if (scheduler.shouldYield()) await scheduler.pause('monitoring');
    }
  }
  response.end();
}

function writeHead(response: ServerResponse, status: number, type: string, length: number): void {
  response.writeHead(status, {
    'content-type': type,
    'content-length': length,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    'x-frame-options': 'DENY',
    'cross-origin-resource-policy': 'same-origin',
  });
}
