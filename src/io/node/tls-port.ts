import { constants, type X509Certificate } from 'node:crypto';
import type { Server, Socket } from 'node:net';
import { createSecureContext, createServer, type TLSSocket, type TlsOptions, type Server as TlsServer } from 'node:tls';
import { hasFairCapacity } from '../../base/fair-share.ts';
import { hostOf } from '../../base/host-port.ts';
import type { PortTls, TlsKeys, TlsPeer } from '../net.ts';
import { plainAddress } from './any-address.ts';
import { containErrors, remoteAddressOf } from './sockets.ts';

/** First byte of a TLS connection: the record type of its handshake. No other protocol of a broker begins with it. */
export const TLS_RECORD = 0x16;
/** Timeout for the first byte, and again for the handshake. */
const HANDSHAKE_TIMEOUT_MS = 5_000;
/** Checking one name of a certificate decodes all of them, so that checking hundreds would stall a login. */
const MAX_REMEMBERED_NAMES = 100;

export interface TlsPortOptions {
  readonly minVersion?: 'TLSv1.3';
  /** Asks the peer for a certificate if `TlsKeys.clientCa` is set. Browsers would show a dialogue then. */
  readonly asksForCertificate?: boolean;
  /** Application protocols that the server offers (ALPN). Clients of HTTP/2 insist on `h2`. */
  readonly protocols?: string[];
  /** Sent to a peer that does not use TLS on a port that requires it. */
  readonly plainAnswer?: string;
  readonly handshakeMs?: number;
  /** For clients that connect in advance: the timeout for the first byte, whose end is then not reported. */
  readonly idleMs?: number;
  /**
   * Further connections are closed while this many have not finished their handshake. A host with more than half of
   * them cannot use the last tenth. Default: only the server's own limits.
   */
  readonly maxHandshakes?: number;
}

/**
 * Answer to a plaintext HTTP request on a port that requires TLS. No other answer of a broker to a WebSocket client has
 * this status.
 */
export const TLS_REQUIRED_ANSWER =
  'HTTP/1.1 426 Upgrade Required\r\nupgrade: TLS/1.2\r\nconnection: close, upgrade\r\ncontent-type: text/plain\r\n\r\nThis port requires TLS: use wss:// or https://.\n';

/**
 * Puts TLS before the connection listener of a server, which then gets decrypted connections. Call it before the server
 * listens. The server itself still accepts the sockets, so its limits and timeouts stay in force.
 */
export function addTls(server: Server, tls: PortTls, options: TlsPortOptions = {}): void {
  const handlers = server.listeners('connection') as ((socket: Socket) => void)[];
  server.removeAllListeners('connection');
  const entrance = new TlsEntrance(tls, options, (socket) => {
    for (const handler of handlers) handler.call(server, socket);
  });
  server.on('connection', (socket: Socket) => entrance.accept(socket));
}

/**
 * As addTls(), for sockets that were accepted elsewhere.
 * @returns the function that takes them; without `tls` that is `serve`
 */
export function behindTls(
  serve: (socket: Socket) => void,
  tls?: PortTls,
  options: TlsPortOptions = {},
): (socket: Socket) => void {
  if (tls === undefined) return serve;
  const entrance = new TlsEntrance(tls, options, serve);
  return (socket) => entrance.accept(socket);
}

/** Sockets of one port until they are encrypted, or known to be plaintext. */
class TlsEntrance {
  readonly #tls: PortTls;
  readonly #options: TlsPortOptions;
  readonly #handshakeMs: number;
  readonly #serve: (socket: Socket) => void;
  readonly #decrypting: TlsServer;
  /** Remote addresses of sockets that are not served yet. */
  readonly #waiting = new Set<string>();
  #keys: TlsKeys;

