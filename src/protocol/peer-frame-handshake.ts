import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Random } from '../io/random.ts';
import { LedgerError } from './errors.ts';
import { pack, unpack } from './msgpack.ts';
import { PeerFrameError, PeerFrameParser, PeerFrameType, PeerFrameWriter } from './peer-frame.ts';
import { bool, int, map, nullable, optional, type Schema, textUpTo, u16, u53 } from './schema.ts';

const PEER_PROTOCOL_VERSION = 1;
const NONCE_BYTES = 16;
const PROOF_BYTES = 32;

/** What a replica announces about itself when a link opens. */
export interface PeerHello {
  readonly clusterId: string;
  readonly brokerName: string;
  readonly replicaId: number;
  /** Created once, with the data directory, before the replica sends anything. */
  readonly incarnation: string;
  /** Replica id → incarnation when the group was formed; null while this replica does not know of a formation. */
  readonly formedWith: Readonly<Record<string, string>> | null;
  /**
   * Newest feature level that its release can read; missing: the first (src/broker/admin/settings/state/feature-level.ts).
   */
  readonly maxFeatureLevel?: number;
  /** Feature level of its group, as far as it has applied the log. */
  readonly featureLevel?: number;
  /** Epoch of its group's membership, which `raft recover` raises. Missing: 0. */
  readonly epoch?: number;
  /** Its address, with its client port: a replica that lags behind may not know the address of a new member. */
  readonly host?: string;
  readonly port?: number;
  /** Wall time at which its process started. It distinguishes two processes that run on copies of one directory. */
  readonly startedMs?: number;
  /**
   * Whether it votes in a group that has a leader. Missing: its own log does not name it as a member, or its release is
   * older.
   */
  readonly hasLeader?: boolean;
  /** Size of its segments, if its group or its setting has decided that. */
  readonly segmentBytes?: number;
  /**
   * Otherwise the size that suits its volume. Both are missing if its release is older, or if it must be able to go
   * back to one.
   */
  readonly proposedSegmentBytes?: number;
}

interface WireHello extends PeerHello {
  readonly minVersion: number;
  readonly maxVersion: number;
  /** Hex. */
  readonly nonce: string;
}

const name = textUpTo(256);
const incarnations: Schema<Readonly<Record<string, string>>> = (value, field) => {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new LedgerError('BAD_REQUEST', `field ${field} is missing or not valid`);
  const entries = Object.entries(value);
  if (entries.length > 64) throw new LedgerError('BAD_REQUEST', `field ${field} is missing or not valid`);
  return Object.fromEntries(entries.map(([id, incarnation]) => [id, name(incarnation, field)]));
};
const wireHello = map({
  minVersion: u16,
  maxVersion: u16,
  clusterId: name,
  brokerName: name,
  replicaId: int(1, 0xffff),
  incarnation: name,
  formedWith: nullable(incarnations),
  nonce: textUpTo(NONCE_BYTES * 2),
  maxFeatureLevel: optional(u16),
  featureLevel: optional(u16),
  epoch: optional(u53),
  host: optional(name),
  port: optional(u16),
  startedMs: optional(u53),
  hasLeader: optional(bool),
  segmentBytes: optional(u53),
  proposedSegmentBytes: optional(u53),
});

/** The head of a control frame. */
export function encodeControl(value: unknown): Uint8Array {
  return pack(value);
}
/** @throws PeerFrameError badHead */
export function decodeControl<T>(head: Uint8Array, schema: Schema<T>): T {
  try {
    return schema(unpack(head), 'control');
  } catch (error) {
    throw new PeerFrameError('badHead', error instanceof Error ? error.message : 'malformed');
  }
}

export interface PeerChannelOptions {
  readonly role: 'dialer' | 'acceptor';
  readonly own: PeerHello;
  /** Shared by all replicas of the cluster. An empty secret protects only against configuration mistakes. */
  readonly secret: string;
  /**
   * A second secret that the peer may have while the cluster's secret is being changed. This side never proves itself
   * with it first.
   */
  readonly secretAlso?: string;
  /**
   * Bytes that both ends derive from the connection, such as TLS exporter bytes. The proofs cover them, so a relay
   * between two connections fails. Called when the stream is open. Default: none
   */
  binding?(): Uint8Array;
  readonly random: Random;
  /** For a dialer: id of the replica that it wants to reach. Another replica may have the address by then. */
  readonly expected?: number;
  /**
   * Called before this side proves itself, so that a refused peer never acts on this side's hello. A dialer has
   * verified the peer's hello by then; an acceptor has not.
   * @returns the reason to refuse the peer; null: none
   */
  screen?(peer: PeerHello): string | null;
  /** Sends bytes to the stream, in order. They are not modified afterwards. */
  send(bytes: Uint8Array): void;
  /**
   * Called before any frame(), when the peer has proved that it has the secret and belongs to this cluster and group.
   */
  ready(peer: PeerHello): void;
  /** Like PeerFrameSink; called only after ready(). */
  allocate(type: PeerFrameType, head: Uint8Array, sizeBytes: number): Uint8Array;
  frame(type: PeerFrameType, head: Uint8Array, payload: Uint8Array): void;
}

