import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Clock, Timer } from '../clock.ts';
import { listenerOf, localAddressOf, remoteAddressOf } from './sockets.ts';

/** Connections that wait for the server. Further ones are closed. */
const MAX_WAITING = 1_024;
/** A connection that is passed on takes its own descriptor, and one for each end of its link to the server. */
const DESCRIPTORS_EACH = 3;
const RETRY_MS = 1_000;

/** A server that listens on the port until it ends. */
export interface LateServer {
  /** Resolves when the port is free again. */
  readonly ended: Promise<void>;
  /**
   * Connections that come from this process belong to clients that came earlier. Resolves when the server knows it; only then their bytes
   * follow.
   * @param clients address of each client by that of its connection, as `host:port`
   */
  passedOn(clients: ReadonlyMap<string, string>): Promise<void>;
}

export interface LatePortOptions {
  readonly host: string;
  readonly port: number;
  readonly clock: Clock;
  /** File descriptors that the connections which wait for the server may take. */
  readonly maxDescriptors: number;
  /**
   * Starts the server. It must call `free` when it is able to listen, and resolve when it does. If it rejects, the waiting clients are
   * disconnected, and the next client starts it again.
   */
  readonly start: (free: () => Promise<void>) => Promise<LateServer>;
  /** The port cannot be opened, for example because another program uses it. It is tried again until it is free. */
  readonly onBlocked: (error: Error) => void;
}

/**
 * The port of a server that costs much memory, and so runs only from its first client on. Then the server takes over the port. Bytes of
 * connections that came before it are passed on.
 */
export class LatePort {
  readonly #options: LatePortOptions;
  readonly #waiting = new Set<Socket>();
  /** Listens while the server does not run. */
  #server: Server | null = null;
  #accepted = 0;
  #isStarting = false;
  #isBlocked = false;
  #isClosed = false;
  #timer: Timer | null = null;

  private constructor(options: LatePortOptions) {
    this.#options = options;
  }

  static async open(options: LatePortOptions): Promise<LatePort> {
    const port = new LatePort(options);
    await port.#listen();
    return port;
  }

  /** Starts the server before its first client comes. Does nothing if it runs or starts already. */
  start(): void {
    if (this.#server !== null && !this.#isStarting) void this.#start();
  }

  /** Does not end the server. */
  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) this.#options.clock.clearTimer(this.#timer);
    this.#free();
    for (const socket of this.#waiting) socket.destroy();
  }

  async #listen(): Promise<void> {
    const { host, port, clock, onBlocked } = this.#options;
    const server = createServer({ pauseOnConnect: true, noDelay: true, allowHalfOpen: true }, (socket) => this.#accept(socket));
    try {
      await listenerOf(server, host, port);
    } catch (error) {
      if (!this.#isBlocked) onBlocked(error as Error);
      this.#isBlocked = true;
      if (!this.#isClosed) this.#timer = clock.setTimer(RETRY_MS, () => void this.#listen());
      return;
    }
    this.#isBlocked = false;
    this.#server = server;
    if (this.#isClosed) this.#free();
  }

  /** The port is free afterwards. Accepted connections stay open. */
  #free(): void {
    this.#server?.close();
    this.#server = null;
  }

  /** Connections that are not accepted yet would be reset, and Node accepts one in each turn of the event loop. */
  async #freeWhenAccepted(): Promise<void> {
    let seen = -1;
    while (seen !== this.#accepted) {
      seen = this.#accepted;
      // Between two of them, the event loop looks for connections once.
      for (let turns = 0; turns < 2; turns++) await new Promise((resolve) => setImmediate(resolve));
    }
    this.#free();
  }

  #accept(socket: Socket): void {
    this.#accepted++;
    socket.on('error', () => socket.destroy());
    const maxWaiting = Math.min(MAX_WAITING, Math.ceil(this.#options.maxDescriptors / DESCRIPTORS_EACH));
    if (this.#waiting.size >= maxWaiting) {
      socket.destroy();
      return;
    }
    this.#waiting.add(socket);
    socket.once('close', () => this.#waiting.delete(socket));
    this.start();
  }

  async #start(): Promise<void> {
    this.#isStarting = true;
    try {
      const server = await this.#options.start(() => this.#freeWhenAccepted());
      const waiting = [...this.#waiting];
      const links = await Promise.all(waiting.map((socket) => linkFor(socket, this.#options.port)));
      await server.passedOn(new Map(links.map((link, at) => [localAddressOf(link), remoteAddressOf(waiting[at] as Socket)])));
      for (const [at, link] of links.entries()) join(waiting[at] as Socket, link);
      this.#waiting.clear();
      await server.ended;
    } catch {
      // The server has reported why it did not start.
      for (const socket of this.#waiting) socket.destroy();
    }
    this.#isStarting = false;
    if (this.#server === null && !this.#isClosed) await this.#listen();
  }
}

/** Connects to the server. @returns a closed connection if that fails */
function linkFor(socket: Socket, port: number): Promise<Socket> {
  // The client has reached this address, so the server listens on it.
  const link = connect({ host: socket.localAddress ?? 'localhost', port, noDelay: true, allowHalfOpen: true });
  link.on('error', () => link.destroy());
  return new Promise((resolve) => {
    for (const event of ['connect', 'close']) link.once(event, () => resolve(link));
  });
}

function join(socket: Socket, link: Socket): void {
  link.once('close', () => socket.destroy());
  socket.once('close', () => link.destroy());
  if (link.destroyed) socket.destroy();
  else if (socket.destroyed) link.destroy();
  else socket.pipe(link).pipe(socket);
}
