import { createHmac, timingSafeEqual } from 'node:crypto';
import { assert } from '../base/assert.ts';
import { crc32 } from '../base/crc.ts';
import { MAX_DATAGRAM_BYTES } from '../io/net.ts';
import type { Random } from '../io/random.ts';
import { ShortHmac } from '../protocol/short-hmac.ts';
import type { Item } from './anti-entropy.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import { DatagramCipher, SALT_BYTES, TAG_BYTES } from './datagram-cipher.ts';
import { isConfidential } from './fragments.ts';
import type { BrokerKey } from './records.ts';

/**
 * A datagram has a header, a body by type, and items. Version 1 is signed:
 *
 * | at | size | field |
 * | 0 | 1 | magic 0x4c |
 * | 1 | 1 | version (1); unknown types and items are skipped |
 * | 2 | 1 | type |
 * | 3 | 1 | zero |
 * | 4 | 4 | CRC-32 of the cluster id |
 * | 8 | 4 | sequence: +1 for each datagram of this boot |
 * | 12 | 8 | boot generation |
 * | 20 | 8 | version of the sender's own record |
 * | 28 | 2 | sender's replica id, then its brokerName (length u16, bytes) |
 * | … | | body, then items: kind u8, length u16, bytes |
 * | end − 16 | 16 | HMAC-SHA-256 over all bytes before it, truncated to 128 bits |
 *
 * Version 2 is encrypted:
 *
 * | at | size | field |
 * | 0 | 1 | magic 0x4c |
 * | 1 | 1 | version (2) |
 * | 2 | 4 | CRC-32 of the cluster id |
 * | 6 | 4 | sequence, which is also the nonce |
 * | 10 | 16 | salt of the sender's key |
 * | 26 | … | encrypted: type u8, then all that version 1 has from the boot generation to the last item |
 * | end − 16 | 16 | tag of AES-256-GCM |
 *
 * All keys are derived from the peer secret and the cluster's id. Replayed datagrams have no effect: records carry
 * versions, and a sender's address is learned only from a higher (version, sequence).
 */
const MAGIC = 0x4c;
const SIGNED = 1;
const ENCRYPTED = 2;
const MAC_BYTES = 16;
const ENCRYPTED_FROM = 10 + SALT_BYTES;
const ITEM_HEADER_BYTES = 3;
const MAX_NAME_BYTES = 255;
const MAX_SEQUENCE = 0xffff_ffff;

export const DatagramType = {
  ping: 1,
  ack: 2,
  pingRequest: 3,
  gossip: 4,
  summary: 5,
  digest: 6,
  want: 7,
  equal: 8,
  rows: 9,
  // These four belong to the exchange of users, and are always encrypted.
  userSummary: 10,
  userDigest: 11,
  userWant: 12,
  userEqual: 13,
  // Sent to the discovery address, and always encrypted. The body has the IP address (length u16, bytes) and the
  // port (u16) at which to greet the sender.
  announce: 14,
  // Between leaders; see job-hints.ts.
  jobHints: 15,
  leaderNote: 16,
} as const;

export interface DatagramSender extends BrokerKey {
  readonly generation: number;
  readonly version: number;
}

/** A verified datagram; `body` is positioned at the first byte after the header. */
export interface Opened {
  readonly type: number;
  readonly sender: DatagramSender;
  readonly sequence: number;
  readonly body: ByteReader;
  readonly isEncrypted: boolean;
  /** Encrypted, and not with the empty secret: confidential items in it are authentic. */
  readonly isPrivate: boolean;
}

/**
 * Why a datagram was rejected: it belongs to another cluster or protocol version, its MAC or tag is wrong, it is not
 * encrypted although it must be, or its fields cannot be decoded.
 */
export type Refusal = 'foreign' | 'mac' | 'unencrypted' | 'malformed';

export interface CodecOptions {
  readonly clusterId: string;
  readonly secret: string;
  /** A second secret that senders may have. */
  readonly secretAlso?: string;
  readonly random: Random;
  /** Whether only encrypted datagrams are sent and read. */
  readonly encryptedOnly?: boolean;
}

export class DatagramCodec {
  readonly #hmacs: readonly ShortHmac[];
  readonly #cipher: DatagramCipher;
  readonly #clusterHash: number;
  readonly #hasSecret: boolean;
  readonly #encryptedOnly: boolean;
  readonly #writer = new ByteWriter(MAX_DATAGRAM_BYTES);
  readonly #sealed = Buffer.alloc(MAX_DATAGRAM_BYTES);
  #sequence: number;

