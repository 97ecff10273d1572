import { Server, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { hostPort } from '../../base/host-port.ts';
import type { Listener } from '../net.ts';
import { bindTo, plainAddress } from './any-address.ts';
import { realTimers } from './real-time.ts';

/** Maximum number of connections that wait in the kernel until the process accepts them. */
const BACKLOG = 4_096;
/** A port that gets a connection in each turn of the event loop is closed after this many. */
const MAX_CLOSING_TURNS = 100;

/**
 * Makes an error end only this socket or stream: Node ends the process for an 'error' event without a listener. The
 * owner sees 'close'. The listener stays for good, because Node's servers remove theirs when they hand a socket on, as
 * at an HTTP upgrade.
 */
export function containErrors(stream: Duplex): void {
  // An error in a TLS record does not close the socket by itself.
  stream.on('error', () => stream.destroy());
}

/** Makes the callback of a write. The owner of the socket learns of a failed write by 'close'. */
export function afterSuccess(onFlushed: () => void): (error?: Error | null) => void {
  return (error) => {
    if (error === null || error === undefined) onFlushed();
  };
}

/** @returns the bound port; rejects when the address cannot be bound */
function listening(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port, backlog: BACKLOG }, () => {
      server.off('error', reject);
      // After a failed accept (too many open files) the server still listens, and the next one may succeed.
      server.on('error', () => {});
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
}

/**
 * Starts a server. Every port is opened here, so that each accepted socket passes containErrors() before other code
 * sees it.
 * The listener's close() destroys all accepted connections; otherwise it would wait until the peers close them.
 * @param closing called by close() after that, to close what uses the connections
 */
export async function listenerOf(
  server: Server,
  host: string,
  port: number,
  closing: () => void = () => {},
): Promise<Listener> {
  const sockets = new Set<Socket>();
  server.prependListener('connection', (socket: Socket) => {
    containErrors(socket);
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
  });
  const boundPort = await bindTo(host, (address) => listening(server, address, port));
  return {
    port: boundPort,
    stopAccepting: () => stopAccepting(server),
    close: () => {
      for (const socket of sockets) socket.destroy();
      closing();
      return new Promise((resolve) => {
        server.close(() => resolve());
      });
    },
  };
}

/**
 * The kernel resets the connections that wait to be accepted. So the port closes right after a turn that has found
 * none.
 */
async function stopAccepting(server: Server): Promise<void> {
  const turnEnd = (): Promise<void> => new Promise((resolve) => realTimers.defer(resolve));
  let hasAccepted = true;
  server.on('connection', () => {
    hasAccepted = true;
  });

  await turnEnd();
  for (let turns = 0; hasAccepted && turns < MAX_CLOSING_TURNS; turns++) {
    hasAccepted = false;
    await turnEnd();
  }
  // The close() of an HTTP server would also end the connections whose requests are on their way.
  Server.prototype.close.call(server);
}

export function remoteAddressOf(socket: Socket): string {
  const { remoteAddress, remotePort } = socket;
  return remoteAddress === undefined ? 'unknown' : hostPort(plainAddress(remoteAddress), remotePort ?? 0);
}

/** This end of a connection, in the form in which the other end sees it with remoteAddressOf(). */
export function localAddressOf({ localAddress, localPort }: Socket): string {
  return localAddress === undefined ? 'unknown' : hostPort(plainAddress(localAddress), localPort ?? 0);
}
