import { createHmac } from 'node:crypto';
import { BoundedMap } from '../../../base/bounded-map.ts';
import type { SigningKey } from '../../../protocol/access/encrypted-password.ts';
import { isProven } from '../../../protocol/access/origin-proof.ts';
import { DEFAULT_ITERATIONS, type ScramVerifier } from '../../../protocol/access/scram.ts';
import { ADMIN, type Credentials, type UserRecord } from '../../../protocol/access/user.ts';
import { StateLimits } from '../../limits.ts';

const SALT_BYTES = 16;

/** The replicated users, as far as logins and permissions need them. */
export interface UserTable {
  /** @returns undefined if the user does not exist or was deleted */
  get(name: string): UserRecord | undefined;
  /** The record without its permissions, for a table in which get() takes time or memory. */
  credentials?(name: string): Credentials | undefined;
}

/** What a login by password needs to know about a user. */
export interface PasswordRecord {
  readonly salt: string;
  readonly iterations: number;
  readonly verifiers: readonly ScramVerifier[];
}

/** What a gateway needs to check the signatures of RocketMQ's clients. */
export interface SigningPasswords {
  readonly passwords: readonly string[];
  /** For the log: why a signature of this user is refused. */
  readonly reason: string;
}

/** The decrypted passwords of a user. `encrypted` is their stored form, by which a change is noticed. */
interface OpenedPasswords {
  encrypted: string;
  passwords: readonly string[];
}

/**
 * The users that can log in at this broker: the replicated ones, and the super user `admin` of its own configuration.
 * `Logins` gets their credentials from here, and `Access` their permissions.
 */
export class Accounts {
  readonly #users: UserTable;
  readonly #admin: () => UserRecord | null;
  readonly #decoyKey: Uint8Array;
  readonly #signingKey: SigningKey | null;
  readonly #originKeys: readonly string[];
  /**
   * By the user's name. Decrypting a password takes a key exchange, and the gateway for RocketMQ's clients asks for
   * each of its users every few seconds.
   */
  readonly #opened = new BoundedMap<string, OpenedPasswords>(StateLimits.maxUsers);

  /**
   * @param admin returns the super user from this broker's own configuration. It replaces a stored record of the same
   *   name, so that neither a forgotten password nor a wrong record locks the administrator out
   * @param decoyKey the same secret at all brokers, for the salts of users that do not exist. Without a peer secret,
   *   strangers can find out which names exist.
   * @param signingKey for the passwords of RocketMQ's clients; null: these clients cannot log in
   * @param originKeys see AccessOptions
   */
  constructor(
    users: UserTable,
    admin: () => UserRecord | null,
    decoyKey: Uint8Array,
    signingKey: SigningKey | null = null,
    originKeys: readonly string[] = [],
  ) {
    this.#originKeys = signingKey === null ? originKeys : [signingKey.originKey, ...originKeys];
    this.#signingKey = signingKey;
    this.#users = users;
    this.#admin = admin;
    this.#decoyKey = decoyKey;
  }

  /** Whether this broker's configuration has a super user. */
  get haveAdmin(): boolean {
    return this.#admin() !== null;
  }

  /** The public key with which administrators encrypt passwords for RocketMQ's clients; empty if there is none. */
  get passwordKey(): string {
    return this.#signingKey?.publicKey ?? '';
  }

  /**
   * A broker's gateway logs in on behalf of its client, and names the client's address, on which permissions can
   * depend. This checks that the address comes from a broker of this cluster.
   * @param clientFirst the first SCRAM message of the login, to which the proof is bound
   */
  provesOrigin({ address, proof }: { readonly address: string; readonly proof: string }, clientFirst: string): boolean {
    return this.#originKeys.some((key) => isProven(key, address, clientFirst, proof));
  }

  /** Whether the user comes from this broker's configuration, so that stored records do not matter. */
  isConfigured(name: string): boolean {
    return name === ADMIN && this.haveAdmin;
  }

  /** @returns undefined if there is no such user; disabled users are returned */
  get(name: string): UserRecord | undefined {
    return (name === ADMIN ? this.#admin() : null) ?? this.#users.get(name);
  }

  /** Like get(), without the permissions. Unauthenticated clients can cause this call for any name. */
  credentials(name: string): Credentials | undefined {
    return this.isConfigured(name) || this.#users.credentials === undefined
      ? this.get(name)
      : this.#users.credentials(name);
  }

  /**
   * A user that does not exist, is disabled or has no password gets a record that looks like the others and never
   * changes, but that fits no password. Otherwise unauthenticated clients could find out names.
   */
  passwordRecord(name: string): PasswordRecord {
    const user = this.credentials(name);
    const hasPassword = user !== undefined && user.passwords.length > 0;
    const decoy = { storedKey: this.#decoy('stored key', name), serverKey: this.#decoy('server key', name) };
    return {
      salt: hasPassword ? user.salt : this.#decoy('salt', name, SALT_BYTES),
      iterations: hasPassword ? user.iterations : DEFAULT_ITERATIONS,
      verifiers: hasPassword && user.enabled ? user.passwords : [decoy],
    };
  }

  /**
   * The clear passwords with which a gateway checks the signature of a RocketMQ client. If there are none, `reason`
   * says why. It is for the log only: the client must not learn whether the user exists.
   */
  signingPasswords(name: string): SigningPasswords {
    const user = this.credentials(name);
    const none = (reason: string): SigningPasswords => ({ passwords: [], reason });
    if (user === undefined) return none('there is no such user');
    if (!user.enabled) return none('the user is disabled');
    if (this.#signingKey === null) return none('this broker has no signingKeyFile');
    const encrypted = user.passwords.flatMap((password) => password.sealed ?? []);
    if (encrypted.length === 0)
      return none('the user has no password for RocketMQ clients: set one with the option --rocketmq-clients');
    const opened = this.#opened.use(name, () => ({ encrypted: '', passwords: [] }));
    if (opened.encrypted !== encrypted.join(' ')) {
      opened.encrypted = encrypted.join(' ');
      opened.passwords = encrypted.flatMap((text) => this.#signingKey?.open(name, text) ?? []);
    }
    const { passwords } = opened;
    if (passwords.length === 0)
      return none('the password of the user was stored with another signingKeyFile: set a new one');
    return { passwords, reason: 'the secret is wrong' };
  }

  #decoy(purpose: string, name: string, bytes?: number): string {
    return createHmac('sha256', this.#decoyKey)
      .update(`${purpose} ${name}`)
      .digest()
      .subarray(0, bytes)
      .toString('base64');
  }
}
