import { getCompileCacheDir } from 'node:module';
import { Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../../io/clock.ts';
import type { TlsKeys } from '../../io/net.ts';
import type { AcceptedSocket } from '../../io/node/socket-port.ts';
import { within } from '../../io/waits.ts';
import { enlargeYoungGeneration } from '../young-generation.ts';
import type { Protocol } from './gateway.ts';
import type { GatewayCounts } from './gateway-counts.ts';
import type { SigningUser, SigningUsers } from './logins.ts';
import type { FromGateway, GatewayThreadData, ToGateway } from './thread-messages.ts';

export interface GatewayEvents {
  /** The gateway goes on. */
  readonly onFailed: (error: string) => void;
  /** A connection was closed because it broke the rules of TLS or of its protocol. */
  readonly onRefused: (address: string, reason: string) => void;
  /** The gateway has rejected the certificate of a broker. Called for each attempt to connect. */
  readonly onUnverified: (endpoint: string, reason: string) => void;
  /** The thread has ended without being asked. */
  readonly onEnded: (error: string) => void;
}

/** As SigningUsers, in the thread of the broker. */
export interface BrokerUsers {
  readonly find: (name: string) => SigningUser;
  readonly failed: SigningUsers['failed'];
}

export interface GatewayThreadOptions {
  /** Path of worker.ts. */
  readonly program: string;
  readonly settings: Omit<GatewayThreadData, 'keys'>;
  /** The certificate for the next connection. */
  readonly keys: () => TlsKeys;
  readonly clock: Clock;
  readonly events: GatewayEvents;
  readonly users: BrokerUsers;
}

interface Waiting {
  readonly kind: FromGateway['kind'];
  readonly resolve: (message: FromGateway) => void;
  readonly reject: (error: Error) => void;
}

const LOOK_FOR_KEYS_MS = 30_000;
const CLOSE_MS = 5_000;

/** The gateway for RocketMQ's clients, in a thread of its own. */
export class GatewayThread {
  readonly #worker: Worker;
  readonly #clock: Clock;
  readonly #events: GatewayEvents;
  readonly #users: BrokerUsers;
  readonly #waiting = new Set<Waiting>();
  readonly #maxMoving: number;
  /** Sockets that the thread has not taken yet, because it is loading or busy. Each holds a descriptor. */
  #moving = 0;
  #hasEnded = false;
  #timer: Timer | null = null;
  #isClosing = false;
  #error = new Error('the thread ended without an error');
  /** Resolves when the thread has ended, whatever the reason. */
  readonly ended: Promise<void>;
  /** Resolves with false if the thread ends before it can serve. */
  readonly loaded: Promise<boolean>;

  constructor({ program, settings, keys, clock, events, users }: GatewayThreadOptions) {
    const data: GatewayThreadData = { ...settings, keys: keys() };
    // With the broker's environment, the thread would take the login that is there for the command line, and all
    // RocketMQ clients would have its permissions.
    const env: Record<string, string> = {};
    // Threads use the process's cache of compiled code only if this variable names it.
    const cache = getCompileCacheDir();
    if (cache !== undefined) env['NODE_COMPILE_CACHE'] = cache;
    enlargeYoungGeneration();
    this.#worker = new Worker(program, { workerData: data, name: 'rocketmq-gateway', env });
    this.#clock = clock;
    this.#events = events;
    this.#users = users;
    this.#maxMoving = settings.maxConnections;
    this.#worker.on('message', (message: FromGateway) => this.#received(message));
    this.#worker.on('error', (error: Error) => {
      this.#error = error;
    });
    this.ended = new Promise((resolve) => {
      this.#worker.once('exit', () => {
        if (this.#timer !== null) clock.clearTimer(this.#timer);
        if (!this.#isClosing) events.onEnded(this.#error.stack ?? this.#error.message);
        this.#hasEnded = true;
        for (const { reject } of this.#waiting) reject(this.#error);
        this.#waiting.clear();
        resolve();
      });
    });
    this.loaded = this.#nextMessage('loaded').then(
      () => true,
      () => false,
    );
    this.#watch(keys, data.keys);
  }

  /** Moves a socket to the thread, also while that is loading. If the thread ends, the socket is closed. */
  accept(protocol: Protocol, socket: AcceptedSocket): void {
    try {
      if (this.#moving >= this.#maxMoving) return;
      this.#worker.postMessage({ kind: 'accept', protocol, socket } satisfies ToGateway, [socket]);
      this.#moving++;
    } catch (error) {
      // A move needs a second descriptor for a moment.
      this.#events.onFailed(`a connection could not move to the thread: ${String(error)}`);
    } finally {
      // Has no effect on a connection that has moved.
      socket.destroy();
    }
  }

  /** @throws Error if the thread has ended */
  async counts(): Promise<GatewayCounts> {
    this.#post({ kind: 'count' });
    return (await this.#nextMessage('counted')).counts;
  }

  /** Sends the clients to other brokers, and waits until their open calls have ended, for `timeoutMs` at most. */
  async drain(protocol: Protocol, timeoutMs: number): Promise<void> {
    this.#post({ kind: 'drain', protocol });
    await this.#atMost(timeoutMs, this.#nextMessage(`${protocol}Drained`));
  }

  /** Waits while classic clients need this gateway, for `timeoutMs` at most. */
  async linger(timeoutMs: number): Promise<void> {
    this.#post({ kind: 'linger' });
    await this.#atMost(timeoutMs, this.#nextMessage('unneeded'));
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.#post({ kind: 'close' });
    await this.#atMost(CLOSE_MS, this.ended);
    await this.#worker.terminate();
  }

  /** Resolves with the next message of this kind. Rejects if the thread ends before. */
  #nextMessage<K extends FromGateway['kind']>(kind: K): Promise<FromGateway & { readonly kind: K }> {
    return new Promise((resolve, reject) => {
      if (this.#hasEnded) reject(this.#error);
      else this.#waiting.add({ kind, resolve: resolve as Waiting['resolve'], reject });
    });
  }

  async #atMost(timeoutMs: number, work: Promise<unknown>): Promise<void> {
    await within(this.#clock, timeoutMs, work).catch(() => undefined);
  }

  #post(message: ToGateway): void {
    this.#worker.postMessage(message);
  }

  #received(message: FromGateway): void {
    if (message.kind === 'failed') this.#events.onFailed(message.error);
    else if (message.kind === 'accepted') this.#moving--;
    else if (message.kind === 'refused') this.#events.onRefused(message.address, message.reason);
    else if (message.kind === 'unverified') this.#events.onUnverified(message.endpoint, message.reason);
    else if (message.kind === 'user') this.#post({ ...message, user: this.#users.find(message.name) });
    else if (message.kind === 'loginFailed') this.#users.failed(message.user, message.address, message.reason);
    else {
      // Each question gets an answer of its own, in the same order.
      const waiting = [...this.#waiting].find(({ kind }) => kind === message.kind);
      if (waiting !== undefined) this.#waiting.delete(waiting);
      waiting?.resolve(message);
    }
  }

  /** A renewed certificate is used from the next connection on. */
  #watch(keys: () => TlsKeys, sent: TlsKeys): void {
    this.#timer = this.#clock.setTimer(LOOK_FOR_KEYS_MS, () => {
      const newest = keys();
      if (newest !== sent) this.#post({ kind: 'keys', keys: newest });
      this.#watch(keys, newest);
    });
  }
}