  constructor(tls: PortTls, options: TlsPortOptions, serve: (socket: Socket) => void) {
    this.#tls = tls;
    this.#options = options;
    this.#handshakeMs = options.handshakeMs ?? HANDSHAKE_TIMEOUT_MS;
    this.#serve = serve;
    this.#keys = tls.keys();
    this.#decrypting = createServer({
      ...contextOf(this.#keys),
      ...(options.minVersion === undefined ? {} : { minVersion: options.minVersion }),
      ...(options.protocols === undefined ? {} : { ALPNProtocols: options.protocols }),
      handshakeTimeout: this.#handshakeMs,
      requestCert: options.asksForCertificate === true && this.#keys.clientCa !== undefined,
      // A client without a valid certificate can still log in with a password.
      rejectUnauthorized: false,
    });
    this.#decrypting.on('secureConnection', (socket) => {
      containErrors(socket);
      this.#waiting.delete(remoteAddressOf(socket));
      serve(socket);
    });
    this.#decrypting.on('tlsClientError', (error: HandshakeError, socket) => {
      // A closed socket has no address any more. Its 'close' event reports it.
      if (error.code === 'ECONNRESET') return;
      this.#waiting.delete(remoteAddressOf(socket));
      this.#refuse(socket, `the TLS handshake failed: ${error.reason ?? error.message}`);
    });
  }

  accept(socket: Socket): void {
    const remote = remoteAddressOf(socket);
    const address = addressOf(socket);
    const { maxHandshakes, idleMs } = this.#options;
    if (maxHandshakes !== undefined && !hasFairCapacity(this.#waiting.size, this.#waitingFrom(remote), maxHandshakes)) {
      this.#refuse(socket, 'too many connections have not finished their handshake');
      return;
    }
    this.#waiting.add(remote);
    let usesTls = false;
    socket.once('close', () => {
      if (this.#waiting.delete(remote) && usesTls)
        this.#tls.refused(
          address,
          'the client ended the TLS handshake, perhaps because it does not trust the certificate',
        );
    });
    firstByte(socket, idleMs ?? this.#handshakeMs, (byte) => {
      usesTls = byte === TLS_RECORD;
      if (usesTls) {
        this.#decrypt(socket);
        return;
      }
      this.#waiting.delete(remote);
      if (byte !== null) this.#acceptPlain(socket);
      else if (idleMs !== undefined) socket.destroy();
      else this.#refuse(socket, `nothing was received for ${this.#handshakeMs} ms`);
    });
  }

  #waitingFrom(remote: string): number {
    const host = hostOf(remote);
    return [...this.#waiting].filter((each) => hostOf(each) === host).length;
  }

  #decrypt(socket: Socket): void {
    const newest = this.#tls.keys();
    if (newest !== this.#keys) this.#decrypting.setSecureContext(contextOf(newest));
    this.#keys = newest;
    // HTTP servers accept half-open sockets. With one, a client that gave up its handshake would only be noticed after
    // the timeout.
    socket.allowHalfOpen = false;
    this.#decrypting.emit('connection', socket);
  }

  #acceptPlain(socket: Socket): void {
    if (this.#tls.mode === 'optional') {
      socket.once('close', this.#tls.acceptedPlain());
      this.#serve(socket);
      return;
    }
    this.#tls.refused(addressOf(socket), 'the connection does not use TLS, which this port requires');
    if (this.#options.plainAnswer !== undefined) socket.write(this.#options.plainAnswer);
    socket.destroySoon();
  }

  #refuse(socket: Socket, reason: string): void {
    this.#tls.refused(addressOf(socket), reason);
    socket.destroy();
  }
}

/** @throws Error if TLS cannot use the keys, for example because they are too short */
export function checkTlsKeys(keys: TlsKeys): void {
  createSecureContext(contextOf(keys));
}

interface HandshakeError extends NodeJS.ErrnoException {
  /** Of errors from OpenSSL, whose messages also contain addresses in memory. */
  readonly reason?: string;
}

function contextOf({ cert, key, clientCa }: TlsKeys): TlsOptions {
  // A resumed session may show no client certificate. Connections are long, so that resumption would save little.
  const secureOptions = constants.SSL_OP_NO_TICKET;
  return clientCa === undefined ? { cert, key, secureOptions } : { cert, key, ca: clientCa, secureOptions };
}

/**
 * Calls back with the first byte of a connection, which stays to be read, or with null after the timeout. Not called if
 * it ends first.
 */
function firstByte(socket: Socket, timeoutMs: number, callback: (byte: number | null) => void): void {
  const late = (): void => {
    socket.off('readable', arrived);
    callback(null);
  };
  const arrived = (): void => {
    socket.setTimeout(0);
    socket.off('timeout', late);
    const bytes = socket.read() as Buffer | null;
    if (bytes === null) {
      socket.destroy();
      return;
    }
    socket.unshift(bytes);
    callback(bytes[0] as number);
  };
  socket.setTimeout(timeoutMs);
  socket.once('timeout', late);
  socket.once('readable', arrived);
}

/** The remote address without the port, which is arbitrary: equal problems of one host then give equal events. */
function addressOf({ remoteAddress }: Socket): string {
  return remoteAddress === undefined ? 'unknown' : plainAddress(remoteAddress);
}

/**
 * The other end of an accepted connection. A change of a user asks all its connections in one turn, and each check by
 * OpenSSL takes microseconds. So the first call, at the login, reads the names of the certificate for all later ones.
 */
export function peerOf(socket: TLSSocket): TlsPeer {
  let own: readonly string[] | null | undefined;
  return {
    holds: (dnsNames) => {
      if (own === undefined) own = allNamesOf(socket);
      if (own === null) return validNames(certificateOf(socket), dnsNames).length > 0;
      return own.some((name) => dnsNames.includes(name));
    },
    dnsNames: () => {
      const certificate = certificateOf(socket);
      return validNames(certificate, listedNames(certificate).slice(0, MAX_REMEMBERED_NAMES));
    },
  };
}

const certificateOf = (socket: TLSSocket): X509Certificate | undefined =>
  socket.authorized ? socket.getPeerX509Certificate() : undefined;

/**
 * The DNS names for which the peer's certificate is valid, in lower case; null if it lists more than
 * MAX_REMEMBERED_NAMES.
 */
function allNamesOf(socket: TLSSocket): string[] | null {
  const certificate = certificateOf(socket);
  const listed = listedNames(certificate);
  return listed.length > MAX_REMEMBERED_NAMES ? null : validNames(certificate, listed);
}

/** Only candidates, since a name of another kind may contain anything. */
function listedNames(certificate: X509Certificate | undefined): string[] {
  return certificate?.subjectAltName?.match(/(?<=DNS:)[^,]+/g) ?? [];
}

function validNames(certificate: X509Certificate | undefined, names: readonly string[]): string[] {
  // A name that begins with a dot would match every subdomain.
  const exact = names.filter((name) => /^[^.]/.test(name));
  return exact.flatMap(
    (name) => certificate?.checkHost(name, { subject: 'never', wildcards: false })?.toLowerCase() ?? [],
  );
}
