import { createHash } from 'node:crypto';
import { hostOf, isLoopback } from '../../base/host-port.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import type { LedgerClient } from '../../client/ledger-client.ts';
import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { HttpRefusal } from './answers.ts';
import { HostShares } from './host-shares.ts';
import type { HttpJobsData, JobHead, UncheckedLogin } from './request.ts';
import { textOf } from './request-options.ts';

/** A failed login is repeated for 3 s, because a new user may be unknown for a moment. */
const LOGIN_MS = 10_000;
/** So this many passwords can be guessed in those 3 s. */
const MAX_OPEN_LOGINS = 32;
/** As long as a broker delays a wrong password. */
const REFUSAL_MS = 1_000;
/** Characters of a user's name in the log. */
const MAX_NAMED = 64;
const UNUSED_MS = 120_000;
/** A client remembers each name, also of queues that do not exist. Beyond this, another one takes its place. */
const MAX_QUEUES = 4_000;
const NO_LOGIN = 'this broker requires a login: send the name and the password of a user with HTTP Basic, as in curl --user';
const NOT_ENCRYPTED =
  'the password has come without TLS, so others could read it: use https. A proxy must be named in trustedProxies, and send X-Forwarded-Proto';
const NO_SECRET = 'logins over HTTP need the setting peerSecret, with the same value at all brokers';

/** A user at one address, on which permissions may depend. */
export interface HttpLogin {
  readonly user: string;
  readonly password: string;
  readonly address: string;
}

interface Open {
  readonly key: string;
  readonly client: LedgerClient;
  readonly loggedIn: Promise<void>;
  readonly queues: Map<string, JobQueue>;
  isLoggedIn: boolean;
  requests: number;
  usedMs: number;
}

type Settings = Pick<HttpJobsData, 'access' | 'originKey' | 'maxLogins'>;

/**
 * A client for each login. So the brokers check passwords and permissions as for any other client, and end the connections of a user that
 * was changed or deleted.
 */
export class HttpClients {
  readonly #settings: Settings;
  readonly #clock: Clock;
  readonly #connect: (login: HttpLogin | null) => LedgerClient;
  readonly #onUnchecked: (login: UncheckedLogin) => void;
  /** By a digest of the login, so that the time of a search tells nothing about passwords. */
  readonly #open = new Map<string, Open>();
  readonly #loggingIn = new HostShares(MAX_OPEN_LOGINS);

  constructor(
    settings: Settings,
    clock: Clock,
    connect: (login: HttpLogin | null) => LedgerClient,
    onUnchecked: (login: UncheckedLogin) => void,
  ) {
    this.#settings = settings;
    this.#clock = clock;
    this.#connect = connect;
    this.#onUnchecked = onUnchecked;
    this.#closeUnused();
  }

