import { assert } from '../base/assert.ts';
import { crc32 } from '../base/crc.ts';
import { MAX_DATAGRAM_BYTES } from '../io/net.ts';
import type { Random } from '../io/random.ts';
import type { Item } from './anti-entropy.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import { DatagramCipher, SALT_BYTES, TAG_BYTES } from './datagram-cipher.ts';
import { isConfidential } from './fragments.ts';
import type { BrokerKey } from './records.ts';

/**
 * A datagram has a header, a body by type, and items. It is encrypted:
 *
 * | at | size | field |
 * | 0 | 1 | magic 0x4c |
 * | 1 | 1 | version (2); unknown types and items are skipped |
 * | 2 | 4 | CRC-32 of the cluster id |
 * | 6 | 4 | sequence, which is also the nonce |
 * | 10 | 16 | salt of the sender's key |
 * | 26 | … | encrypted: type u8, boot generation u64, record version u64, replica id u16, brokerName, body, items |
 * | end − 16 | 16 | tag of AES-256-GCM |
 *
 * An item has a kind u8, a length u16, and its bytes.
 *
 * All keys are derived from the peer secret and the cluster's id. Replayed datagrams have no effect: records carry
 * versions, and a sender's address is learned only from a higher (version, sequence).
 */
const MAGIC = 0x4c;
/** The version of the format. Releases before 0.8.0 also had version 1, without encryption. */
const ENCRYPTED = 2;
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
  // These four belong to the exchange of users.
  userSummary: 10,
  userDigest: 11,
  userWant: 12,
  userEqual: 13,
  // Sent to the discovery address. The body has the IP address (length u16, bytes) and the port (u16) at which
  // to greet the sender.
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
  /** Not encrypted with the empty secret: confidential items in it are authentic. */
  readonly isPrivate: boolean;
}

/**
 * Why a datagram was rejected: it belongs to another cluster or protocol version, its tag is wrong, it is not
 * encrypted, or its fields cannot be decoded.
 */
export type Refusal = 'foreign' | 'mac' | 'malformed';

export interface CodecOptions {
  readonly clusterId: string;
  readonly secret: string;
  /** A second secret that senders may have. */
  readonly secretAlso?: string;
  readonly random: Random;
}

export class DatagramCodec {
  readonly #cipher: DatagramCipher;
  readonly #clusterHash: number;
  readonly #hasSecret: boolean;
  readonly #writer = new ByteWriter(MAX_DATAGRAM_BYTES);
  readonly #encrypted = Buffer.alloc(MAX_DATAGRAM_BYTES);
  #sequence: number;

  constructor({ clusterId, secret, secretAlso, random }: CodecOptions, firstSequence = 0) {
    const secrets: readonly [string, ...string[]] = secretAlso === undefined ? [secret] : [secret, secretAlso];
    this.#cipher = new DatagramCipher(clusterId, secrets, random);
    this.#clusterHash = crc32(Buffer.from(clusterId));
    this.#hasSecret = secret !== '';
    this.#sequence = firstSequence;
  }

  /** Begins a datagram in the shared buffer. The previous datagram must have been sent. */
  begin(type: number, sender: DatagramSender): ByteWriter {
    const to = this.#writer;
    const sequence = this.#nextSequence();

    to.at = 0;
    to.u8(MAGIC);
    to.u8(ENCRYPTED);
    to.u32(this.#clusterHash);
    to.u32(sequence);
    to.bytes(this.#cipher.salt);
    to.u8(type);

    to.u53(sender.generation);
    to.u53(sender.version);
    to.u16(sender.replicaId);
    to.text(sender.brokerName);
    return to;
  }

  /** Largest item, in bytes, that still fits. */
  capacity(to: ByteWriter): number {
    return MAX_DATAGRAM_BYTES - TAG_BYTES - ITEM_HEADER_BYTES - to.at;
  }

  /** Whether the item may be sent. Confidential ones need a secret. */
  admits(item: Item): boolean {
    return !isConfidential(item) || this.#hasSecret;
  }

  /** The datagram must have capacity for the item and admit it. */
  item(to: ByteWriter, item: Item): void {
    assert(this.admits(item), `item of kind ${item.kind} in a datagram that others can read`);
    to.u8(item.kind);
    to.u16(item.bytes.length);
    to.bytes(item.bytes);
  }

  /** @returns a view that is valid until the next begin() */
  encrypt(to: ByteWriter): Uint8Array {
    assert(to.buffer[0] === MAGIC, 'a datagram was encrypted twice, with the same nonce');
    const sequence = to.buffer.readUInt32LE(6);
    const plain = to.buffer.subarray(ENCRYPTED_FROM, to.at);
    this.#encrypted.set(to.buffer.subarray(0, ENCRYPTED_FROM));
    this.#cipher.encrypt(sequence, plain, this.#encrypted, ENCRYPTED_FROM);

    to.buffer[0] = 0;
    return this.#encrypted.subarray(0, to.at + TAG_BYTES);
  }

  /** Authenticates the datagram before any field is used, except for those that show a foreign one. */
  open(bytes: Uint8Array): Opened | Refusal {
    if (bytes[0] !== MAGIC) return 'foreign';

    try {
      return bytes[1] === ENCRYPTED ? this.#openEncrypted(bytes) : 'foreign';
    } catch {
      return 'malformed';
    }
  }

  #openEncrypted(bytes: Uint8Array): Opened | Refusal {
    if (bytes.length < ENCRYPTED_FROM + TAG_BYTES) return 'foreign';

    const head = new ByteReader(bytes, 2);
    if (head.u32() !== this.#clusterHash) return 'foreign';

    const sequence = head.u32();
    const salt = head.bytes(SALT_BYTES);
    const encrypted = head.bytes(head.left);
    const opened = this.#cipher.open(salt, sequence, encrypted);
    if (opened === null) return 'mac';

    const body = new ByteReader(opened.bytes);
    const type = body.u8();
    const sender = readSender(body);
    return { type, sequence, sender, body, isPrivate: opened.isSecret };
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
