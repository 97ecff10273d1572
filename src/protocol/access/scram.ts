import { createHash, createHmac, pbkdf2, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import type { DeriveKey } from '../../io/io.ts';
import { LedgerError } from '../errors.ts';

/**
 * SCRAM-SHA-256 (RFC 5802, RFC 7677) without channel binding. Client and broker prove to each other that they know the
 * password or what was derived from it; the password itself is never sent. Keys, salts and nonces are base64 text.
 */
export const SCRAM = 'SCRAM-SHA-256';

export const MIN_ITERATIONS = 4_096;
export const MAX_ITERATIONS = 1_000_000;
export const DEFAULT_ITERATIONS = 16_384;
const KEY_BYTES = 32;
/** The header of a client without channel binding, and its base64 text in the final message. */
const NO_BINDING = 'n,,';
const NO_BINDING_ECHO = 'biws';
/** Printable ASCII without a comma, as the RFC demands. */
const NONCE = /^[\x21-\x2b\x2d-\x7e]{16,128}$/;
/** Printable ASCII: SASLprep, which normalizes other characters, then changes nothing. */
const PASSWORD = /^[\x20-\x7e]{1,256}$/;

/** What the broker stores for a password. A copy does not log in, but permits guessing the password. */
export interface ScramVerifier {
  readonly storedKey: string;
  readonly serverKey: string;
}

/**
 * What a client derives from a password: enough to log in, and costly to compute, so clients keep it for reconnects.
 */
export interface ScramKeys {
  readonly clientKey: Buffer;
  readonly serverKey: Buffer;
}

const pbkdf2Async = promisify(pbkdf2);
const inThread: DeriveKey = (password, salt, iterations) =>
  pbkdf2Async(password, salt, iterations, KEY_BYTES, 'sha256');
const hmac = (key: Uint8Array, text: string): Buffer => createHmac('sha256', key).update(text).digest();
const hash = (bytes: Uint8Array): Buffer => createHash('sha256').update(bytes).digest();
const xor = (a: Uint8Array, b: Uint8Array): Buffer => Buffer.from(a.map((byte, at) => byte ^ (b[at] as number)));
const base64 = (text: string): Buffer => Buffer.from(text, 'base64');

/** @throws LedgerError BAD_REQUEST */
export function checkPassword(password: string): void {
  if (!PASSWORD.test(password))
    throw new LedgerError(
      'BAD_REQUEST',
      'a password must have 1–256 characters, all of them printable ASCII (letters, digits, punctuation)',
    );
}

/** @throws LedgerError BAD_REQUEST */
export async function scramKeys(
  password: string,
  salt: string,
  iterations: number,
  derive: DeriveKey = inThread,
): Promise<ScramKeys> {
  checkPassword(password);
  const salted = await derive(password, base64(salt), iterations);
  return { clientKey: hmac(salted, 'Client Key'), serverKey: hmac(salted, 'Server Key') };
}

export function verifierOf({ clientKey, serverKey }: ScramKeys): ScramVerifier {
  return { storedKey: hash(clientKey).toString('base64'), serverKey: serverKey.toString('base64') };
}

/** Reads `a=…,b=…`. The order is fixed by the RFC, and so checked. @returns the values. @throws LedgerError */
function attributes(message: string, names: string): string[] {
  const parts = message.split(',');
  if (parts.length !== names.length || !parts.every((part, at) => part.startsWith(`${names[at]}=`)))
    throw new LedgerError('BAD_REQUEST', 'the login message is malformed');
  return parts.map((part) => part.slice(2));
}

/** The client's side of one login. */
export class ScramClient {
  readonly #user: string;
  readonly #nonce: string;
  readonly #keysFor: (salt: string, iterations: number) => Promise<ScramKeys>;
  #signature: Buffer | null = null;

  /**
   * @param user a name without `,` and `=`, as all user names are
   * @param nonce fresh and random: 24 bytes as base64
   * @param keysFor derives the keys, or returns those of an earlier login with the same salt
   */
  constructor(user: string, nonce: string, keysFor: (salt: string, iterations: number) => Promise<ScramKeys>) {
    this.#user = user;
    this.#nonce = nonce;
    this.#keysFor = keysFor;
  }

  get first(): string {
    return NO_BINDING + this.#firstBare;
  }
  get #firstBare(): string {
    return `n=${this.#user},r=${this.#nonce}`;
  }

  /** @returns the final message. @throws LedgerError if the broker's message is not acceptable */
  async final(serverFirst: string): Promise<string> {
    const [nonce = '', salt = '', count = ''] = attributes(serverFirst, 'rsi');
    const iterations = Number(count);
    if (!nonce.startsWith(this.#nonce) || nonce.length === this.#nonce.length)
      throw new LedgerError('AUTHENTICATION_FAILED', 'the broker answered a login that this client did not start');
    if (!Number.isInteger(iterations) || iterations < MIN_ITERATIONS || iterations > MAX_ITERATIONS)
      throw new LedgerError(
        'AUTHENTICATION_FAILED',
        `the broker asks for ${count} iterations; allowed are ${MIN_ITERATIONS}–${MAX_ITERATIONS}`,
      );
    const { clientKey, serverKey } = await this.#keysFor(salt, iterations);
    const withoutProof = `c=${NO_BINDING_ECHO},r=${nonce}`;
    const transcript = `${this.#firstBare},${serverFirst},${withoutProof}`;
    this.#signature = hmac(serverKey, transcript);
    return `${withoutProof},p=${xor(clientKey, hmac(hash(clientKey), transcript)).toString('base64')}`;
  }

  /**
   * Checks that the broker knows the user's record, and is not another program.
   * @throws LedgerError AUTHENTICATION_FAILED
   */
  finish(serverFinal: string): void {
    const [signature = ''] = attributes(serverFinal, 'v');
    const given = base64(signature);
    if (this.#signature === null || given.length !== KEY_BYTES || !timingSafeEqual(given, this.#signature))
      throw new LedgerError(
        'AUTHENTICATION_FAILED',
        'the broker could not prove that it knows this user; check the address',
      );
  }
}

/** The user's name, and the part of the client's first message that both sides sign. @throws LedgerError BAD_REQUEST */
export function readClientFirst(message: string): {
  readonly user: string;
  readonly nonce: string;
  readonly bare: string;
} {
  if (!message.startsWith(NO_BINDING))
    throw new LedgerError('BAD_REQUEST', 'the login asks for channel binding, which is not supported');
  const bare = message.slice(NO_BINDING.length);
  const [user = '', nonce = ''] = attributes(bare, 'nr');
  if (!NONCE.test(nonce)) throw new LedgerError('BAD_REQUEST', 'the login message is malformed');
  return { user, nonce, bare };
}

/**
 * The broker's side of one login. It answers a login of an unknown user in the same way, so that names cannot be found
 * out.
 */
export class ScramServer {
  readonly #verifiers: readonly ScramVerifier[];
  readonly #clientFirstBare: string;
  readonly #nonce: string;
  readonly first: string;

  /**
   * @param nonce fresh and random; appended to the client's
   * @param verifiers of all passwords of the user, which share salt and iterations; none: the login fails at its end
   */
  constructor(
    clientFirst: ReturnType<typeof readClientFirst>,
    nonce: string,
    salt: string,
    iterations: number,
    verifiers: readonly ScramVerifier[],
  ) {
    this.#verifiers = verifiers;
    this.#clientFirstBare = clientFirst.bare;
    this.#nonce = clientFirst.nonce + nonce;
    this.first = `r=${this.#nonce},s=${salt},i=${iterations}`;
  }

  /**
   * @returns the final message, and the verifier of the password that the client has; null if the password is wrong
   * @throws LedgerError BAD_REQUEST
   */
  finish(clientFinal: string): { readonly message: string; readonly verifier: ScramVerifier } | null {
    const [binding, nonce, proof = ''] = attributes(clientFinal, 'crp');
    // The whole nonce: a client that repeats only its own part may replay another login.
    if (binding !== NO_BINDING_ECHO || nonce !== this.#nonce) return null;
    const given = base64(proof);
    if (given.length !== KEY_BYTES) return null;
    const transcript = `${this.#clientFirstBare},${this.first},c=${binding},r=${nonce}`;
    let found: ScramVerifier | null = null;
    for (const verifier of this.#verifiers) {
      const storedKey = base64(verifier.storedKey);
      const clientKey = xor(given, hmac(storedKey, transcript));
      if (timingSafeEqual(hash(clientKey), storedKey)) found = verifier;
    }
    if (found === null) return null;
    return { message: `v=${hmac(base64(found.serverKey), transcript).toString('base64')}`, verifier: found };
  }
}
