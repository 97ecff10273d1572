import { shortLivedBytes } from '../../base/slab.ts';
import type { Clock } from '../../io/clock.ts';
import type { StreamConnection, StreamHandlers } from '../../io/net.ts';
import type { Random } from '../../io/random.ts';
import type { GroupRun } from '../../log/types.ts';
import { PEER_HEADER_BYTES, PeerFrameError, PeerFrameType } from '../../protocol/peer-frame.ts';
import { decodeControl, encodeControl, PeerChannel, type PeerHello } from '../../protocol/peer-frame-handshake.ts';
import { bool, map, optional, u16, u53 } from '../../protocol/schema.ts';
import type { AppendRequest, Message, ReplicaId } from '../../raft/types.ts';
import type { PeerHealth } from '../leadership/leadership.ts';
import { decodeMessage, encodeMessage, isRaftMessage, MAX_MESSAGE_HEAD_BYTES, messageWallMs } from './peer-messages.ts';

/** Initial size of the receive buffer, which grows to fit what arrives: most groups are small. */
const FIRST_RECEIVE_BYTES = 64 * 1024;

const KEEP_ALIVE = new Uint8Array(0);
/** For connections without TLS. */
const NO_BINDING = new Uint8Array(0);

const wireHealth = map({
  belowReserve: bool,
  priority: u16,
  disk: optional(map({ freeBytes: u53, totalBytes: u53 })),
  diskPosition: optional(u53),
  isApplying: optional(bool),
  logStart: optional(u53),
  filesStart: optional(u53),
  isDuplicate: optional(bool),
});

/** `isDuplicate`: the sender refuses the receiver, because another process answers at the receiver's address. */
export type KeepAlive = PeerHealth & { readonly isDuplicate?: boolean };

export interface PeerLinkEvents {
  ready(link: PeerLink, peer: PeerHello): void;
  message(message: Message): void;
  /** `bytes` is valid during the call only. @returns false: the bytes are damaged, the link is closed */
  append(message: AppendRequest, bytes: Uint8Array): boolean;
  /** Every Raft message carries its sender's wall clock, for the median that log time follows. */
  clock(peer: ReplicaId, wallMs: number): void;
  /** A keep-alive carries the peer's health. */
  health?(peer: ReplicaId, health: KeepAlive): void;
  /** `head` and `bytes` are valid during the call only. */
  snapshotSlice(peer: ReplicaId, head: Uint8Array, bytes: Uint8Array): void;
  /** A question or answer about the log's bytes. `head` and `bytes` are valid during the call only. */
  repair(peer: ReplicaId, type: PeerFrameType, head: Uint8Array, bytes: Uint8Array): void;
  refused(reason: string): void;
  closed(link: PeerLink, reset: boolean): void;
}

export interface PeerLinkOptions {
  readonly role: 'dialer' | 'acceptor';
  readonly own: PeerHello;
  readonly secret: string;
  readonly secretAlso?: string;
  readonly random: Random;
  readonly clock: Clock;
  /** Dialler only: id of the replica that must answer. */
  readonly expected?: ReplicaId;
  /** See PeerChannelOptions. */
  screen?(peer: PeerHello): string | null;
  readonly events: PeerLinkEvents;
}

/** One connection to another replica. It carries the handshake, Raft messages, and groups in their on-disk format. */
export class PeerLink {
  readonly #options: PeerLinkOptions;
  readonly #channel: PeerChannel;
  /** Runs of the hot tail that are held until the socket has taken their bytes. */
  readonly #held = new Set<GroupRun>();
  #connection: StreamConnection | null = null;
  #peer: PeerHello | null = null;
  #receiveBuffer = new Uint8Array(0);
  /** Monotonic ms of the last bytes from the peer. */
  heardAtMs: number;
  #ended = false;
  /** This side closed the link, which says nothing about the peer's health. */
  #destroyed = false;

