import type { IncomingMessage } from 'node:http';
import type { LookupFunction } from 'node:net';
import type { WebSocket } from 'ws';
import { PATIENT_DIAL_MS } from '../net.ts';
import { realTimers } from './real-time.ts';

export interface Race {
  /** Time after which a dial that has no answer gets another one beside it. */
  readonly everyMs: number;
  readonly maxDials: number;
}

/**
 * A load balancer may have given the first dial to a broker that is frozen, and gives the next one to another. All
 * begin within the 3 s that commands and requests wait. With one of three brokers silent, one race in 243 meets it
 * each time.
 */
export const BALANCED_RACE: Race = { everyMs: 500, maxDials: 5 };
/** A patient dial may wait at an address that the broker has left, or for a lost packet that the kernel seldom repeats. */
export const PATIENT_RACE: Race = { everyMs: 5_000, maxDials: PATIENT_DIAL_MS / 5_000 };

/**
 * Dials an address again while the first dial has no answer. The first dial that is answered wins. If none is, the
 * first one's failure ends the race.
 * @param won called if a later dial wins, before its 'open' event. The first one has lost its listeners by then
 */
export function raceDials(
  { everyMs, maxDials }: Race,
  first: WebSocket,
  dial: () => WebSocket,
  won: (ws: WebSocket, response: IncomingMessage) => void,
): void {
  const dials = [first];
  const dialAgain = (): void => {
    const ws = dial().on('error', () => {});
    if (dials.push(ws) < maxDials) timer = realTimers.setTimer(everyMs, dialAgain);
    ws.once('upgrade', (response) => {
      decide(ws);
      ws.once('close', end);
      won(ws, response);
    });
  };
  let timer = realTimers.setTimer(everyMs, dialAgain);
  const decide = (winner: WebSocket): void => {
    realTimers.clearTimer(timer);
    for (const loser of dials.filter((ws) => ws !== winner)) {
      loser.removeAllListeners().on('error', () => {});
      // A broker would log a TLS handshake that is given up as a client that distrusts its certificate.
      loser.once('open', () => loser.terminate());
    }
  };
  const end = (): void => {
    realTimers.clearTimer(timer);
    for (const ws of dials) ws.terminate();
  };
  first.once('open', () => decide(first));
  first.once('close', end);
}

/** One lookup for all dials of a race. Each lookup that hangs takes a thread from the whole program. */
export function sharedLookup(): LookupFunction {
  // An import would miss a function that the program has put in its place, such as a cache. Sockets use that one.
  const dns = process.getBuiltinModule('node:dns');
  let answer: Promise<Parameters<Parameters<LookupFunction>[2]>> | undefined;
  return (host, options, callback) => {
    answer ??= new Promise((resolve) => dns.lookup(host, options, (...result) => resolve(result)));
    void answer.then((result) => callback(...result));
  };
}
