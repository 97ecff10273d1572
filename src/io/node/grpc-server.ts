import {
  constants,
  type IncomingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Stream,
  type ServerOptions,
} from 'node:http2';
import type { Socket } from 'node:net';
import { Admission } from '../admission.ts';
import { type GrpcBounds, GrpcError, type GrpcMethod, GrpcStatus } from '../grpc.ts';
import type { PortTls } from '../net.ts';
import { Http2Call } from './grpc-call.ts';
import { GrpcConnection } from './grpc-connection.ts';
import { containErrors, remoteAddressOf } from './sockets.ts';
import { behindTls } from './tls-port.ts';

/**
 * Bytes that a client may send before it must wait for this server to read them: for each call, and for all of a
 * connection.
 */
const CALL_WINDOW_BYTES = 1024 * 1024;
const CONNECTION_WINDOW_BYTES = 8 * CALL_WINDOW_BYTES;
/**
 * Memory of one connection for headers and unread data, in MB. Node refuses further calls above it; its default is 10.
 */
const MAX_CONNECTION_MEMORY_MB = 64;
/**
 * Cancelled calls above this rate end their connection. With Node's default of 1,000 and then 33 a second, a client
 * whose calls time out during an election would lose all its other calls, too.
 */
const CANCELS = { burst: 100_000, perSecond: 10_000 };
/**
 * Running methods of a connection, in multiples of its open calls. Otherwise a client could pile up work by cancelling
 * its calls.
 */
const METHODS_PER_CALL = 2;

export interface GrpcServer {
  accept(socket: Socket): void;
  /** Accepts no further calls on the present connections, and resolves when the others have ended. */
  drain(): Promise<void>;
  /** Ends all calls. */
  close(): void;
}

/**
 * Serves gRPC over HTTP/2.
 * @param methods by path: `/package.Service/Method`
 * @param onError called with each error that is not a GrpcError: a bug
 */
export function grpcServer(
  methods: ReadonlyMap<string, GrpcMethod>,
  bounds: GrpcBounds,
  onError: (error: unknown) => void,
  tls?: PortTls,
): GrpcServer {
  const connections = new Set<GrpcConnection>();
  const admission = new Admission(bounds.maxUnauthenticated);
  const options: ServerOptions = {
    maxSessionMemory: MAX_CONNECTION_MEMORY_MB,
    streamResetBurst: CANCELS.burst,
    streamResetRate: CANCELS.perSecond,
    settings: { maxConcurrentStreams: bounds.maxCalls, initialWindowSize: CALL_WINDOW_BYTES, enablePush: false },
  };
  const serve = (socket: Socket): void => {
    const remoteAddress = remoteAddressOf(socket);
    const session = performServerHandshake(socket, options);
    const unauthenticated = admission.enter(() => socket.destroy());
    const connection = new GrpcConnection(session, remoteAddress, unauthenticated, bounds.idleMs);
    connections.add(connection);
    session.once('close', () => connections.delete(connection));
    session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    session.on('stream', (stream, headers) => serveCall(stream, headers, connection, { methods, bounds, onError }));
  };
  return {
    accept: behindTls(serve, tls, { protocols: ['h2'] }),
    close: () => {
      for (const connection of connections) connection.destroy();
    },
    drain: async () => {
      for (const connection of connections) connection.retire();
      await Promise.all([...connections].map(({ closed }) => closed));
    },
  };
}

interface Service {
  readonly methods: ReadonlyMap<string, GrpcMethod>;
  readonly bounds: GrpcBounds;
  readonly onError: (error: unknown) => void;
}

/** Runs the method that a new stream names, or refuses the call. */
function serveCall(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  connection: GrpcConnection,
  service: Service,
): void {
  const { methods, bounds, onError } = service;
  containErrors(stream);
  connection.opened(stream);
  const call = new Http2Call(stream, headers, bounds.maxRequestBytes, connection);
  if (connection.runningMethods >= METHODS_PER_CALL * bounds.maxCalls || !call.open()) {
    // An answer would leave the stream open. Clients report this code as RESOURCE_EXHAUSTED.
    stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    return;
  }
  const path = headers[':path'] ?? '';
  const method = methods.get(path);
  if (method === undefined) {
    call.fail(new GrpcError(GrpcStatus.unimplemented, `this server has no method ${path}`));
    return;
  }
  const failed = (error: unknown): void => {
    if (!(error instanceof GrpcError) && !stream.destroyed) onError(error);
    call.fail(
      error instanceof GrpcError
        ? error
        : new GrpcError(GrpcStatus.internal, 'the server failed; its log has the reason'),
    );
  };
  connection.runningMethods++;
  void call
    .serve(method)
    .catch(failed)
    .then(() => connection.runningMethods--);
}
