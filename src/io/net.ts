import type { HttpRoutes } from './node/http-routes.ts';

/** A byte stream between two replicas. No callback is called after onClose. */
export interface StreamConnection {
  readonly remoteAddress: string;
  /**
   * Only the two ends of an encrypted connection know these bytes, and each connection has others. If both ends have
   * the same ones, no process relays the connection. Missing: the connection is not encrypted.
   */
  readonly binding?: Uint8Array | undefined;
  /** Bytes that write() accepted and that were not passed to the operating system yet. */
  readonly bufferedBytes: number;
  /**
   * Queues `bytes`, which must not change until `onFlushed` is called. If the connection ends first, only onClose is
   * called.
   */
  write(bytes: Uint8Array, onFlushed?: () => void): void;
  /** Ends the connection at once and drops unsent bytes. onClose follows. */
  destroy(): void;
}

export interface StreamHandlers {
  onOpen?(connection: StreamConnection): void;
  /** `bytes` is valid only during the call. */
  onData(connection: StreamConnection, bytes: Uint8Array): void;
  /**
   * @param reset the other process is known to have ended or refused the connection, and is not only silent. Allows an
   * early election
   */
  onClose(connection: StreamConnection, reset: boolean): void;
}

/** The other end of an encrypted connection. */
export interface TlsPeer {
  /**
   * Whether the peer has shown a certificate that is valid for one of these DNS names and was issued by a CA of
   * `TlsKeys.clientCa`. Wildcards in the certificate do not count.
   * @param dnsNames in lower case
   */
  holds(dnsNames: readonly string[]): boolean;
  /** The names for which holds() is true, at most 100. Call it while the connection is open. Missing: none. */
  dnsNames?(): readonly string[];
}

/**
 * A connection with whole frames between a client and a broker (a WebSocket in Node). No callback is called after
 * onClose.
 */
export interface FrameConnection {
  readonly remoteAddress: string;
  /** The header X-Forwarded-For of an accepted connection. Any client can write it. */
  readonly forwardedFor?: string | undefined;
  /** The handshake of an accepted connection had a header that proxies add. */
  readonly isForwarded?: boolean;
  /** Missing: the connection is not encrypted. */
  readonly tls?: TlsPeer | undefined;
  readonly bufferedBytes: number;
  /** Grows while bytes arrive, also within a frame. Missing: this network delivers only whole frames. */
  readonly receivedBytes?: number;
  /** Queues one frame. `frame` must not change until `onFlushed`. */
  send(frame: Uint8Array, onFlushed?: () => void): void;
  /** Stops reading until resume(), for backpressure. */
  pause(): void;
  resume(): void;
  /** Sends all queued frames, then closes. */
  close(): void;
  destroy(): void;
  /** Ends the limit `maxUnauthenticatedFrameBytes`. Missing: this network has no such limit. */
  admit?(): void;
}

/** See FrameHandlers.isPatient. */
export const PATIENT_DIAL_MS = 30_000;

export interface FrameHandlers {
  /**
   * An accepted connection is closed when a frame is longer, until FrameConnection.admit() is called. This limits the
   * memory that unidentified clients can use.
   */
  readonly maxUnauthenticatedFrameBytes?: number;
  /**
   * The dialled address may lead to another broker each time, so the network may dial it again while there is no
   * answer.
   */
  readonly mayBeBalanced?: boolean;
  /**
   * The last dial of this address ran out of time, so this one gets PATIENT_DIAL_MS. A broker that is starved of
   * processor time would otherwise spend all of it on handshakes that their clients have given up.
   */
  readonly isPatient?: boolean;
  onOpen?(connection: FrameConnection): void;
  /** The callee owns the frame and may keep views of it. */
  onFrame(connection: FrameConnection, frame: Uint8Array): void;
  /** @param reason text for the user, if the reason is known: "connection refused" */
  onClose(connection: FrameConnection, reason?: string, kind?: DialFailureKind): void;
}

/** absent: nothing listens at the address. unverified: a server answers there, but has not proved who it is. */
export type DialFailureKind = 'absent' | 'unverified' | 'other';

/** full: too many sockets. silent: no handshake in time. page: the connection came from a web page in a browser. */
export type SocketRefusal = 'full' | 'silent' | 'page';