/**
 * One link between two replicas: a handshake, then frames. It does no I/O itself.
 *
 * dialer → hello(nonce); acceptor → hello(nonce), proof; dialer → proof. A proof is an HMAC-SHA-256, keyed by the
 * secret, over the role's name and both hellos. So each side answers a fresh nonce (no replay), a side's own proof
 * cannot be sent back to it (roles), and the contents of the hellos (cluster, ids, incarnation) are authenticated too.
 * The keys of the two directions are derived in the same way.
 *
 * The acceptor proves itself with its `secret`. The dialer tries its `secret` and then `secretAlso`, and answers with
 * the one that fits. So two replicas connect in both directions if each one's `secret` is among the secrets of the
 * other.
 */
export class PeerChannel {
  readonly #options: PeerChannelOptions;
  readonly #parser: PeerFrameParser;
  /** Writes the headers of frames that are sent after ready(). */
  readonly writer = new PeerFrameWriter();
  /** The secret of this link. The dialer changes it to the one that the acceptor has. */
  #secret: string;
  #binding: Uint8Array = new Uint8Array(0);
  #ownHello: Uint8Array = new Uint8Array(0);
  #peer: PeerHello | null = null;
  #transcript: readonly [Uint8Array, Uint8Array] | null = null;
  #ready = false;