  constructor(options: PeerLinkOptions) {
    this.#options = options;
    this.heardAtMs = options.clock.monotonicMs();

    const { events } = options;
    this.#channel = new PeerChannel({
      role: options.role,
      own: options.own,
      secret: options.secret,
      ...(options.secretAlso === undefined ? {} : { secretAlso: options.secretAlso }),
      binding: () => this.#connection?.binding ?? NO_BINDING,
      random: options.random,
      ...(options.expected === undefined ? {} : { expected: options.expected }),
      screen: (peer) => options.screen?.(peer) ?? null,
      send: (bytes) => this.#connection?.write(bytes),
      ready: (peer) => {
        this.#peer = peer;
        events.ready(this, peer);
      },
      allocate: (_type, _head, sizeBytes) => {
        if (this.#receiveBuffer.length < sizeBytes) {
          this.#receiveBuffer = new Uint8Array(Math.max(FIRST_RECEIVE_BYTES, sizeBytes));
        }
        return this.#receiveBuffer.subarray(0, sizeBytes);
      },
      frame: (type, head, payload) => this.#onFrame(type, head, payload),
    });
  }

  readonly streamHandlers: StreamHandlers = {
    onOpen: () => this.#channel.open(),
    onData: (_connection, bytes) => this.#onData(bytes),
    onClose: (_connection, reset) => this.#onClose(reset && !this.#destroyed),
  };

  /** 0 until the handshake is done. */
  get peerId(): ReplicaId {
    return this.#peer?.replicaId ?? 0;
  }

  /** What the peer said about itself in the handshake; null until that is done. */
  get peer(): PeerHello | null {
    return this.#peer;
  }

  /** The peer knew at the handshake that the group is formed. */
  get peerWasFormed(): boolean {
    return this.#peer?.formedWith != null;
  }

  /** Membership epoch that this side announced in the handshake. */
  get saidEpoch(): number {
    return this.#options.own.epoch ?? 0;
  }

  /** Address of the other end, without its port. */
  get remoteHost(): string {
    return (this.#connection?.remoteAddress ?? '').replace(/:\d+$/, '');
  }

  get bufferedBytes(): number {
    return this.#connection?.bufferedBytes ?? 0;
  }

  /** Bytes of the hot tail that are held for this link. */
  get heldBytes(): number {
    let total = 0;
    for (const run of this.#held) total += run.bytes.length;
    return total;
  }

  attach(connection: StreamConnection): void {
    this.#connection = connection;
  }

  sendMessage(message: Message): void {
    this.#writeHead(message, 0);
  }

  sendAppend(message: AppendRequest, runs: readonly GroupRun[]): void {
    let payloadBytes = 0;
    for (const run of runs) payloadBytes += run.bytes.length;

    const isHeadWritten = !this.#ended && this.#writeHead(message, payloadBytes);
    if (!isHeadWritten) {
      for (const run of runs) run.ref.release();
      return;
    }

    for (const run of runs) {
      this.#held.add(run);
      (this.#connection as StreamConnection).write(run.bytes, () => this.#release(run));
    }

    if (this.#ended) this.#releaseAll();
  }

  /**
   * @param onFlushed called when the socket has taken the bytes, so that the next slice may follow. It is not called if
   * the link closes
   */
  sendSnapshotSlice(head: Uint8Array, bytes: Uint8Array, onFlushed: () => void): void {
    if (this.#ended || this.#connection === null || !this.#channel.ready) return;

    const frame = this.#channel.writer.encodeFrame(PeerFrameType.snapshotSlice, head, bytes.length);
    this.#connection.write(frame);
    this.#connection.write(bytes, onFlushed);
  }

  /** Reports a follower's progress to the leader in a slice without bytes; see InstallerPorts.notifyWritten. */
  sendSnapshotWritten(head: Uint8Array): void {
    if (this.#ended || this.#connection === null || !this.#channel.ready) return;
    this.#connection.write(this.#channel.writer.encodeFrame(PeerFrameType.snapshotSlice, head));
  }

  /** @returns false: the link is not open */
  sendRepair(type: PeerFrameType, head: Uint8Array, bytes: Uint8Array | null, onFlushed?: () => void): boolean {
    if (this.#ended || this.#destroyed || this.#connection === null || this.#peer === null) return false;

    this.#connection.write(this.#channel.writer.encodeFrame(type, head, bytes?.length ?? 0));
    if (bytes !== null && bytes.length > 0) this.#connection.write(bytes, onFlushed);
    else onFlushed?.();
    return true;
  }

  sendKeepAlive(health: KeepAlive | null): void {
    if (this.#ended || !this.#channel.ready) return;

    const head = health === null ? KEEP_ALIVE : encodeControl(health);
    this.#connection?.write(this.#channel.writer.encodeFrame(PeerFrameType.control, head));
  }

  /** All references to the hot tail are released when this returns. */
  destroy(): void {
    this.#destroyed = true;
    this.#releaseAll();
    this.#channel.end();
    this.#connection?.destroy();
  }

  #writeHead(message: Message, payloadBytes: number): boolean {
    if (this.#ended || this.#destroyed || this.#connection === null || !this.#channel.ready) return false;

    const frame = shortLivedBytes(PEER_HEADER_BYTES + MAX_MESSAGE_HEAD_BYTES);
    const headBytes = encodeMessage(message, this.#options.clock.wallMs(), frame, PEER_HEADER_BYTES);
    this.#channel.writer.encodeFrameHeader(frame, 0, PeerFrameType[message.type], headBytes, payloadBytes);

    this.#connection.write(frame.subarray(0, PEER_HEADER_BYTES + headBytes));
    return true;
  }

  #onData(bytes: Uint8Array): void {
    this.heardAtMs = this.#options.clock.monotonicMs();
    try {
      this.#channel.receive(bytes);
    } catch (error) {
      if (!(error instanceof PeerFrameError)) throw error;
      this.#options.events.refused(error.message);
      this.destroy();
    }
  }

  #onFrame(type: PeerFrameType, head: Uint8Array, payload: Uint8Array): void {
    const { events, own } = this.#options;
    const peer = this.peerId;

    if (type === PeerFrameType.snapshotSlice) {
      events.snapshotSlice(peer, head, payload);
      return;
    }

    if (type === PeerFrameType.repairQuestion || type === PeerFrameType.repairAnswer) {
      events.repair(peer, type, head, payload);
      return;
    }

    if (type === PeerFrameType.control && head.length > 0) {
      events.health?.(peer, decodeControl(head, wireHealth));
    }
    if (!isRaftMessage(type)) return;

    const message = decodeMessage(type, head, peer, own.replicaId);
    events.clock(peer, messageWallMs(head));
    if (message.type === 'appendRequest' && payload.length > 0) {
      const isDamaged = !events.append(message, payload);
      if (isDamaged) throw new PeerFrameError('badHead', 'damaged write group');
    } else {
      events.message(message);
    }
  }

  #release(run: GroupRun): void {
    const wasHeld = this.#held.delete(run);
    if (wasHeld) run.ref.release();
  }

  #releaseAll(): void {
    for (const run of [...this.#held]) this.#release(run);
  }

  #onClose(reset: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#releaseAll();
    this.#options.events.closed(this, reset);
  }
}
