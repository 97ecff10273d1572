import { createHash, pbkdf2 } from 'node:crypto';
import { promisify } from 'node:util';
import type { AccessOptions } from '../../broker/admin/access/logins.ts';
import type { BrokerConfig } from '../../config.ts';
import { BearerToken } from '../../gateway/bearer-token.ts';
import type { Io } from '../../io/io.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { SigningKey } from '../../protocol/access/encrypted-password.ts';
import { DEFAULT_ITERATIONS, type ScramVerifier, scramKeys, verifierOf } from '../../protocol/access/scram.ts';
import { ADMIN, type UserRecord } from '../../protocol/access/user.ts';
import { readSecret } from './secret-file.ts';
import { WatchedSecret } from './watched-secret.ts';

/** What the header Authorization allows (RFC 6750). */
const TOKEN = /^[A-Za-z0-9._~+/-]+=*$/;
const SALT_BYTES = 16;
const KEY_BYTES = 32;
/** Of the key for passwords. Its text is not stretched, since it is a random one. */
const MIN_KEY_CHARACTERS = 32;
const derive = promisify(pbkdf2);

type Settings = Pick<
  BrokerConfig,
  'clientAccess' | 'adminPasswordFile' | 'adminTokenFile' | 'signingKeyFile' | 'clusterId' | 'peerSecret'
>;

/**
 * Logins at one broker, as its configuration says. The administrator's password and the token can change while the
 * broker runs.
 */
export class BrokerAccess {
  readonly options: AccessOptions;
  /** For the metrics and the status of this broker. undefined: they need none. */
  readonly adminToken: BearerToken | undefined;
  readonly #password: WatchedSecret<ScramVerifier> | null;
  readonly #token: WatchedSecret<string> | null;
  readonly #salt: string;
  /** Replaced at each change, since permissions are remembered as long as the record is the same object. */
  #admin: UserRecord | null;

  private constructor(
    options: Omit<AccessOptions, 'admin'>,
    salt: string,
    password: WatchedSecret<ScramVerifier> | null,
    token: WatchedSecret<string> | null,
  ) {
    this.#salt = salt;
    this.#password = password;
    this.#token = token;
    this.#admin = this.#adminNow();
    this.options = { ...options, admin: () => this.#admin };
    this.adminToken = token === null ? undefined : new BearerToken(() => token.accepted);
  }

  /** @throws Error that names the setting, the file and the remedy */
  static async open(
    config: Settings,
    io: Pick<Io, 'clock' | 'disk' | 'random'>,
    event: ReportEvent,
  ): Promise<BrokerAccess> {
    const { clientAccess, adminPasswordFile, adminTokenFile, signingKeyFile, clusterId, peerSecret } = config;
    const watched = <T>(
      setting: string,
      path: string,
      parse: (text: string) => T | Promise<T>,
    ): Promise<WatchedSecret<T>> | null =>
      path === '' ? null : WatchedSecret.open({ setting, path, parse }, io, event);
    // All brokers of the cluster use the same salt, so that a client derives its keys only once.
    const salt = createHash('sha256')
      .update(`${ADMIN} ${clusterId}`)
      .digest()
      .subarray(0, SALT_BYTES)
      .toString('base64');
    const password = await watched('adminPasswordFile', adminPasswordFile, async (text) =>
      verifierOf(await scramKeys(text, salt, DEFAULT_ITERATIONS)),
    );
    const token = await watched('adminTokenFile', adminTokenFile, checkedToken);
    // The client port shows salts to unauthenticated clients. Guessing the peer secret from them costs as much as
    // guessing a password.
    const decoyKey = await derive(peerSecret, `decoy ${clusterId}`, DEFAULT_ITERATIONS, KEY_BYTES, 'sha256');
    // Read once: passwords that are stored with the former key would be lost.
    const signingSecret = await readSecret(io.disk, 'signingKeyFile', signingKeyFile);
    if (signingSecret !== null && signingSecret.length < MIN_KEY_CHARACTERS)
      throw new Error(
        `signingKeyFile ${signingKeyFile} has fewer than ${MIN_KEY_CHARACTERS} characters, so it can be guessed: create it with openssl rand -hex 32`,
      );
    const signingKey = signingSecret === null ? null : new SigningKey(signingSecret);
    return new BrokerAccess({ mode: clientAccess, random: io.random, decoyKey, signingKey }, salt, password, token);
  }

  /**
   * Begins to read the files again every 30 s.
   * @param adminChanged called when the administrator's passwords have changed
   */
  watch(adminChanged: () => void): void {
    this.#password?.watch(() => {
      this.#admin = this.#adminNow();
      adminChanged();
    });
    this.#token?.watch();
  }

  close(): void {
    this.#password?.close();
    this.#token?.close();
  }

  #adminNow(): UserRecord | null {
    if (this.#password === null) return null;
    return {
      name: ADMIN,
      version: 1,
      type: 'super',
      enabled: true,
      salt: this.#salt,
      iterations: DEFAULT_ITERATIONS,
      passwords: [...this.#password.accepted],
      dnsNames: [],
      permissions: [],
      deleted: false,
    };
  }
}

function checkedToken(text: string): string {
  if (!TOKEN.test(text))
    throw new Error('a token must have letters, digits and . _ ~ + / = - only; create one with openssl rand -hex 32');
  return text;
}