  constructor(options: PeerChannelOptions) {
    this.#options = options;
    this.#secret = options.secret;
    this.#parser = new PeerFrameParser({
      allocate: (type, head, sizeBytes) => {
        if (!this.ready) throw new PeerFrameError('refused', 'payload before the handshake ended');
        return options.allocate(type, head, sizeBytes);
      },
      frame: (type, head, payload) => {
        if (this.ready) options.frame(type, head, payload);
        else this.#onHandshake(type, head);
      },
    });
  }

  get ready(): boolean {
    return this.#ready;
  }

  /** Called when the stream is open. */
  open(): void {
    if (this.#options.role === 'dialer') this.#sendHello();
  }

  /** @throws PeerFrameError: close the link */
  receive(chunk: Uint8Array): void {
    this.#parser.push(chunk);
  }

  /** Called when the link is closing: no more frames are delivered. */
  end(): void {
    this.#parser.end();
  }

  #sendHello(): void {
    const nonce = new Uint8Array(NONCE_BYTES);
    this.#options.random.fill(nonce);
    const {
      clusterId,
      brokerName,
      replicaId,
      incarnation,
      formedWith,
      maxFeatureLevel,
      featureLevel,
      epoch,
      host,
      port,
    } = this.#options.own;
    const { startedMs, hasLeader, segmentBytes, proposedSegmentBytes } = this.#options.own;
    const hello: WireHello = {
      minVersion: PEER_PROTOCOL_VERSION,
      maxVersion: PEER_PROTOCOL_VERSION,
      clusterId,
      brokerName,
      replicaId,
      incarnation,
      // Packing an object with integer keys makes V8 deoptimize msgpackr's writer of maps again and again, for as long
      // as the process runs. Behind a proxy the object gives the same bytes without that effect.
      formedWith: formedWith === null ? null : new Proxy(formedWith, {}),
      nonce: Buffer.from(nonce).toString('hex'),
      ...(maxFeatureLevel === undefined ? {} : { maxFeatureLevel }),
      ...(featureLevel === undefined ? {} : { featureLevel }),
      ...(epoch === undefined ? {} : { epoch }),
      ...(host === undefined || port === undefined ? {} : { host, port }),
      ...(startedMs === undefined ? {} : { startedMs }),
      ...(hasLeader === undefined ? {} : { hasLeader }),
      ...(segmentBytes === undefined ? {} : { segmentBytes }),
      ...(proposedSegmentBytes === undefined ? {} : { proposedSegmentBytes }),
    };
    this.#ownHello = Uint8Array.from(pack(hello));
    this.#options.send(this.writer.encodeFrame(PeerFrameType.hello, this.#ownHello));
  }

  #onHandshake(type: PeerFrameType, head: Uint8Array): void {
    if (type === PeerFrameType.hello && this.#peer === null) {
      this.#onHello(head);
    } else if (type === PeerFrameType.proof && this.#transcript !== null) {
      this.#onProof(head);
    } else {
      throw new PeerFrameError('refused', `unexpected frame of type ${type} in the handshake`);
    }
  }

  #onHello(head: Uint8Array): void {
    const peer = decodeControl(head, wireHello);
    const { own, role, expected } = this.#options;
    if (peer.minVersion > PEER_PROTOCOL_VERSION || peer.maxVersion < PEER_PROTOCOL_VERSION) {
      throw new PeerFrameError(
        'refused',
        `the peer supports protocol versions ${peer.minVersion}…${peer.maxVersion}, this replica ${PEER_PROTOCOL_VERSION}`,
      );
    }
    if (peer.clusterId !== own.clusterId || peer.brokerName !== own.brokerName) {
      throw new PeerFrameError(
        'refused',
        `the peer belongs to ${peer.clusterId}/${peer.brokerName}, this replica to ${own.clusterId}/${own.brokerName} (settings clusterId and brokerName)`,
      );
    }
    if (peer.replicaId === own.replicaId)
      throw new PeerFrameError(
        'refused',
        `the peer has the same id as this replica, ${own.replicaId}: this replica runs twice, or a replicaId is wrong`,
      );
    // Checked before this side sends its proof. After that proof the peer would treat this link as new, and close the
    // working link that it has.
    if (expected !== undefined && peer.replicaId !== expected)
      throw new PeerFrameError(
        'refused',
        `replica ${peer.replicaId} answers at the address of replica ${expected}; check the setting replicas`,
      );
    this.#peer = {
      clusterId: peer.clusterId,
      brokerName: peer.brokerName,
      replicaId: peer.replicaId,
      incarnation: peer.incarnation,
      formedWith: peer.formedWith,
      ...(peer.maxFeatureLevel === undefined ? {} : { maxFeatureLevel: peer.maxFeatureLevel }),
      ...(peer.featureLevel === undefined ? {} : { featureLevel: peer.featureLevel }),
      ...(peer.epoch === undefined ? {} : { epoch: peer.epoch }),
      ...(peer.host === undefined || peer.port === undefined ? {} : { host: peer.host, port: peer.port }),
      ...(peer.startedMs === undefined ? {} : { startedMs: peer.startedMs }),
      ...(peer.hasLeader === undefined ? {} : { hasLeader: peer.hasLeader }),
      ...(peer.segmentBytes === undefined ? {} : { segmentBytes: peer.segmentBytes }),
      ...(peer.proposedSegmentBytes === undefined ? {} : { proposedSegmentBytes: peer.proposedSegmentBytes }),
    };
    const peerHello = Uint8Array.from(head);
    this.#binding = this.#options.binding?.() ?? this.#binding;
    if (role === 'acceptor') {
      this.#sendHello();
      this.#transcript = [peerHello, this.#ownHello];
      this.#sendProof();
    } else {
      this.#transcript = [this.#ownHello, peerHello];
    }
  }

  #onProof(head: Uint8Array): void {
    const { role, secretAlso } = this.#options;
    const label = role === 'dialer' ? 'proof of acceptor' : 'proof of dialer';
    const isProven = (): boolean => head.length === PROOF_BYTES && timingSafeEqual(head, this.#derive(label));
    let proven = isProven();
    if (!proven && role === 'dialer' && secretAlso !== undefined) {
      this.#secret = secretAlso;
      proven = isProven();
    }
    if (!proven) {
      const relayed = this.#binding.length === 0 ? '' : ', or another process decrypts the traffic between them';
      throw new PeerFrameError(
        'refused',
        `the peer has a different secret than this replica (setting peerSecret)${relayed}`,
      );
    }
    // The dialer sends its proof only to a peer that has proved itself, so that an unknown acceptor gets nothing from
    // which to guess the secret.
    if (role === 'dialer') this.#sendProof();
    this.writer.setKey(this.#derive(role === 'dialer' ? 'key to acceptor' : 'key to dialer'));
    this.#parser.setKey(this.#derive(role === 'dialer' ? 'key to dialer' : 'key to acceptor'));
    this.#ready = true;
    this.#options.ready(this.#peer as PeerHello);
  }

  #sendProof(): void {
    const refusal = this.#options.screen?.(this.#peer as PeerHello) ?? null;
    if (refusal !== null) throw new PeerFrameError('refused', refusal);
    const proof = this.#derive(this.#options.role === 'dialer' ? 'proof of dialer' : 'proof of acceptor');
    this.#options.send(this.writer.encodeFrame(PeerFrameType.proof, proof));
  }

  #derive(label: string): Uint8Array {
    const [dialer, acceptor] = this.#transcript as readonly [Uint8Array, Uint8Array];
    // MessagePack values are self-delimiting, so no two pairs of hellos give the same bytes, and the binding is all
    // that follows them.
    const mac = createHmac('sha256', this.#secret).update(`ledgermq ${label}\0`);
    return mac.update(dialer).update(acceptor).update(this.#binding).digest();
  }
}