  constructor({ clusterId, secret, secretAlso, random, encryptedOnly = false }: CodecOptions, firstSequence = 0) {
    const secrets: readonly [string, ...string[]] = secretAlso === undefined ? [secret] : [secret, secretAlso];
    this.#hmacs = secrets.map((one) => {
      const key = createHmac('sha256', one).update(`ledgermq gossip\0${clusterId}`).digest();
      return new ShortHmac(key, MAX_DATAGRAM_BYTES);
    });

    this.#cipher = new DatagramCipher(clusterId, secrets, random);
    this.#clusterHash = crc32(Buffer.from(clusterId));
    this.#hasSecret = secret !== '';
    this.#encryptedOnly = encryptedOnly;
    this.#sequence = firstSequence;
  }

  /**
   * Begins a datagram in the shared buffer. The previous datagram must have been sent.
   * @param encrypted whether all its receivers can read encrypted datagrams
   */
  begin(type: number, sender: DatagramSender, encrypted: boolean): ByteWriter {
    const to = this.#writer;
    const sequence = this.#nextSequence();

    to.at = 0;
    to.u8(MAGIC);
    if (encrypted || this.#encryptedOnly) {
      to.u8(ENCRYPTED);
      to.u32(this.#clusterHash);
      to.u32(sequence);
      to.bytes(this.#cipher.salt);
      to.u8(type);
    } else {
      to.u8(SIGNED);
      to.u8(type);
      to.u8(0);
      to.u32(this.#clusterHash);
      to.u32(sequence);
    }

    to.u53(sender.generation);
    to.u53(sender.version);
    to.u16(sender.replicaId);
    to.text(sender.brokerName);
    return to;
  }

  /** Largest item, in bytes, that still fits. */
  capacity(to: ByteWriter): number {
    return MAX_DATAGRAM_BYTES - MAC_BYTES - ITEM_HEADER_BYTES - to.at;
  }

  /** Whether the item may travel in this datagram. Confidential ones need encryption with a secret. */
  admits(to: ByteWriter, item: Item): boolean {
    return !isConfidential(item) || (this.#hasSecret && to.buffer[1] === ENCRYPTED);
  }

  /** The datagram must have capacity for the item and admit it. */
  item(to: ByteWriter, item: Item): void {
    assert(this.admits(to, item), `item of kind ${item.kind} in a datagram that others can read`);
    to.u8(item.kind);
    to.u16(item.bytes.length);
    to.bytes(item.bytes);
  }

  /** @returns a view that is valid until the next begin() */
  seal(to: ByteWriter): Uint8Array {
    if (to.buffer[1] === SIGNED) {
      to.bytes(macOf(this.#hmacs[0] as ShortHmac, to.written));
      return to.written;
    }

    assert(to.buffer[0] === MAGIC, 'a datagram was sealed twice, with the same nonce');
    const sequence = to.buffer.readUInt32LE(6);
    const plain = to.buffer.subarray(ENCRYPTED_FROM, to.at);
    this.#sealed.set(to.buffer.subarray(0, ENCRYPTED_FROM));
    this.#cipher.seal(sequence, plain, this.#sealed, ENCRYPTED_FROM);

    to.buffer[0] = 0;
    return this.#sealed.subarray(0, to.at + TAG_BYTES);
  }

  /** Authenticates the datagram before any field is used, except for those that show a foreign one. */
  open(bytes: Uint8Array): Opened | Refusal {
    if (bytes[0] !== MAGIC) return 'foreign';

    try {
      if (bytes[1] === ENCRYPTED) return this.#openEncrypted(bytes);
      return bytes[1] === SIGNED ? this.#openSigned(bytes) : 'foreign';
    } catch {
      return 'malformed';
    }
  }

  #openSigned(bytes: Uint8Array): Opened | Refusal {
    const end = bytes.length - MAC_BYTES;
    if (end < 0) return 'foreign';

    const body = new ByteReader(bytes, 2, end);
    const type = body.u8();
    body.u8();
    if (body.u32() !== this.#clusterHash) return 'foreign';
    if (this.#encryptedOnly) return 'unencrypted';

    const mac = bytes.subarray(end);
    const isAuthentic = this.#hmacs.some((hmac) => timingSafeEqual(macOf(hmac, bytes.subarray(0, end)), mac));
    if (!isAuthentic) return 'mac';

    const sequence = body.u32();
    const sender = readSender(body);
    return { type, sequence, sender, body, isEncrypted: false, isPrivate: false };
  }

  #openEncrypted(bytes: Uint8Array): Opened | Refusal {
    if (bytes.length < ENCRYPTED_FROM + TAG_BYTES) return 'foreign';

    const head = new ByteReader(bytes, 2);
    if (head.u32() !== this.#clusterHash) return 'foreign';

    const sequence = head.u32();
    const salt = head.bytes(SALT_BYTES);
    const sealed = head.bytes(head.left);
    const opened = this.#cipher.open(salt, sequence, sealed);
    if (opened === null) return 'mac';

    const body = new ByteReader(opened.bytes);
    const type = body.u8();
    const sender = readSender(body);
    return { type, sequence, sender, body, isEncrypted: true, isPrivate: opened.isSecret };
  }

  #nextSequence(): number {
    if (this.#sequence > MAX_SEQUENCE) {
      this.#sequence = 0;
      this.#cipher.renew();
    }
    return this.#sequence++;
  }
}

function readSender(from: ByteReader): DatagramSender {
  const generation = from.u53();
  const version = from.u53();
  const replicaId = from.u16();
  return { brokerName: from.text(MAX_NAME_BYTES), replicaId, generation, version };
}

function macOf(hmac: ShortHmac, bytes: Uint8Array): Uint8Array {
  hmac.message.set(bytes);
  return hmac.digest(bytes.length).subarray(0, MAC_BYTES);
}
