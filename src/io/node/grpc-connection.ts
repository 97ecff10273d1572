import type { ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import type { UnauthenticatedConnection } from '../admission.ts';

/** One HTTP/2 connection, from a client or from a proxy: its open calls, its pings and its end. */
export class GrpcConnection {
  readonly remoteAddress: string;
  /** null after a call was admitted. */
  unauthenticated: UnauthenticatedConnection | null;
  /** Methods that have not returned. They may outlast their calls, if the client cancels these. */
  runningMethods = 0;
  /** Resolves when the connection has ended, whatever the reason. */
  readonly closed: Promise<void>;
  readonly #session: ServerHttp2Session;
  readonly #idleMs: number;
  #openCalls = 0;
  /** The connection ended before all its calls were answered. */
  #isBroken = false;
  #isProbed = false;
  #isPingSent = false;
  /** Callers that need a later ping than the one on its way. */
  #waiting: ((isAnswered: boolean) => void)[] = [];

  constructor(
    session: ServerHttp2Session,
    remoteAddress: string,
    unauthenticated: UnauthenticatedConnection,
    idleMs: number,
  ) {
    this.remoteAddress = remoteAddress;
    this.unauthenticated = unauthenticated;
    this.#session = session;
    this.#idleMs = idleMs;
    this.closed = new Promise((resolve) => session.once('close', resolve));
    session.once('close', () => this.unauthenticated?.leave());
    // A broken connection ends its calls, and the client sees it too.
    session.on('error', () => session.destroy());
    session.on('timeout', () => this.#silent());
    session.setTimeout(idleMs);
  }

  /** Counts a call until its stream closes. */
  opened(stream: ServerHttp2Stream): void {
    this.#openCalls++;
    stream.once('close', () => {
      this.#isBroken ||= this.#session.destroyed && stream.sentTrailers === undefined;
      this.#openCalls--;
    });
  }

  /**
   * Resolves with false if the connection breaks before the other side has read all that was sent so far. Call it when
   * a call has closed.
   *
   * A proxy may close a connection as soon as its last call is complete, without answering a ping. That is no loss, and
   * nothing tells it from one. So only a connection that ends with open calls counts as broken. One from a client has
   * its telemetry stream open.
   */
  async wasRead(): Promise<boolean> {
    if (this.#openCalls > 0 && (await this.#ping())) return true;
    // The streams of a lost connection close after its pings have failed. A retired one refuses pings, but is not
    // broken.
    if (this.#session.destroyed) await this.closed;
    return !this.#isBroken;
  }

  /**
   * Asks the other side to make further calls on another connection. Open calls continue for any time, and then the
   * connection closes.
   */
  retire(): void {
    this.#session.close();
  }

  destroy(): void {
    this.#session.destroy();
  }

  /**
   * Nothing was sent or received for the idle time. An open stream may be silent for ever, since its client's other
   * calls take other connections after retire() and behind a proxy. So its connection stays as long as the other side
   * answers.
   */
  #silent(): void {
    if (this.#openCalls === 0 || this.unauthenticated !== null || this.#isProbed || this.#session.destroyed) {
      this.destroy();
      return;
    }
    this.#isProbed = true;
    this.#session.setTimeout(this.#idleMs);
    // Settings are acknowledged like a ping, and Node also sends them after retire().
    this.#session.settings({}, (error) => {
      if (error === null) this.#isProbed = false;
    });
  }

  /** Simultaneous calls share a ping. */
  #ping(): Promise<boolean> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      if (!this.#isPingSent) this.#sendPing();
    });
  }

  #sendPing(): void {
    const asked = this.#waiting;
    this.#waiting = [];
    const answered = (isAnswered: boolean): void => {
      this.#isPingSent = false;
      for (const resolve of asked) resolve(isAnswered);
      if (this.#waiting.length > 0) this.#sendPing();
    };
    this.#isPingSent = true;
    // A closed connection throws. If it is lost now, the callback gets an error.
    if (this.#session.destroyed) answered(false);
    else this.#session.ping((error) => answered(error === null));
  }
}
