import { setTimeout as sleep } from 'node:timers/promises';

interface Client {
  startup(): Promise<void>;
  shutdown(): Promise<void>;
}

/** A start also waits for the broker's settings, without a limit of its own. */
const START_TIMEOUT_MS = 20_000;
/** Time without a successful call after which another broker is tried. */
const AWAY_MS = 10_000;
/** After a failed call. Without a connection, calls fail at once, and the client tries to connect only now and then. */
const PAUSE_MS = 1_000;

/**
 * Keeps one of RocketMQ's clients connected. The client for Node.js knows only one broker. If that one is away for
 * long, a new client is made for the next broker, as a supervisor would restart a program with another address.
 */
export class ConnectedClient<T extends Client> {
  readonly #make: (endpoints: string) => T;
  readonly #brokers: readonly string[];
  #at: number;
  #client: Promise<T>;
  /** null: none is connected. */
  #connected: T | null = null;
  #okMs = performance.now();

  /** @param first index of the broker to begin with */
  constructor(brokers: readonly string[], first: number, make: (endpoints: string) => T) {
    this.#brokers = brokers;
    this.#at = first;
    this.#make = make;
    this.#client = this.#started();
  }

  /** Resolves when a broker has accepted the client. */
  get(): Promise<T> {
    return this.#client;
  }

  /** Reports a successful call. */
  worked(): void {
    this.#okMs = performance.now();
  }

  /** Reports a failed call, and waits a moment. */
  async failed(client: T): Promise<void> {
    await sleep(PAUSE_MS);
    // Another caller may have replaced the client.
    if (performance.now() - this.#okMs < AWAY_MS || this.#connected !== client) return;
    this.#connected = null;
    this.#client = this.#started();
    end(client);
  }

  async close(): Promise<void> {
    end(await this.#client);
  }

  async #started(): Promise<T> {
    for (;;) {
      const client = this.#make(this.#brokers[this.#at++ % this.#brokers.length] as string);
      const isStarted = client.startup().then(
        () => true,
        () => false,
      );
      if (await Promise.race([isStarted, sleep(START_TIMEOUT_MS, false)])) {
        this.worked();
        this.#connected = client;
        return client;
      }
      end(client);
      await sleep(PAUSE_MS);
    }
  }
}

/** Doesn't wait: the broker may be away, and the client would wait for it. */
function end(client: Client): void {
  client.shutdown().catch(() => undefined);
}
