/**
 * HTTP servers that answer every request, also one that they cannot read. A proxy takes a server for dead if it closes
 * a connection without an answer, and then refuses all its clients for a while.
 */

import type { IncomingMessage, RequestListener, Server, ServerOptions, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { httpModule } from './http-module.ts';
import { realTimers } from './real-time.ts';
import { TLS_RECORD } from './tls-port.ts';

/**
 * Time for the rest of a refused request. Closing before its end resets the connection, and many clients would then
 * miss the answer.
 */
const LINGER_MS = 2_000;
const HEADERS = {
  'content-type': 'application/problem+json',
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  connection: 'close',
} as const;

interface Fault {
  readonly status: number;
  readonly detail: string;
}

const BAD_URL: Fault = {
  status: 400,
  detail: 'the URL has a character that must be escaped: write %20 for a space, and %C3%BC for ü',
};
const NO_HOST: Fault = { status: 400, detail: 'the request needs the header Host' };
const LONG_BODY: Fault = {
  status: 400,
  detail: 'the body is longer than its Content-Length: count bytes, not characters',
};
const NO_PROXY: Fault = { status: 400, detail: 'this port is no proxy, and takes no CONNECT' };
const TOO_SLOW: Fault = {
  status: 408,
  detail: 'the request has not arrived in time: check its Content-Length, and send it without pauses',
};
const EXPECTATION: Fault = { status: 417, detail: 'the header Expect can only be 100-continue' };

interface ClientError extends NodeJS.ErrnoException {
  /** Of the parser's errors. */
  readonly reason?: string;
  readonly rawPacket?: Buffer;
}

/** @param onTimeout called with a socket that is closed because its request has not arrived in time */
export function createHttpServer(
  options: ServerOptions,
  serve: RequestListener,
  onTimeout?: (socket: Socket) => void,
): Server {
  const { createServer, maxHeaderSize } = httpModule();
  /** The last response of each connection, until it is sent. */
  const pending = new WeakMap<Socket, ServerResponse>();
  /** The parser repeats its error for each further chunk. */
  const refused = new WeakSet<Socket>();

  // Node's own answer to a missing Host gives no reason.
  const server = createServer({ ...options, requireHostHeader: false }, (request, response) => {
    const { socket } = request;
    pending.set(socket, response);
    response.once('close', () => pending.get(socket) === response && pending.delete(socket));
    if (request.httpVersion === '1.1' && request.headers.host === undefined) respond(response, NO_HOST);
    else serve(request, response);
  });

  server.on('checkExpectation', (_, response: ServerResponse) => respond(response, EXPECTATION));
  server.on('connect', (_, socket: Socket) => endWith(socket, NO_PROXY));
  server.on('clientError', (error: ClientError, socket: Socket) => {
    if (refused.has(socket)) return;
    refused.add(socket);
    const fault = faultOf(error, options.maxHeaderSize ?? maxHeaderSize);
    if (fault === TOO_SLOW) onTimeout?.(socket);
    if (fault === null || socket.bytesRead === 0) socket.destroy();
    else refuse(socket, fault, pending.get(socket));
  });
  return server;
}

/** @returns null if the connection is broken, or its client speaks TLS and could not read an answer */
function faultOf({ code = '', reason, rawPacket }: ClientError, maxHeaderBytes: number): Fault | null {
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') return TOO_SLOW;
  if (!code.startsWith('HPE_') || (code === 'HPE_INVALID_METHOD' && rawPacket?.[0] === TLS_RECORD)) return null;
  // After a space in the URL, the parser expects the constant `HTTP/`.
  if (code === 'HPE_INVALID_URL' || code === 'HPE_INVALID_CONSTANT') return BAD_URL;
  if (code === 'HPE_HEADER_OVERFLOW')
    return {
      status: 431,
      detail: `the URL and the headers have more than ${maxHeaderBytes} bytes: leave out large ones, such as cookies`,
    };
  return { status: 400, detail: `the request is not valid HTTP/1.1: ${reason ?? code}` };
}

/**
 * A refusal means that nothing was done, so it must not take the place of the answer to a request that is being served.
 */
function refuse(socket: Socket, fault: Fault, pending: ServerResponse | undefined): void {
  if (pending === undefined) {
    // After a timeout the parser still works, and would pass the rest of the request on.
    if (fault === TOO_SLOW) abortWith(socket, fault);
    else endWith(socket, fault);
    return;
  }

  const { req: request } = pending;
  const isNext = pending.socket !== null && !pending.headersSent;
  if (isNext && (!request.complete || (fault.status === 400 && hasUnreadBody(request)))) {
    abortWith(socket, request.complete ? LONG_BODY : fault);
    request.destroy();
  } else if (request.complete && fault !== TOO_SLOW) pending.once('close', () => endWith(socket, fault));
  else socket.destroy();
}

const hasUnreadBody = (request: IncomingMessage): boolean =>
  request.readableFlowing === null && request.readableLength > 0;

function endWith(socket: Socket, fault: Fault): void {
  if (!socket.writable) return;
  const timer = realTimers.setTimer(LINGER_MS, () => socket.destroy());
  socket.once('close', () => realTimers.clearTimer(timer));
  socket.resume().end(answerOf(fault));
}

function abortWith(socket: Socket, fault: Fault): void {
  if (socket.writable) socket.write(answerOf(fault));
  socket.destroy();
}

function respond(response: ServerResponse, fault: Fault): void {
  response.writeHead(fault.status, HEADERS).end(bodyOf(fault));
}

function answerOf(fault: Fault): string {
  const body = bodyOf(fault);
  const headers = Object.entries({ ...HEADERS, 'content-length': Buffer.byteLength(body) }).map(
    ([name, value]) => `${name}: ${value}`,
  );
  return [`HTTP/1.1 ${fault.status} ${httpModule().STATUS_CODES[fault.status]}`, ...headers, '', body].join('\r\n');
}

/** In the form of the errors for jobs. */
const bodyOf = ({ status, detail }: Fault): string => `${JSON.stringify({ status, code: 'BAD_REQUEST', detail })}\n`;
