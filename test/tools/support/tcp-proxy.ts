import { connect, createServer, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { containErrors, listenerOf } from '../../../src/io/node/sockets.ts';

/**
 * Listens on loopback until the test ends.
 * @param accept gets each connection, and a function that connects to the port `target` for it. Both stay open when the
 * other end closes
 * @returns the proxy's port
 */
export async function tcpProxy(target: number, accept: (client: Socket, dial: () => Socket) => void): Promise<number> {
  const dialled: Socket[] = [];
  const dial = (): Socket => {
    const socket = connect({ host: '127.0.0.1', port: target, allowHalfOpen: true, noDelay: true });
    containErrors(socket);
    dialled.push(socket);
    return socket;
  };
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => accept(client, dial));
  const listener = await listenerOf(server, '127.0.0.1', 0, () => {
    for (const socket of dialled) socket.destroy();
  });
  onTestFinished(() => listener.close());
  return listener.port;
}
