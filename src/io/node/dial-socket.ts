import type { ClientRequestArgs } from 'node:http';
import net, { type Socket, type TcpNetConnectOpts } from 'node:net';
import tls from 'node:tls';

/** As much as Node reads at a time by itself. */
const READ_BYTES = 64 * 1024;
/** A chunk of up to this size is a part of Node's pool, and keeps all of that alive. */
const MAX_POOLED_BYTES = 1024;

/** All sockets of this thread read into it. Each chunk is copied out before the next read. */
let readBuffer: Buffer | null = null;

/**
 * Opens the socket of a WebSocket. It emits 'data' like any other, but more cheaply: by itself, Node makes an
 * ArrayBuffer for each read, and passes it through a stream that schedules a tick. For a short answer that costs more
 * than decoding it.
 * @param request the options of the HTTP request that opens the WebSocket
 */
export function dialSocket(request: ClientRequestArgs, usesTls: boolean): Socket {
  readBuffer ??= Buffer.allocUnsafeSlow(READ_BYTES);
  const buffer = readBuffer;
  const callback = (sizeBytes: number): boolean => {
    const chunk = sizeBytes <= MAX_POOLED_BYTES ? Buffer.allocUnsafe(sizeBytes) : Buffer.allocUnsafeSlow(sizeBytes);
    buffer.copy(chunk, 0, 0, sizeBytes);

    // While the socket is paused or holds earlier bytes, its stream keeps the order.
    if (socket.readableFlowing !== true || socket.readableLength > 0) return socket.push(chunk);
    socket.emit('data', chunk);
    return true;
  };

  // The request's `path` is that of its URL, which a socket would take for a Unix socket.
  const host = request.host ?? '';
  const options = { ...request, path: request.socketPath, onread: { buffer, callback } } as TcpNetConnectOpts;
  // Programs may have replaced these functions, for example to trace connections, so they are not imported by name.
  const socket: Socket = usesTls
    ? tls.connect({ servername: net.isIP(host) === 0 ? host : '', ...options })
    : net.connect(options);
  return socket;
}
