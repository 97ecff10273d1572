import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  hkdfSync,
  type KeyObject,
} from 'node:crypto';
import type { Random } from '../../io/random.ts';
import { LedgerError } from '../errors.ts';

/**
 * Passwords that brokers can read. RocketMQ's clients sign their calls with the password, so a broker needs the
 * password itself to check them. The administrator's client encrypts it with a public key (X25519, HKDF-SHA-256,
 * AES-256-GCM), so that it neither travels nor is stored in readable form. All brokers derive the private key from the
 * same file.
 */
const KEY_BYTES = 32;
const TAG_BYTES = 16;
/** Each encrypted password has a key of its own, so the nonce never repeats under one key. */
const NONCE = Buffer.alloc(12);
/** What precedes the 32 bytes of a key in its standard encodings (RFC 8410). */
const PRIVATE_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex');
const PUBLIC_PREFIX = Buffer.from('302a300506032b656e032100', 'hex');
/** Base64 text of the sender's key, the tag and 1–256 characters. */
const ENCRYPTED = /^[A-Za-z0-9+/]{64,408}={0,2}$/;

const privateKey = (bytes: Uint8Array): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PRIVATE_PREFIX, bytes]), format: 'der', type: 'pkcs8' });
const publicKey = (bytes: Uint8Array): KeyObject =>
  createPublicKey({ key: Buffer.concat([PUBLIC_PREFIX, bytes]), format: 'der', type: 'spki' });
const bytesOf = (key: KeyObject): Buffer =>
  createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(PUBLIC_PREFIX.length);

/** The user's name is part of the key: the text is useless in the record of another user. */
function passwordKey(own: KeyObject, other: KeyObject, sender: Uint8Array, user: string): Buffer {
  const shared = diffieHellman({ privateKey: own, publicKey: other });
  return Buffer.from(hkdfSync('sha256', shared, sender, `ledgermq password ${user}`, KEY_BYTES));
}

export function isEncryptedPassword(text: string): boolean {
  return ENCRYPTED.test(text);
}

/** @param key base64 text of SigningKey.publicKey @throws LedgerError BAD_REQUEST */
export function encryptPassword(key: string, user: string, password: string, random: Random): string {
  const receiver = Buffer.from(key, 'base64');
  if (receiver.length !== KEY_BYTES)
    throw new LedgerError('BAD_REQUEST', 'the key for passwords of RocketMQ clients is malformed');
  const seed = Buffer.alloc(KEY_BYTES);
  random.fill(seed);
  const own = privateKey(seed);
  const sender = bytesOf(own);
  const cipher = createCipheriv('aes-256-gcm', passwordKey(own, publicKey(receiver), sender, user), NONCE);
  const text = Buffer.concat([cipher.update(password, 'latin1'), cipher.final()]);
  return Buffer.concat([sender, cipher.getAuthTag(), text]).toString('base64');
}

/** A key that all brokers have, for the logins of RocketMQ's clients. */
export class SigningKey {
  readonly #key: KeyObject;
  /** Base64 text, for encryptPassword(). */
  readonly publicKey: string;
  /** For originProof(). */
  readonly originKey: string;

  /** @param secret the same text at all brokers */
  constructor(secret: string) {
    const derived = (purpose: string): Buffer =>
      Buffer.from(hkdfSync('sha256', secret, '', `ledgermq ${purpose}`, KEY_BYTES));
    this.#key = privateKey(derived('passwords'));
    this.originKey = derived('origins').toString('base64');
    this.publicKey = bytesOf(this.#key).toString('base64');
  }

  /** @returns null if the password was encrypted with another key or for another user */
  open(user: string, encrypted: string): string | null {
    const bytes = Buffer.from(encrypted, 'base64');
    const sender = bytes.subarray(0, KEY_BYTES);
    const tag = bytes.subarray(KEY_BYTES, KEY_BYTES + TAG_BYTES);
    const text = bytes.subarray(KEY_BYTES + TAG_BYTES);
    try {
      const decipher = createDecipheriv('aes-256-gcm', passwordKey(this.#key, publicKey(sender), sender, user), NONCE, {
        authTagLength: TAG_BYTES,
      });
      decipher.setAuthTag(tag);
      return Buffer.concat([decipher.update(text), decipher.final()]).toString('latin1');
    } catch {
      return null;
    }
  }
}
