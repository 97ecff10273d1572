import type { DeriveKey, Io } from '../../io/io.ts';
import type { Random } from '../../io/random.ts';
import { checkPassword, SCRAM, ScramClient, type ScramKeys, scramKeys } from '../../protocol/access/scram.ts';
import { checkUserName } from '../../protocol/access/user.ts';
import { LedgerError } from '../../protocol/errors.ts';
import {
  Op,
  type RequestBody,
  type RequestOp,
  type Requests,
  type ResponseBody,
  type Responses,
} from '../../protocol/operations.ts';
import { CREDENTIALS } from '../options/client-fields.ts';
import type { ClientCredentials, ClientOptions } from '../options.ts';
import { missingLoginText } from './missing-login.ts';

/** Login by the certificate of the option `tls`. */
const EXTERNAL = 'EXTERNAL';
const NONCE_BYTES = 18;

type Hello = RequestBody<'hello'>;
/** What a broker has said in the answers to the hello and to the login. */
export type Greeting = ResponseBody<'hello'> & Pick<ResponseBody<'authenticate'>, 'scope'>;
/** Tells the broker for which client a gateway logs in. `data` is the first message of the login. */
export type Origin = (data: string) => NonNullable<NonNullable<Hello['auth']>['origin']>;
/** Sends one request on the connection. */
type Ask = <O extends RequestOp>(op: O, body: Requests[O]) => Promise<Responses[O]>;

/** Logs in on each connection of a client. */
export class Login {
  readonly #credentials: NonNullable<ClientOptions['credentials']>;
  readonly #random: Random;
  readonly #deriveKey: DeriveKey | undefined;
  readonly #origin: Origin | undefined;
  /** Keys of the last login. Deriving them takes some ms of a processor, which reconnects save. */
  #derived: { readonly from: string; readonly keys: Promise<ScramKeys> } | null = null;

  /** @param deriveKey default: in a thread @param origin only for gateways */
  constructor(
    credentials: NonNullable<ClientOptions['credentials']>,
    random: Random,
    deriveKey?: DeriveKey,
    origin?: Origin,
  ) {
    this.#origin = origin;
    this.#credentials = credentials;
    this.#random = random;
    this.#deriveKey = deriveKey;
  }

  /**
   * Sends the hello and logs in. Nothing else is sent before the broker has proved that it knows the user.
   * @returns the broker's answer to the hello @throws LedgerError
   */
  async greet(hello: Hello, ask: Ask): Promise<Greeting> {
    const given =
      typeof this.#credentials === 'function'
        ? CREDENTIALS.read(await this.#credentials(), 'credentials')
        : this.#credentials;
    const { user, password } = given;
    checkUserName(user);
    try {
      return await (password === undefined
        ? this.#byCertificate(hello, user, ask)
        : this.#byPassword(hello, user, password, ask));
    } catch (error) {
      if (!(error instanceof LedgerError && error.code === 'AUTHENTICATION_FAILED')) throw error;
      throw new LedgerError(
        'AUTHENTICATION_FAILED',
        `the login of user ${JSON.stringify(user)} failed: ${error.detail}`,
      );
    }
  }

  async #byPassword(hello: Hello, user: string, password: string, ask: Ask): Promise<Greeting> {
    const nonce = Buffer.alloc(NONCE_BYTES);
    this.#random.fill(nonce);
    const scram = new ScramClient(user, nonce.toString('base64'), (salt, iterations) =>
      this.#keys(password, salt, iterations),
    );
    const data = scram.first;
    const origin = this.#origin === undefined ? {} : { origin: this.#origin(data) };
    const greeting = await ask(Op.hello, { ...hello, auth: { mechanism: SCRAM, data, ...origin } });
    checkAnswered(greeting);
    const final = await ask(Op.authenticate, { data: await scram.final(greeting.auth.data) });
    scram.finish(final.data);
    return final.scope === undefined ? greeting : { ...greeting, scope: final.scope };
  }

  async #byCertificate(hello: Hello, user: string, ask: Ask): Promise<Greeting> {
    const greeting = await ask(Op.hello, { ...hello, auth: { mechanism: EXTERNAL, data: user } });
    checkAnswered(greeting);
    return greeting;
  }

  #keys(password: string, salt: string, iterations: number): Promise<ScramKeys> {
    const from = `${iterations} ${salt} ${password}`;
    if (this.#derived?.from !== from)
      this.#derived = { from, keys: scramKeys(password, salt, iterations, this.#deriveKey) };
    return this.#derived.keys;
  }
}

/** A peer that ignores the login has not proved that it knows the user. @throws LedgerError AUTHENTICATION_FAILED */
function checkAnswered(greeting: Greeting): asserts greeting is Greeting & { readonly auth: object } {
  if (greeting.auth !== undefined) return;
  throw new LedgerError('AUTHENTICATION_FAILED', 'the broker has ignored the login; check the endpoints');
}

/** A failed login is repeated for this long: a new user may be unknown to a follower for a moment. */
const RETRY_MS = 3_000;

/** The failed logins of one link. */
export class Denials {
  readonly #endpoint: string;
  readonly #hasUser: boolean;
  /** Start of the first login of those that failed in a row. */
  #sinceMs = 0;
  #error: LedgerError | null = null;
  #isFinal = false;

  constructor(endpoint: string, hasUser: boolean) {
    this.#endpoint = endpoint;
    this.#hasUser = hasUser;
  }

  /** Why the last login failed; null if it did not. */
  get error(): LedgerError | null {
    return this.#error;
  }

  /** Whether callers should no longer wait for a login that succeeds. */
  get isFinal(): boolean {
    return this.#isFinal;
  }

  /** @param error of the greeting; null if it succeeded */
  ended(error: LedgerError | null, beganMs: number, nowMs: number): void {
    if (error?.code !== 'AUTHENTICATION_FAILED') {
      this.clear();
      return;
    }
    if (this.#error === null) this.#sinceMs = beganMs;
    const detail = this.#hasUser ? `${this.#endpoint}: ${error.detail}` : missingLoginText(this.#endpoint);
    this.#error = new LedgerError('AUTHENTICATION_FAILED', detail);
    this.#isFinal = !this.#hasUser || nowMs - this.#sinceMs >= RETRY_MS;
  }

  /** The last connection did not end because of its login. */
  clear(): void {
    this.#error = null;
    this.#isFinal = false;
  }
}

/** Checks the credentials when the client is created. @throws LedgerError BAD_REQUEST */
export function loginOf(
  credentials: ClientOptions['credentials'],
  { random, deriveKey }: Pick<Io, 'random' | 'deriveKey'>,
  hasCertificate: boolean,
  origin?: Origin,
): Login | null {
  if (credentials === undefined) return null;
  if (typeof credentials !== 'function') checkCredentials(credentials, hasCertificate);
  return new Login(credentials, random, deriveKey, origin);
}

function checkCredentials({ user, password }: ClientCredentials, hasCertificate: boolean): void {
  checkUserName(user);
  if (password !== undefined) checkPassword(password);
  else if (!hasCertificate)
    throw new LedgerError(
      'BAD_REQUEST',
      'credentials.password is missing: set it, or LEDGERMQ_PASSWORD_FILE beside LEDGERMQ_USER. Only a client with the option tls.cert can log in without it',
    );
}
