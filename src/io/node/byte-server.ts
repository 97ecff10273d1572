import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { ByteStream, ByteStreamHandlers } from '../byte-stream.ts';
import type { PortTls } from '../net.ts';
import { Corking } from './corking.ts';
import { localAddressOf, remoteAddressOf } from './sockets.ts';
import { behindTls } from './tls-port.ts';

/**
 * Serves TCP connections, with or without TLS.
 * @param idleMs a connection is closed after this time without traffic, also before its first byte: RocketMQ's client
 * for Java 5 connects to its name servers long before it asks them
 * @returns the function that takes an accepted socket
 */
export function byteServer(
  accept: (stream: ByteStream) => ByteStreamHandlers,
  idleMs: number,
  tls?: PortTls,
): (socket: Socket) => void {
  const serve = (socket: Socket): void => {
    const handlers = accept(streamOf(socket));
    socket.setTimeout(idleMs, () => socket.destroy());
    socket.on('data', (bytes: Buffer) => handlers.onData(bytes));
    socket.on('drain', () => handlers.onDrain());
    socket.once('close', () => handlers.onClose());
  };
  return behindTls(serve, tls, { idleMs });
}

function streamOf(socket: Socket): ByteStream {
  const corking = new Corking();
  return {
    remoteAddress: remoteAddressOf(socket),
    localAddress: localAddressOf(socket),
    isEncrypted: socket instanceof TLSSocket,
    get bufferedBytes(): number {
      return socket.writableLength;
    },
    write: (bytes) => {
      if (!socket.writable) return;
      corking.cork(socket);
      socket.write(bytes);
    },
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    end: () => socket.destroySoon(),
    destroy: () => void socket.destroy(),
  };
}
