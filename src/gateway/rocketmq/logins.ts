import { hostOf, isLoopback } from '../../base/host-port.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import type { GatewayCluster } from './cluster.ts';

/** The login of a request. */
export interface Signature {
  /** The access key. */
  readonly user: string;
  fits(secret: string): boolean;
}

/** How the requests of a protocol are signed. */
export interface LoginForm<Request> {
  /** Names of the clients' options, for refusals. */
  readonly credentialsOption: string;
  readonly tlsOption: string;
  /** @returns null if the client does not log in @throws RefusedLogin if the login cannot be checked */
  signatureOf(request: Request, nowMs: number): Signature | null;
}

/** The connection of a request. */
export interface Caller {
  /** `host:port` */
  readonly remoteAddress: string;
  readonly isEncrypted: boolean;
}

/** A login that is refused. The message is for the client. */
export class RefusedLogin extends Error {
  /** Empty if the client names none. */
  readonly user: string;
  /** For the log. It is the same for each call of a client, so that the log can leave out repetitions. */
  readonly reason: string;
  /** full: the gateway has too many logins. early: the broker may not know the user yet. */
  readonly kind: 'denied' | 'full' | 'early';

  constructor(user: string, reason: string, message: string, kind: RefusedLogin['kind'] = 'denied') {
    super(message);
    this.user = user;
    this.reason = reason;
    this.kind = kind;
  }
}

export const refused = (user: string, reason: string, message = reason): RefusedLogin =>
  new RefusedLogin(user, reason, `the login failed: ${message}`);

/** What the broker reports about a user, so that the gateway can check signatures. */
export interface SigningUser {
  /**
   * Passwords with which the user can sign; none: the user does not exist, is disabled, or may not use RocketMQ's
   * clients.
   */
  readonly passwords: readonly string[];
  /** Why another signature is refused. For the log only: unauthenticated clients must not find out names. */
  readonly reason: string;
  /** false: the broker has just started and may not know the user yet. */
  readonly isCertain: boolean;
}

/** A user that uses this gateway from one address. */
export interface GatewayLogin {
  readonly user: string;
  readonly password: string;
  /** `host:port` of the client. */
  readonly address: string;
}

/** The users of the broker. */
export interface SigningUsers {
  find(name: string): Promise<SigningUser>;
  /** A login was refused, or would be in the mode `enforce`. */
  failed(user: string, address: string, reason: string): void;
}

export interface LoginPorts {
  readonly clock: Clock;
  /** As the broker's setting clientAccess. */
  readonly access: 'open' | 'observe' | 'enforce';
  readonly users: SigningUsers;
  /** Connects to the cluster. @param login null: as a client without a user */
  connect(login: GatewayLogin | null): GatewayCluster;
}

/** A changed password, and a user that was disabled or deleted, are noticed after this time. */
const FRESH_MS = 2_000;
/** As for other clients: guessing takes time. */
const REFUSED_MS = 1_000;
/** A client sends a heartbeat at least every 30 s. */
const UNUSED_MS = 120_000;
const LOOK_MS = 30_000;
/** Users and addresses with a connection to the cluster. Further ones must use other brokers. */
const MAX_LOGINS = 2_000;
const MAX_USERS = 10_000;
/** As checkUserName(). Names that strangers give are kept too. */
const MAX_NAME_CHARACTERS = 64;

const FULL = `this broker serves ${MAX_LOGINS} users and addresses already`;
const EARLY = 'this broker has just started and may not know the user yet; try again';
const NO_LOGIN =
  'this broker requires a login: give the client an access key, which is the name of a user, and a secret, which is its password';
const WRONG =
  'the access key must be the name of a user that was created with the option --rocketmq-clients, and the secret its password; the log of the broker says which one is wrong';
const NOT_ENCRYPTED =
  'the connection is not encrypted, so others could read the signature and use it again: switch TLS on in the client';

interface Open {
  /** null: for all clients without a login. */
  readonly login: GatewayLogin | null;
  readonly cluster: GatewayCluster;
  usedMs: number;
}

/**
 * Logs in to the cluster as the users of RocketMQ's clients, with the same password. So the brokers check their
 * permissions, as for any other client, and this gateway cannot forget a check.
 */
export class GatewayLogins {
  readonly #ports: LoginPorts;
  readonly #open = new Map<string, Open>();
  readonly #users = new Map<string, { readonly sinceMs: number; readonly user: Promise<SigningUser> }>();
  #timer: Timer;

  constructor(ports: LoginPorts) {
    this.#ports = ports;
    this.#timer = this.#arm();
  }

