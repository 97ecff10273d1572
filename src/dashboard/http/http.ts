import type { IncomingMessage, ServerResponse } from 'node:http';
import { BrowserGuard } from '../../gateway/browser-guard.ts';
import type { Listener } from '../../io/net.ts';
import { createHttpServer } from '../../io/node/http-server.ts';
import { listenerOf, remoteAddressOf } from '../../io/node/sockets.ts';
import type { Failure } from '../api/common.ts';
import type { AnswerRequest, PageRequest, PageResponse } from './exchange.ts';
import type { TrustedProxies } from './proxies.ts';

const REMEDY = 'use an IP address, or a private name, such as one without a dot or one that ends with .internal';
/** The actions need no login of their own, so the port must not be open to other machines. */
const HOST = '127.0.0.1';
const MAX_CONNECTIONS = 64;
const REQUEST_TIMEOUT_MS = 30_000;

/**
 * Serves the dashboard on this machine.
 * @param port 0 selects a free port
 */
export function startDashboardHttp(port: number, answer: AnswerRequest): Promise<Listener> {
  const guard = new BrowserGuard([], REMEDY);
  const server = createHttpServer({ requestTimeout: REQUEST_TIMEOUT_MS }, (request, response) => {
    const refusal = guard.refusal(request.headers);
    void (refusal === null ? serve(answer, request, response) : send(response, refused(403, 'FORBIDDEN', refusal)));
  });
  server.maxConnections = MAX_CONNECTIONS;
  return listenerOf(server, HOST, port);
}

/** Answers one request of the page. @param proxies default: none is trusted */
export async function serve(
  answer: AnswerRequest,
  request: IncomingMessage,
  response: ServerResponse,
  proxies?: TrustedProxies,
): Promise<void> {
  await send(response, await answer(requestOf(request, proxies)));
}

/** An answer without the service of the page. */
export function refused(status: number, code: string, message: string, login?: Failure['login']): PageResponse {
  const headers = {
    'content-type': 'application/json; charset=utf-8',
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
  };
  return { status, headers, body: Buffer.from(JSON.stringify({ code, message, login } satisfies Failure)) };
}

export async function send(response: ServerResponse, { status, headers, body }: PageResponse): Promise<void> {
  response.writeHead(status, { ...headers, ...(body instanceof Uint8Array ? { 'content-length': body.length } : {}) });
  if (response.req.method === 'HEAD') response.end();
  else if (body instanceof Uint8Array) response.end(body);
  else await sendParts(response, body);
}

function requestOf(request: IncomingMessage, proxies: TrustedProxies | undefined): PageRequest {
  const { authorization, cookie, 'content-type': contentType } = request.headers;
  const peer = { address: remoteAddressOf(request.socket), isEncrypted: 'encrypted' in request.socket };
  return {
    method: request.method ?? 'GET',
    url: request.url ?? '/',
    authorization,
    cookie,
    contentType,
    ...(proxies?.browserOf(peer, request.headers) ?? peer),
    body: (maxBytes) => bodyOf(request, maxBytes),
  };
}

async function bodyOf(request: IncomingMessage, maxBytes: number): Promise<Uint8Array | null> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  // Otherwise the connection would end with the loop, before the refusal is sent.
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > maxBytes) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** An error in the middle ends the connection, so that the browser does not take the beginning for all of it. */
async function sendParts(response: ServerResponse, parts: AsyncIterable<Uint8Array>): Promise<void> {
  try {
    for await (const part of parts) {
      if (response.destroyed) return;
      // A slow reader must not fill the memory.
      if (!response.write(part)) await writable(response);
    }
    response.end();
  } catch {
    response.destroy();
  }
}

function writable(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const settled = (): void => {
      response.off('drain', settled);
      response.off('close', settled);
      resolve();
    };
    response.on('drain', settled);
    response.on('close', settled);
  });
}
