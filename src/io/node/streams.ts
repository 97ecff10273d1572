import { createConnection, createServer, type Socket } from 'node:net';
import { connect, TLSSocket } from 'node:tls';
import type { AddressHints, Listener, PortTls, StreamConnection, StreamHandlers } from '../net.ts';
import { Corking } from './corking.ts';
import { brokerLookup } from './names.ts';
import { afterSuccess, containErrors, listenerOf, remoteAddressOf } from './sockets.ts';
import { addTls } from './tls-port.ts';

/** Time after which the kernel probes a silent peer. Raft's heartbeats notice it much earlier. */
const KEEP_ALIVE_MS = 10_000;
/** Timeout for a dial without any answer, because a SYN was lost or the host is down. */
const DIAL_TIMEOUT_MS = 2_000;

/**
 * Size of a dialling socket's read buffer. It is reused, while other sockets allocate 64 KB for each read. Measured
 * over loopback, this receives 2 to 3 times as many bytes per second. Node offers it only for sockets that dial, so the
 * side that receives more should dial.
 */
const READ_BUFFER_BYTES = 256 * 1024;

/** Error codes which mean that the other process does not run or has ended. */
const RESET_CODES: ReadonlySet<string | undefined> = new Set(['ECONNRESET', 'ECONNREFUSED', 'EPIPE']);

/** Length and name of the bytes that bind the proofs of two replicas to their connection (RFC 5705). */
const BINDING_BYTES = 32;
const BINDING_LABEL = 'EXPORTER-ledgermq-peer';
/** Several times the number of replicas in a group. Without a limit, silent sockets could use up all descriptors. */
const MAX_HANDSHAKES = 64;
/** The proofs of the replicas take the place of certificates, so any certificate is accepted. */
const PEER_TLS = { minVersion: 'TLSv1.3', rejectUnauthorized: false } as const;

class NodeStream implements StreamConnection {
  #socket: Socket;
  readonly #corking = new Corking();
  #destroyed = false;
  #open = false;
  #onData: StreamHandlers['onData'] | null = null;
  /** Set when the connection is open. */
  binding: Uint8Array | undefined;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  get remoteAddress(): string {
    return remoteAddressOf(this.#socket);
  }

  get bufferedBytes(): number {
    return this.#socket.writableLength;
  }

  write(bytes: Uint8Array, onFlushed?: () => void): void {
    if (this.#socket.destroyed) return;
    this.#corking.cork(this.#socket);
    this.#socket.write(bytes, onFlushed && afterSuccess(onFlushed));
  }

  destroy(): void {
    this.#destroyed = true;
    // What was written before may say why.
    this.#corking.uncork();
    this.#socket.destroy();
  }

  /** `bytes` is valid only during the call. */
  received(bytes: Uint8Array): void {
    if (!this.#socket.destroyed) this.#onData?.(this, bytes);
  }

  /** Call it for a connection that is ready for use. */
  opened(handlers: StreamHandlers): void {
    const socket = this.#socket;
    this.#open = true;
    if (socket instanceof TLSSocket)
      this.binding = socket.exportKeyingMaterial(BINDING_BYTES, BINDING_LABEL, Buffer.alloc(0));
    handlers.onOpen?.(this);
  }

  /** @param withoutTls dials again if the peer is reached, but does not answer to TLS */
  bind(handlers: StreamHandlers, withoutTls?: () => Socket): void {
    const socket = this.#socket;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    let reached = false;
    let reset = false;
    socket.once('connect', () => {
      reached = true;
    });
    socket.once(socket instanceof TLSSocket ? 'secureConnect' : 'connect', () => {
      socket.setTimeout(0);
      this.opened(handlers);
    });
    this.#onData = handlers.onData.bind(handlers);
    // A dialled socket emits no 'data' event; its read buffer's callback calls received().
    socket.on('data', (bytes: Buffer) => this.received(bytes));
    // Replicas never close a stream in an orderly way. If it ends, the kernel closed it because the process ended.
    socket.on('end', () => {
      reset = true;
    });
    socket.on('timeout', () => {
      if (!this.#open) socket.destroy();
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (RESET_CODES.has(error.code)) reset = true;
    });
    socket.on('close', () => {
      if (withoutTls !== undefined && reached && !this.#open && !this.#destroyed) {
        this.#socket = withoutTls();
        this.bind(handlers);
        return;
      }
      const own = this.#destroyed;
      this.#destroyed = true;
      handlers.onClose(this, reset && !own);
    });
  }
}

export async function listenStream(
  host: string,
  port: number,
  accept: (connection: StreamConnection) => StreamHandlers,
  tls?: PortTls,
): Promise<Listener> {
  const server = createServer((socket) => {
    const connection = new NodeStream(socket);
    const handlers = accept(connection);
    connection.bind(handlers);
    connection.opened(handlers);
  });
  if (tls !== undefined) addTls(server, tls, { minVersion: PEER_TLS.minVersion, maxHandshakes: MAX_HANDSHAKES });
  return listenerOf(server, host, port);
}

export function dialStream(
  host: string,
  port: number,
  handlers: StreamHandlers,
  tls?: PortTls['mode'],
  hints?: AddressHints,
): StreamConnection {
  const options = {
    host,
    port,
    timeout: DIAL_TIMEOUT_MS,
    lookup: brokerLookup(port, hints),
    autoSelectFamily: true,
    onread: {
      buffer: Buffer.allocUnsafeSlow(READ_BUFFER_BYTES),
      callback: (sizeBytes: number, buffer: Uint8Array) => {
        connection.received(buffer.subarray(0, sizeBytes));
        return true;
      },
    },
  };
  const dial = (usesTls: boolean): Socket => {
    const socket = usesTls ? connect({ ...options, ...PEER_TLS }) : createConnection(options);
    containErrors(socket);
    return socket;
  };
  const connection = new NodeStream(dial(tls !== undefined));
  connection.bind(handlers, tls === 'optional' ? () => dial(false) : undefined);
  return connection;
}
