import { randomInt } from 'node:crypto';
import { get as getEncrypted } from 'node:https';
import { createServer, type Server } from 'node:net';
import { httpModule } from '../../io/node/http-module.ts';

/** The port of the dashboard on 127.0.0.1: one below the first port of a local cluster. */
export const DASHBOARD_PORT = 7459;
/** Distance between the client ports of two replicas in a local cluster. */
export const PORT_STRIDE = 10;
const PORTS_USED = 5;
/**
 * A replica leaves this port unused. Listening on it keeps other processes from choosing the replica's ports while it
 * is down.
 */
const RESERVATION_OFFSET = 8;
/** Below the ephemeral port range, so that outgoing connections do not take a port between the check and its use. */
const FIRST_PORT = 15_000;
const LAST_PORT = 32_000;
const MAX_TRIES = 50;

/** Finds a base port whose block for `replicas` replicas is free, and reserves the block until this process ends. */
export async function freeBasePort(host: string, replicas: number): Promise<number> {
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const base = randomInt(FIRST_PORT / PORT_STRIDE, (LAST_PORT - replicas * PORT_STRIDE) / PORT_STRIDE) * PORT_STRIDE;
    if (await reserveBlock(host, base, replicas)) return base;
  }
  throw new Error(
    `found no free block of ports between ${FIRST_PORT} and ${LAST_PORT} in ${MAX_TRIES} attempts; choose one with --base-port`,
  );
}

export async function blockIsFree(host: string, base: number, replicas: number): Promise<boolean> {
  for (let replica = 0; replica < replicas; replica++) {
    for (let offset = 0; offset < PORTS_USED; offset++) {
      if (!(await portIsFree(host, base + replica * PORT_STRIDE + offset))) return false;
    }
  }
  return true;
}

/** @returns false, and reserves nothing, if a part of the block is reserved or in use */
export async function reserveBlock(host: string, base: number, replicas: number): Promise<boolean> {
  const ports = Array.from({ length: replicas }, (_, replica) => base + replica * PORT_STRIDE + RESERVATION_OFFSET);
  const held = (await Promise.all(ports.map((port) => occupy(host, port)))).filter((server) => server !== null);
  const isFree = held.length === replicas && (await blockIsFree(host, base, replicas));
  for (const server of held) {
    if (isFree) server.unref();
    else server.close();
  }
  return isFree;
}

async function portIsFree(host: string, port: number): Promise<boolean> {
  const probe = await occupy(host, port);
  if (probe !== null) await new Promise((resolve) => probe.close(resolve));
  return probe !== null;
}

/** @returns null if the port is in use */
function occupy(host: string, port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.on('error', () => resolve(null));
    server.listen(port, host, () => resolve(server));
  });
}

/** @returns null when there is no answer in time */
export function httpGet(
  url: string,
  timeoutMs: number,
  headers: Readonly<Record<string, string>> = {},
): Promise<{ status: number; text: string } | null> {
  return new Promise((resolve) => {
    const isEncrypted = url.startsWith('https:');
    // Replicas of a local cluster are known by their ports, and their certificate may be valid for other names.
    const options = {
      timeout: timeoutMs,
      agent: false,
      headers,
      ...(isEncrypted && { rejectUnauthorized: false }),
    } as const;
    const request = (isEncrypted ? getEncrypted : httpModule().get)(url, options, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        text += chunk;
      });
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
      response.on('error', () => resolve(null));
    });
    request.on('timeout', () => request.destroy());
    request.on('error', () => resolve(null));
    request.on('close', () => resolve(null));
  });
}
