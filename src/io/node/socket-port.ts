import { createServer, type Server, type Socket } from 'node:net';
import type { Clock, Timer } from '../clock.ts';
import { listenerOf } from './sockets.ts';

const RETRY_MS = 1_000;

/** A TCP connection from which nothing was read yet. */
export type AcceptedSocket = Socket;

export interface SocketPortOptions {
  readonly host: string;
  readonly port: number;
  readonly clock: Clock;
  /** The sockets will move to another thread. They are paused, because one from which a byte was read cannot move. */
  readonly isForOtherThread: boolean;
  /** Becomes the owner of the socket. */
  readonly accept: (socket: AcceptedSocket) => void;
  /** The port cannot be opened, for example because another program uses it. It is tried again until it is free. */
  readonly onBlocked: (error: Error) => void;
}

/** A port that only accepts connections. It stays open while their server starts, ends or starts again. */
export class SocketPort {
  readonly #options: SocketPortOptions;
  #server: Server | null = null;
  #isClosed = false;
  #timer: Timer | null = null;

  private constructor(options: SocketPortOptions) {
    this.#options = options;
  }

  static async open(options: SocketPortOptions): Promise<SocketPort> {
    const port = new SocketPort(options);
    await port.#listen(options.onBlocked);
    return port;
  }

  /** Accepted connections stay open. Safe to repeat. */
  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) this.#options.clock.clearTimer(this.#timer);
    this.#timer = null;
    this.#server?.close();
    this.#server = null;
  }

  async #listen(onBlocked?: SocketPortOptions['onBlocked']): Promise<void> {
    const { host, port, clock, isForOtherThread, accept } = this.#options;
    const server = createServer({ pauseOnConnect: isForOtherThread, noDelay: true }, accept);
    try {
      await listenerOf(server, host, port);
      this.#server = server;
    } catch (error) {
      onBlocked?.(error as Error);
      this.#timer = clock.setTimer(RETRY_MS, () => void this.#listen());
    }
    if (this.#isClosed) this.close();
  }
}