/** Limits for the sockets of a frame listener. */
export interface SocketBounds {
  /** Maximum number of sockets, including open connections. Further ones are closed at once. */
  readonly maxSockets: number;
  /** A socket that has not finished its handshake after this time is closed. */
  readonly handshakeMs: number;
  /** Called when a socket was refused. */
  readonly onRefused: (reason: SocketRefusal, address: string) => void;
  /** The answer to the HTTP check of a load balancer. Default: ready. */
  readonly isReady?: (() => boolean) | undefined;
  /** Default: each request without an upgrade is taken for such a check. */
  readonly httpRoutes?: HttpRoutes | undefined;
}

/** Certificate and private key of a port, as PEM texts. */
export interface TlsKeys {
  /** The broker's own certificate, then those of intermediate CAs. */
  readonly cert: string;
  readonly key: string;
  /** CAs of client certificates. Missing: clients are not asked for a certificate. */
  readonly clientCa?: string;
}

/** TLS of a port. */
export interface PortTls {
  /** optional: the port also accepts plaintext. The first byte of a connection tells the two apart. */
  readonly mode: 'optional' | 'required';
  /** The keys for the next handshake. Another object means other keys. */
  keys(): TlsKeys;
  /** A connection without TLS was accepted. @returns a function to call when it has ended */
  acceptedPlain(): () => void;
  /** Called when a connection was closed before it was encrypted. */
  refused(address: string, reason: string): void;
}

/** Ports with TLS; the others have none. */
export interface NetTls {
  /** For listenFrames(). */
  readonly clients?: PortTls | undefined;
  /**
   * For listenStream() and dialStream(). If it is optional, a peer that does not answer to TLS is dialled without it.
   */
  readonly peers?: PortTls | undefined;
  /**
   * For dialFrames(): certificates of brokers or of their CAs, as PEM texts or paths. Missing: the network's own choice
   * stays.
   */
  readonly trusted?: readonly string[] | undefined;
}

export interface Listener {
  /** The bound port. It is chosen by the system when port 0 was requested. */
  readonly port: number;
  /** Stops listening, and leaves the accepted connections open. Only real ports have it. */
  stopAccepting?(): Promise<void>;
  /** Stops listening and destroys the connections it accepted. */
  close(): Promise<void>;
}

/** A datagram arrives whole or not at all. It may arrive late or twice. */
export interface DatagramSocket {
  /** The bound port. It is chosen by the system when port 0 was requested. */
  readonly port: number;
  /**
   * Sends `bytes` (at most MAX_DATAGRAM_BYTES), which the caller may reuse after the call. `host` may be a name, which
   * the implementation resolves again regularly. A datagram that cannot be sent is dropped without an error.
   */
  send(bytes: Uint8Array, host: string, port: number): void;
  close(): Promise<void>;
}

/** @param bytes valid only during the call @param host the sender's address, in the form that send() takes */
export type DatagramHandler = (bytes: Uint8Array, host: string, port: number) => void;

/**
 * A datagram of this size fits into one Ethernet frame with IPv6, UDP and tunnel headers, so that it is not fragmented.
 */
export const MAX_DATAGRAM_BYTES = 1_400;

/** Knows addresses of names that the name server may not have yet. */
export interface AddressHints {
  /** @param resolved the name server's last answer, which may be empty @returns the IP addresses to try, in order */
  addressesOf(host: string, port: number, resolved: readonly string[]): readonly string[];
}

/** Access to the network. */
export interface Net {
  listenDatagrams(host: string, port: number, onDatagram: DatagramHandler): Promise<DatagramSocket>;
  listenStream(host: string, port: number, accept: (connection: StreamConnection) => StreamHandlers): Promise<Listener>;
  /** Never throws: a failed dial ends in onClose. */
  dialStream(host: string, port: number, handlers: StreamHandlers): StreamConnection;
  /** @param maxFrameBytes a longer frame closes the connection. @param bounds default: none */
  listenFrames(
    host: string,
    port: number,
    maxFrameBytes: number,
    accept: (connection: FrameConnection) => FrameHandlers,
    bounds?: SocketBounds,
  ): Promise<Listener>;
  /** @param url ws://host:port, or wss://host:port for TLS. Never throws: a failed dial ends in onClose. */
  dialFrames(url: string, maxFrameBytes: number, handlers: FrameHandlers): FrameConnection;
  /** Returns this network with TLS on its ports. Missing: it has no TLS. */
  withTls?(tls: NetTls): Net;
  /** Returns this network with hints for all its dials to names. Missing: it resolves no names. */
  withHints?(hints: AddressHints): Net;
}
