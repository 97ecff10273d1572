import type { Agent, ClientRequest, OutgoingHttpHeaders } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { httpModule } from './http-module.ts';

export interface HttpCall {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  readonly url: URL;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Uint8Array | undefined;
  /** Default: a direct connection, whatever proxy the process uses. */
  readonly agent?: Agent;
  readonly maxBytes: number;
  /** Time without progress after which the call counts as hung. */
  readonly timeoutMs: number;
}

export interface HttpAnswer {
  readonly status: number;
  readonly body: Buffer;
}

/** A transfer of this many bytes counts as progress. */
const STEP_BYTES = 64 * 1024;
/** Socket buffers take megabytes at once, and hide how they drain. They get time to do that at this rate. */
const DRAIN_BYTES_PER_MS = 250;

/**
 * Makes one request and reads its whole answer. Follows no redirect. Rejects with the socket's error, or when a limit
 * is exceeded.
 */
export function httpCall({ method, url, headers, body, agent, maxBytes, timeoutMs }: HttpCall): Promise<HttpAnswer> {
  return new Promise((resolve, reject) => {
    const request = (url.protocol === 'https:' ? httpsRequest : httpModule().request)(url, {
      method,
      headers,
      agent: agent ?? false,
    });
    const beganMs = performance.now();
    let isSending = true;
    let timer: NodeJS.Timeout | undefined;
    const fail = (error: Error): void => {
      isSending = false;
      clearTimeout(timer);
      reject(error);
      request.destroy();
    };
    const allow = (allowedMs: number): void => {
      clearTimeout(timer);
      timer = setTimeout(
        () => fail(new Error(`no answer and no progress for ${Math.round(allowedMs / 1_000)} s`)),
        allowedMs,
      );
    };
    allow(timeoutMs);
    request.on('error', fail);
    request.on('response', (response) => {
      const parts: Buffer[] = [];
      let sizeBytes = 0;
      isSending = false;
      allow(timeoutMs);
      response.on('error', fail);
      response.on('data', (part: Buffer) => {
        if ((sizeBytes % STEP_BYTES) + part.length >= STEP_BYTES) allow(timeoutMs);
        sizeBytes += part.length;
        if (sizeBytes > maxBytes) fail(new Error(`the answer has more than ${maxBytes} bytes`));
        else parts.push(part);
      });
      response.on('end', () => {
        clearTimeout(timer);
        resolve({ status: response.statusCode ?? 0, body: Buffer.concat(parts) });
        // A server may refuse before it has read the body.
        if (!request.writableEnded) request.destroy();
      });
    });
    send(request, body, 0, (sentBytes) => {
      // The slower the link has been, the longer the buffers need.
      if (isSending) allow(timeoutMs + sentBytes / DRAIN_BYTES_PER_MS + (performance.now() - beganMs));
    });
  });
}

function send(
  request: ClientRequest,
  body: Uint8Array | undefined,
  from: number,
  onSent: (sentBytes: number) => void,
): void {
  const to = from + STEP_BYTES;
  if (body === undefined || to >= body.length) request.end(body?.subarray(from));
  else
    request.write(body.subarray(from, to), (error) => {
      if (error) return;
      onSent(to);
      send(request, body, to, onSent);
    });
}
