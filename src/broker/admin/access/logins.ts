import { hostOf } from '../../../base/host-port.ts';
import type { TlsPeer } from '../../../io/net.ts';
import type { Random } from '../../../io/random.ts';
import type { ReportEvent } from '../../../metrics/events.ts';
import type { SigningKey } from '../../../protocol/access/encrypted-password.ts';
import { scopeOf } from '../../../protocol/access/permission-rules.ts';
import { readClientFirst, SCRAM, ScramServer } from '../../../protocol/access/scram.ts';
import type { UserRecord } from '../../../protocol/access/user.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { AccessMode } from './access.ts';
import type { Accounts, SigningPasswords } from './accounts.ts';
import { type Identity, isStillValid, shownAddress } from './identity.ts';
import type { UserKnowledge } from './user-knowledge.ts';

/** Login by a client certificate for one of the user's DNS names. */
export const EXTERNAL = 'EXTERNAL';
const NONCE_BYTES = 18;
/** Characters of a user name in the log. Unauthenticated clients choose the names of failed logins. */
const MAX_NAMED = 64;
/** Characters of a reason in the log, which may quote an unauthenticated client's message. */
const MAX_REASON = 200;

/** A login whose client must still prove that it has the password. */
export interface OpenLogin {
  /** The server's first message, to be sent to the client. */
  readonly first: string;
  /** Whether Logins.knowsUsers has been true since this login began. */
  readonly knowsUsers: boolean;
  /**
   * @returns null if the login failed. `message` is the server's last SCRAM message. `scope` is for a gateway that logs
   * in on behalf of a client: it names the hosts that may share this login (scopeOf())
   * @throws LedgerError BAD_REQUEST for a malformed message
   */
  finish(
    clientFinal: string,
  ): { readonly message: string; readonly identity: Identity; readonly scope?: string } | null;
}

type Auth = NonNullable<RequestBody<'hello'>['auth']>;

/** Settings of one broker for logins and permissions. */
export interface AccessOptions {
  readonly mode: AccessMode;
  readonly random: Random;
  /** See Accounts. After a change, Broker.adminChanged() must be called. */
  readonly admin: () => UserRecord | null;
  /** The secret from which unknown users get made-up salts, so that a login does not reveal which names exist. */
  readonly decoyKey: Uint8Array;
  /** Decrypts the stored passwords of RocketMQ's clients, which sign their requests. Without it they cannot log in. */
  readonly signingKey?: SigningKey | null;
  /**
   * A gateway that logs in on behalf of a client names the client's address, on which permissions can depend. This
   * broker accepts the address only with a proof made with one of these keys, or with `signingKey.originKey`.
   */
  readonly originKeys?: readonly string[];
}

/** For a broker without other replicas and groups: its users are always the newest. */
const COMPLETE: Pick<UserKnowledge, 'isComplete' | 'isAwaited'> = { isComplete: true, isAwaited: false };

/** A client that logs in. */
export interface LoginConnection {
  readonly address: string;
  /** Missing: the connection is not encrypted. */
  readonly tls?: TlsPeer | undefined;
  /** Set if a gateway logs in for the client. */
  readonly forwarded?: Pick<Identity, 'origin' | 'scope'>;
}

/**
 * Checks who connects: by password (SCRAM, which takes two messages) or by client certificate. The gateway calls
 * begin() with the client's `hello`. Clients get the same answer for every failed login; the log has the reason.
 */
export class Logins {
  readonly #accounts: Accounts;
  readonly #mode: AccessMode;
  readonly #random: Random;
  readonly #event: ReportEvent;
  readonly #knowledge: Pick<UserKnowledge, 'isComplete' | 'isAwaited'>;
  readonly counts = { succeeded: 0, failed: 0 };

  constructor(accounts: Accounts, mode: AccessMode, random: Random, event: ReportEvent, knowledge = COMPLETE) {
    this.#mode = mode;
    this.#accounts = accounts;
    this.#random = random;
    this.#event = event;
    this.#knowledge = knowledge;
  }

  /** Whether this broker's copy of the users is complete. If not, a login that fails now may succeed later. */
  get knowsUsers(): boolean {
    return this.#knowledge.isComplete;
  }

  /**
   * Whether this broker refuses even right passwords, because it has just started and may not know the current users.
   * The health check reports it as not ready meanwhile.
   */
  get areDelayed(): boolean {
    return this.#mode !== 'open' && this.#knowledge.isAwaited;
  }

  /** Whether clients must log in. */
  get areRequired(): boolean {
    return this.#mode === 'enforce';
  }

  /**
   * @returns an open login for a password, the identity for a certificate; null if the login failed already
   * @throws LedgerError BAD_REQUEST for a malformed message or an unknown mechanism
   */
  begin(auth: Auth, connection: LoginConnection): OpenLogin | Identity | null {
    return this.#loggingErrors('', connection, () => this.#begin(auth, connection));
  }

  #begin({ mechanism, data, origin }: Auth, connection: LoginConnection): OpenLogin | Identity | null {
    if (mechanism === SCRAM) {
      const client = origin === undefined ? connection : this.#forwarded(connection, origin, data);
      return this.#byPassword(data, client);
    }
    if (mechanism === EXTERNAL) return this.#byCertificate(data, connection);

