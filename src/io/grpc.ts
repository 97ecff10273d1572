/** Status codes of gRPC that a server gives. RocketMQ's own codes are inside its answers. */
export const GrpcStatus = {
  ok: 0,
  cancelled: 1,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  resourceExhausted: 8,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const;
export type GrpcStatus = (typeof GrpcStatus)[keyof typeof GrpcStatus];

/** Ends a call with a status other than `ok`. */
export class GrpcError extends Error {
  readonly status: GrpcStatus;

  constructor(status: GrpcStatus, message: string) {
    super(message);
    this.status = status;
  }
}

/** One call of a client. */
export interface GrpcCall {
  /** `host:port` of the client. */
  readonly remoteAddress: string;
  readonly isEncrypted: boolean;
  /** Time after which the call is ended, in ms from its start; Infinity if the client gave no limit. */
  readonly timeoutMs: number;
  /** Aborted when the call has ended, also because the client gave up or its connection was lost. */
  readonly signal: AbortSignal;
  /**
   * Resolves after the call: with false if the answer has not reached the client, or the proxy in front of it, as far
   * as is known.
   */
  received(): Promise<boolean>;
  /** A field of the call's metadata. `name` is in lower case. */
  metadata(name: string): string | undefined;
  /** The client may use this server: the limits for unauthenticated connections no longer apply. */
  admit?(): void;
}

/** A method gets and returns encoded messages. It throws GrpcError to end the call with a status. */
export type GrpcMethod =
  | { readonly kind: 'unary'; readonly answer: (request: Uint8Array, call: GrpcCall) => Promise<Uint8Array> }
  | {
      readonly kind: 'stream';
      readonly answer: (requests: AsyncIterable<Uint8Array>, call: GrpcCall) => AsyncIterable<Uint8Array>;
    };

export interface GrpcBounds {
  /** Connections on which no call was admitted yet. They also share a limit on memory. */
  readonly maxUnauthenticated: number;
  /** Maximum number of calls of one connection at the same time. Further ones wait at the client. */
  readonly maxCalls: number;
  readonly maxRequestBytes: number;
  /**
   * A connection is closed after this time without traffic, unless it is admitted, has open calls and answers a probe.
   */
  readonly idleMs: number;
}