  /** Calls `action` with a queue as the user of the request sees it. @throws LedgerError AUTHENTICATION_FAILED, TOO_MANY, and as `action` */
  async withQueue<T>(head: JobHead, name: string, group: string, action: (queue: JobQueue) => Promise<T>): Promise<T> {
    const login = this.#loginOf(head);
    let open: Open;
    try {
      open = this.#openFor(login);
    } catch (error) {
      if (login !== null && error instanceof LedgerError && error.code === 'TOO_MANY') await this.#refuseUnchecked(login, error.detail);
      throw error;
    }
    open.requests++;
    try {
      await open.loggedIn.catch((error: unknown) => {
        this.#retire(open);
        throw error;
      });
      open.isLoggedIn = true;
      return await action(this.#queueOf(open, name, group));
    } catch (error) {
      if (!(error instanceof LedgerError && error.code === 'AUTHENTICATION_FAILED')) throw error;
      // Its client would repeat the login for ever.
      this.#retire(open);
      throw new LedgerError(error.code, 'the name or the password is wrong, or the user is disabled');
    } finally {
      open.usedMs = this.#clock.monotonicMs();
      if (--open.requests === 0 && this.#open.get(open.key) !== open) void open.client.close();
    }
  }

  #loginOf({ headers: { authorization }, address, isEncrypted }: JobHead): HttpLogin | null {
    const { access, originKey } = this.#settings;
    // Without users, the header is meant for a proxy.
    if (access === 'open' || (access === 'observe' && authorization === undefined)) return null;
    const encoded = /^basic +(\S+)$/i.exec(authorization ?? '')?.[1] ?? '';
    const [, user, password] = /^([^:]+):(.+)$/s.exec(textOf(Buffer.from(encoded, 'base64'))) ?? [];
    if (user === undefined || password === undefined) throw new LedgerError('AUTHENTICATION_FAILED', NO_LOGIN);
    if (!isEncrypted && !isLoopback(hostOf(address))) throw new LedgerError('NO_PERMISSION', NOT_ENCRYPTED);
    // The brokers would check the permissions against the address of this one.
    if (access === 'enforce' && originKey === null) throw new HttpRefusal(409, 'NO_PERMISSION', NO_SECRET);
    return { user, password, address };
  }

  #openFor(login: HttpLogin | null): Open {
    const host = login === null ? '' : hostOf(login.address);
    const key = login === null ? '' : createHash('sha256').update(`${host} ${login.user}:${login.password}`).digest('base64');
    const known = this.#open.get(key);
    if (known !== undefined && (!known.isLoggedIn || known.client.isConnected)) return known;
    // The user was changed or deleted. A send would wait for its timeout, but a login fails in seconds.
    if (known !== undefined) this.#retire(known);
    if (!this.#loggingIn.take(host)) throw new LedgerError('TOO_MANY', 'too many logins are being checked');
    try {
      this.#makeRoom();
      const client = this.#connect(login);
      const loggedIn = client.connect({ timeoutMs: LOGIN_MS }).finally(() => this.#loggingIn.give(host));
      const open = { key, client, loggedIn, queues: new Map(), isLoggedIn: false, requests: 0, usedMs: 0 };
      this.#open.set(key, open);
      return open;
    } catch (error) {
      this.#loggingIn.give(host);
      throw error;
    }
  }

  /** The password of an open login is accepted at once. So a quick and silent refusal of all others would let its host guess it. */
  #refuseUnchecked({ user, address }: HttpLogin, reason: string): Promise<void> {
    this.#onUnchecked({ user: user.slice(0, MAX_NAMED), address: hostOf(address), reason });
    return sleep(this.#clock, REFUSAL_MS);
  }

  #makeRoom(): void {
    const { maxLogins } = this.#settings;
    if (this.#open.size < maxLogins) return;
    const [oldest] = [...this.#open.values()].filter(({ requests }) => requests === 0).sort((a, b) => a.usedMs - b.usedMs);
    if (oldest === undefined) throw new LedgerError('TOO_MANY', `this broker serves ${maxLogins} pairs of a user and an address already`);
    this.#retire(oldest);
  }

  #queueOf(open: Open, name: string, group: string): JobQueue {
    const key = `${name} ${group}`;
    // With a producer of its own, a queue that a quota throttles delays no other one.
    const queue = open.queues.get(key) ?? open.client.jobs(name, { group, producer: {} });
    open.queues.set(key, queue);
    if (open.queues.size > MAX_QUEUES) this.#retire(open);
    return queue;
  }

  /** Its last request closes a client that is in use. */
  #retire(open: Open): void {
    if (this.#open.get(open.key) === open) this.#open.delete(open.key);
    if (open.requests === 0) void open.client.close();
  }

  #closeUnused(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const open of this.#open.values()) if (open.requests === 0 && nowMs - open.usedMs >= UNUSED_MS) this.#retire(open);
    this.#clock.setTimer(UNUSED_MS / 4, () => this.#closeUnused());
  }
}
