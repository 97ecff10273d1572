import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto';
import * as zlib from 'node:zlib';
import { readU32, writeU32 } from '../base/bytes.ts';
import { type ObjectStore, type StoreError, UnreadableObject } from '../io/object-store.ts';
import type { Random } from '../io/random.ts';
import { type ArchiveKey, type ArchiveKeys, KEY_ID_BYTES, NO_KEY, NO_KEYS } from './keys.ts';

/** "LMQA". */
const MAGIC = 0x41514d4c;
const VERSION = 1;
const At = { magic: 0, version: 4, sizeBytes: 8, keyId: 12, salt: 12 + KEY_ID_BYTES } as const;
const HEADER_BYTES = At.salt + 32;
const TAG_BYTES = 16;
/** Each object has a key of its own, which is used once. */
const NONCE = new Uint8Array(12);
const COMPRESSION = { [zlib.constants.ZSTD_c_compressionLevel]: 1 };

export const REPLACE_OR_GO_BACK =
  'put back an intact copy or an earlier version of it, or restore to a time that does not need it';

/** The descriptions of a history are plain, so that they can be read without a key. */
const isPlain = (name: string): boolean => name.endsWith('.json');

/**
 * Compresses and encrypts the objects of another store (zstd, AES-256-GCM). An object's name is authenticated with it,
 * so one that was renamed or comes from another history is refused. A call blocks its thread for some ms for each MiB.
 */
export class EncryptedStore implements ObjectStore {
  readonly url: string;
  readonly #inner: ObjectStore;
  readonly #keys: ArchiveKeys;
  readonly #random: Random;

  constructor(inner: ObjectStore, keys: ArchiveKeys, random: Random) {
    this.url = inner.url;
    this.#inner = inner;
    this.#keys = keys;
    this.#random = random;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#inner.put(name, isPlain(name) ? bytes : this.#encrypt(name, bytes));
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#inner.create(name, isPlain(name) ? bytes : this.#encrypt(name, bytes));
  }

  async get(name: string): Promise<Uint8Array | null> {
    const bytes = await this.#inner.get(name);
    return bytes === null || isPlain(name) ? bytes : this.#decrypt(name, bytes);
  }

  list(folder: string, after?: string): Promise<string[]> {
    return this.#inner.list(folder, after);
  }

  delete(name: string): Promise<void> {
    return this.#inner.delete(name);
  }

  close(): void {
    this.#inner.close();
  }

  #encrypt(name: string, bytes: Uint8Array): Uint8Array {
    const [key] = this.#keys;
    const header = Buffer.alloc(HEADER_BYTES);
    writeU32(header, At.magic, MAGIC);
    writeU32(header, At.version, VERSION);
    writeU32(header, At.sizeBytes, bytes.length);
    header.write(key.id, At.keyId, 'hex');
    this.#random.fill(header.subarray(At.salt));
    const cipher = createCipheriv('aes-256-gcm', objectKey(key, header), NONCE).setAAD(
      Buffer.concat([header, Buffer.from(name)]),
    );
    const packed = zlib.zstdCompressSync(bytes, {
      params: COMPRESSION,
      pledgedSrcSize: bytes.length,
      chunkSize: outputBytes(bytes.length),
    });
    return Buffer.concat([header, cipher.update(packed), cipher.final(), cipher.getAuthTag()]);
  }

  #decrypt(name: string, bytes: Uint8Array): Uint8Array {
    const refused = (why: string): StoreError => new UnreadableObject(`${this.url}/${name} ${why}`);
    const damaged = (why: string): StoreError => refused(`${why}; ${REPLACE_OR_GO_BACK}`);
    if (bytes.length < HEADER_BYTES + TAG_BYTES || readU32(bytes, At.magic) !== MAGIC)
      throw damaged('is incomplete, or was not written by LedgerMQ');
    const version = readU32(bytes, At.version);
    if (version !== VERSION)
      throw refused(`has format ${version}, which this release does not know; use the release that wrote it`);
    const header = Buffer.from(bytes.subarray(0, HEADER_BYTES));
    const keyId = header.toString('hex', At.keyId, At.salt);
    const key = this.#keys.find(({ id }) => id === keyId);
    if (key === undefined && keyId === NO_KEYS[0].id)
      throw refused(`is not encrypted; to accept that, add the line ${NO_KEY} to the key file`);
    if (key === undefined)
      throw refused(
        `is encrypted with another key (id ${keyId}); give a key file that has this key in one of its lines`,
      );
    const decipher = createDecipheriv('aes-256-gcm', objectKey(key, header), NONCE).setAAD(
      Buffer.concat([header, Buffer.from(name)]),
    );
    const packed = decipher.setAuthTag(bytes.subarray(-TAG_BYTES)).update(bytes.subarray(HEADER_BYTES, -TAG_BYTES));
    const sizeBytes = readU32(header, At.sizeBytes);
    try {
      decipher.final();
      return zlib.zstdDecompressSync(packed, {
        maxOutputLength: Math.max(1, sizeBytes),
        chunkSize: outputBytes(sizeBytes),
      });
    } catch {
      throw damaged('is damaged or incomplete, or was written under another name');
    }
  }
}

function objectKey({ secret }: ArchiveKey, header: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', secret, header.subarray(At.salt), 'ledgermq archive object', 32));
}

/** Size of a buffer that takes the whole result, so that zlib need not join parts. */
const outputBytes = (sizeBytes: number): number => Math.min(sizeBytes, 64 * 1024 * 1024) + 4_096;