    throw new LedgerError(
      'BAD_REQUEST',
      `the login mechanism ${JSON.stringify(mechanism)} is unknown; this broker has ${SCRAM} and ${EXTERNAL}`,
    );
  }

  /**
   * The user of a login that begin() has accepted, for diagnoses. Empty if there is no such user: unauthenticated
   * clients can send any number of names, and a mistyped one may be a password.
   */
  userOf({ mechanism, data }: Auth): string {
    const name = mechanism === SCRAM ? readClientFirst(data).user : data;
    return this.#accounts.credentials(name) === undefined ? '' : name;
  }

  /**
   * For a gateway that checks the signatures of RocketMQ's clients. It then logs in as their user, with the same
   * password.
   */
  signingPasswords(name: string): SigningPasswords & { readonly isCertain: boolean } {
    return { ...this.#accounts.signingPasswords(name), isCertain: this.knowsUsers };
  }

  /**
   * Counts and logs a refused login. Gateways call it for those that they refuse themselves.
   * @param name empty: the client gave none
   */
  refused(name: string, address: string, reason: string): void {
    this.counts.failed++;
    this.#event('login failed', { user: name.slice(0, MAX_NAMED), address: hostOf(address), reason });
  }

  #loggingErrors<T>(name: string, { address }: LoginConnection, step: () => T): T {
    try {
      return step();
    } catch (error) {
      if (error instanceof LedgerError) this.refused(name, address, error.detail.slice(0, MAX_REASON));
      throw error;
    }
  }

  /** The connection as it counts if a broker's gateway logs in for a client: with that client's address. */
  #forwarded(connection: LoginConnection, origin: NonNullable<Auth['origin']>, data: string): LoginConnection {
    if (!this.#accounts.provesOrigin(origin, data)) {
      throw new LedgerError(
        'BAD_REQUEST',
        `another broker logs in for a client, but has another signingKeyFile than this one: give all brokers the same file, and the same peerSecret`,
      );
    }

    const { address, scope } = origin;
    return { ...connection, address, forwarded: { origin: address, ...(scope !== undefined && { scope }) } };
  }

  #byPassword(clientFirst: string, connection: LoginConnection): OpenLogin {
    const asked = readClientFirst(clientFirst);
    const name = asked.user;
    const knewUsers = this.knowsUsers;
    const knowsUsers = (): boolean => knewUsers && this.knowsUsers;

    const { salt, iterations, verifiers } = this.#accounts.passwordRecord(name);
    const scram = new ScramServer(asked, this.#nonce(), salt, iterations, verifiers);

    return {
      first: scram.first,
      get knowsUsers() {
        return knowsUsers();
      },
      finish: (clientFinal) => {
        const done = this.#loggingErrors(name, connection, () => scram.finish(clientFinal));
        const { tls, forwarded, address } = connection;
        const identity = done && { user: name, storedKey: done.verifier.storedKey, tls, ...forwarded };

        // The record may have changed since the login began.
        if (done === null || identity === null || !isStillValid(identity, this.#accounts.credentials(name))) {
          return this.#failed(name, connection, 'the password is wrong', knowsUsers());
        }
        if (this.#mustWait(name)) return null;

        this.#succeeded(identity, connection, SCRAM);
        const scope = forwarded && scopeOf(this.#accounts.get(name)?.permissions ?? [], hostOf(address));
        return { message: done.message, identity, ...(scope !== undefined && { scope }) };
      },
    };
  }

  #byCertificate(name: string, connection: LoginConnection): Identity | null {
    const identity = { user: name, storedKey: null, tls: connection.tls };
    if (!isStillValid(identity, this.#accounts.credentials(name))) {
      const reason =
        connection.tls === undefined
          ? 'the connection is not encrypted'
          : 'the client has no valid certificate for a DNS name of the user';
      return this.#failed(name, connection, reason);
    }
    if (this.#mustWait(name)) return null;

    this.#succeeded(identity, connection, EXTERNAL);
    return identity;
  }

  /**
   * Whether the login must wait until this broker knows the current users: the user may have been deleted while the
   * broker was down. The super user in the configuration is always current.
   */
  #mustWait(name: string): boolean {
    return this.#knowledge.isAwaited && !this.#accounts.isConfigured(name);
  }

  #succeeded(identity: Identity, { address }: LoginConnection, mechanism: string): void {
    this.counts.succeeded++;
    this.#event('login', { user: identity.user, address: shownAddress(address, identity), mechanism });
  }

  /** @param reason is logged if the user exists and is enabled */
  #failed(name: string, { address }: LoginConnection, reason: string, knowsUsers = this.knowsUsers): null {
    // Not counted and not logged: after each restart, clients with the right password would look like attackers.
    if (!knowsUsers) return null;

    const user = this.#accounts.credentials(name);
    if (user === undefined) this.refused(name, address, 'there is no such user');
    else this.refused(name, address, user.enabled ? reason : 'the user is disabled');
    return null;
  }

  #nonce(): string {
    const bytes = Buffer.alloc(NONCE_BYTES);
    this.#random.fill(bytes);
    return bytes.toString('base64');
  }
}