  get clusters(): GatewayCluster[] {
    return [...this.#open.values()].map(({ cluster }) => cluster);
  }

  /** The cluster, with the login of the client that makes this request. @throws RefusedLogin */
  async clusterOf<Request>(caller: Caller, request: Request, form: LoginForm<Request>): Promise<GatewayCluster> {
    const { access, clock, users } = this.#ports;
    if (access === 'open') return this.#clusterOf(null);
    try {
      const signature = form.signatureOf(request, clock.wallMs());
      if (signature !== null) return this.#clusterOf(await this.#check(signature, caller, form.tlsOption));
      if (access === 'enforce')
        throw new RefusedLogin('', 'the client did not log in', `${NO_LOGIN} (${form.credentialsOption})`);
    } catch (error) {
      if (!(error instanceof RefusedLogin)) throw error;
      if (error.kind !== 'early') users.failed(error.user, caller.remoteAddress, error.reason);
      // Programs often have credentials from elsewhere. They must go on until logins are required.
      if (access === 'enforce') throw error;
    }
    return this.#clusterOf(null);
  }

  close(): void {
    this.#ports.clock.clearTimer(this.#timer);
    for (const { cluster } of this.#open.values()) cluster.close();
    this.#open.clear();
  }

  async #check(
    signature: Signature,
    { remoteAddress: address, isEncrypted }: Caller,
    tlsOption: string,
  ): Promise<GatewayLogin> {
    const { user: name } = signature;
    if (name.length > MAX_NAME_CHARACTERS)
      throw refused(
        name.slice(0, MAX_NAME_CHARACTERS),
        `the access key has more than ${MAX_NAME_CHARACTERS} characters, so it is no user's name`,
      );
    const { access, clock } = this.#ports;
    const found = async (fresh: boolean): Promise<string | undefined> =>
      (await this.#user(name, fresh)).passwords.find((password) => signature.fits(password));
    // The password may be newer than what is known here.
    const password = (await found(false)) ?? (await found(true));
    if (password !== undefined && (isEncrypted || isLoopback(hostOf(address))))
      return { user: name, password, address };
    const { reason, isCertain } = await this.#user(name, false);
    if (!isCertain) throw new RefusedLogin(name, EARLY, EARLY, 'early');
    if (access === 'enforce') await sleep(clock, REFUSED_MS);
    if (password === undefined) throw refused(name, reason, WRONG);
    throw refused(name, 'a RocketMQ client signs over a connection without TLS', `${NOT_ENCRYPTED} (${tlsOption})`);
  }

  #user(name: string, fresh: boolean): Promise<SigningUser> {
    const nowMs = this.#ports.clock.monotonicMs();
    const known = this.#users.get(name);
    if (known !== undefined && !fresh && nowMs - known.sinceMs < FRESH_MS) return known.user;
    if (this.#users.size >= MAX_USERS) this.#users.clear();
    const user = this.#ports.users.find(name);
    this.#users.set(name, { sinceMs: nowMs, user });
    user
      .then(({ passwords }) =>
        this.#closeUnless(({ login }) => login?.user !== name || passwords.includes(login.password)),
      )
      .catch(() => this.#users.delete(name));
    return user;
  }

  /** Equal users on one host share a connection. */
  #clusterOf(login: GatewayLogin | null): GatewayCluster {
    const { clock, connect } = this.#ports;
    const key = login === null ? '' : JSON.stringify([login.user, login.password, hostOf(login.address)]);
    let open = this.#open.get(key);
    if (open === undefined) {
      if (this.#open.size >= MAX_LOGINS)
        throw new RefusedLogin(login?.user ?? '', FULL, `${FULL}: use another one`, 'full');
      open = { login, cluster: connect(login), usedMs: 0 };
      this.#open.set(key, open);
    }
    open.usedMs = clock.monotonicMs();
    return open.cluster;
  }

  #closeUnless(stays: (open: Open) => boolean): void {
    for (const [key, open] of this.#open) {
      if (stays(open)) continue;
      this.#open.delete(key);
      open.cluster.close();
    }
  }

  #arm(): Timer {
    return this.#ports.clock.setTimer(LOOK_MS, () => {
      const nowMs = this.#ports.clock.monotonicMs();
      this.#closeUnless(({ usedMs, cluster }) => nowMs - usedMs < UNUSED_MS || nowMs - cluster.neededMs < UNUSED_MS);
      for (const [name, { sinceMs }] of this.#users) if (nowMs - sinceMs >= FRESH_MS) this.#users.delete(name);
      this.#timer = this.#arm();
    });
  }
}
