import { hostPort } from '../../base/host-port.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { Listener, Net, StreamConnection } from '../../io/net.ts';
import type { Random } from '../../io/random.ts';
import { untilBeat } from '../../io/waits.ts';
import type { GroupRun } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { PeerFrameType } from '../../protocol/peer-frame.ts';
import type { AppendRequest, Message, ReplicaId } from '../../raft/types.ts';
import type { PeerHealth } from '../leadership/leadership.ts';
import type { PeerIdentity } from '../membership/formation.ts';
import { PeerLink, type PeerLinkEvents } from './peer-link.ts';

/** Time between two dials of a peer that does not answer: short, because a restarted peer is needed for the quorum. */
const REDIAL_MS = 100;
const MAX_REDIAL_MS = 1000;
/** A link whose handshake takes longer is dropped. */
const HANDSHAKE_TIMEOUT_MS = 3000;
/** Interval of keep-alives. They make silence a sign of a dead link, also on links without Raft heartbeats. */
const KEEPALIVE_INTERVAL_MS = 1000;
/** A link that was silent for this long is closed as dead: TCP alone would take a quarter of an hour to notice. */
const LINK_SILENCE_MS = 4000;
/** Further connections are refused while this many handshakes are unfinished. */
const MAX_HANDSHAKES = 16;
/** Accepted links that may be on standby. Further ones are closed. */
const MAX_STANDBY = 16;
/**
 * Replaces LINK_SILENCE_MS for a dialled link while another process claims the id of its peer. That peer has probably
 * restarted or moved.
 */
const CONTESTED_SILENCE_MS = 1500;
/**
 * Two processes run under one id if both are heard this long after the second one connected. Bytes that arrive earlier
 * may come from a process that has died since.
 */
const DUPLICATE_AFTER_MS = 2000;

/** Responses. They count towards a majority or report a peer's progress. */
const ANSWERS: ReadonlySet<Message['type']> = new Set([
  'preVoteResponse',
  'voteResponse',
  'appendResponse',
  'heartbeatResponse',
  'snapshotResponse',
]);

export interface PeerAddress {
  readonly replicaId: ReplicaId;
  readonly host: string;
  /** Peer port (P + 1). */
  readonly port: number;
}

/** A second process that runs under the id of a peer. */
export interface Duplicate {
  readonly peer: ReplicaId;
  /** Where the member answers. */
  readonly address: string;
  /** Host from which the second process connects. */
  readonly other: string;
}

export interface PeerLinksOptions {
  readonly clusterId: string;
  readonly brokerName: string;
  readonly secret: string;
  /** A second secret that peers may have. */
  readonly secretAlso?: string;
  readonly host: string;
  readonly port: number;
  /** Initial peers; setPeers() and dialAlso() change them. */
  readonly peers: readonly PeerAddress[];
  readonly clock: Clock;
  readonly random: Random;
  readonly net: Net;
  /** Identity that this replica presents when a link opens. */
  identity(): PeerIdentity;
  /** Health that this replica reports with each keep-alive. */
  health?(): PeerHealth;
  /** Called for a dialled peer before it learns this replica's identity. @returns the reason to refuse it, or null */
  screen?(peer: PeerIdentity): string | null;
  /**
   * @param isDialled the peer answered at the address that this replica has for its id
   * @returns false when the peer is not a member of this group: the link is closed
   */
  met(peer: PeerIdentity, isDialled: boolean): boolean;
  /** Called every second while the duplicate is connected. */
  duplicate?(found: Duplicate): void;
  /** Called every second while a peer takes this process for a duplicate. */
  refusedAsDuplicate?(by: ReplicaId): void;
  /**
   * Whether Raft may exchange messages with this peer: it is the member that the log names under its id. Checked for
   * each message, because memberships change while links are open. Default: true for every peer that met() accepted.
   */
  trusts?(peer: PeerIdentity): boolean;
  /**
   * Whether requests of this peer are processed and answered even if it is not trusted. A replica that is behind has
   * old memberships, in which the leader's id may belong to another replica, and only that leader can send newer ones.
   * Responses count only from trusted peers.
   */
  hears?(peer: PeerIdentity): boolean;
  /** The link to a peer that met() accepted has closed, and no newer link had replaced it. */
  lost?(peer: ReplicaId, reset: boolean): void;
  readonly onEvent: ReportEvent;
}

/** Set by the replica when the group is formed; until then Raft messages of others are dropped. */
export interface PeerHandlers {
  onMessage(message: Message): void;
  /** @returns false when the bytes are damaged: the link is closed */
  onAppend(message: AppendRequest, bytes: Uint8Array): boolean;
  onClock(peer: ReplicaId, wallMs: number): void;
  onHealth?(peer: ReplicaId, health: PeerHealth): void;
  /**
   * A slice of the snapshot at the leader's log start; `head` is an encoded SnapshotSlice. Without bytes: a follower's
   * progress report.
   */
  onSnapshotSlice?(peer: ReplicaId, head: Uint8Array, bytes: Uint8Array): void;
  onLost(peer: ReplicaId, reset: boolean): void;
}

/** Handlers for questions and answers about the log's bytes. They work even before formation, without Raft. */
export interface RepairFrameHandlers {
  /** `head` and `bytes` are valid during the call only. Throws PeerFrameError: the link is closed. */
  onFrame(peer: ReplicaId, type: PeerFrameType, head: Uint8Array, bytes: Uint8Array): void;
  onLost(peer: ReplicaId): void;
}

/**
 * Links to the other replicas: two TCP connections per pair, one for each direction, dialled by the side that receives.
 * Only a dialled socket can read into a buffer of its own (src/io/node/streams.ts). With a single connection, followers
 * that their leader had dialled allocated 64 KB for each read, and garbage collection took a third of the machine.
 *
 * A member is the process that answers at the member's address. A new connection from that process replaces its old
 * one. A connection from another process is kept on standby and gets no messages, until that process answers at the
 * address: a restarted or moved replica soon does, a clone beside its original does not. Closing it would make the
 * clone dial again and again.
 */
export class PeerLinks {
  readonly #options: PeerLinksOptions;
  /** Peers to dial, by id. */
  readonly #peers: Map<ReplicaId, PeerAddress>;
  /** Dialled links, which receive from peers. */
  readonly #inbound = new Map<ReplicaId, PeerLink>();
  /** Accepted links, which send to peers. */
  readonly #outbound = new Map<ReplicaId, PeerLink>();
  /** All open links, including those with an unfinished handshake. */
  readonly #open = new Set<PeerLink>();
  /** Accepted links from a process other than the one last reached under its id, and since when (monotonic ms). */
  readonly #standby = new Map<PeerLink, number>();
  /** The last dial of each id that succeeded: its address, and the process that answered. */
  readonly #reached = new Map<ReplicaId, { readonly address: PeerAddress; readonly peer: PeerIdentity }>();
  readonly #redialMs = new Map<ReplicaId, number>();
  /** Dialled links with an unfinished handshake. */
  readonly #dialling = new Map<ReplicaId, PeerLink>();
  /** Timers of peers that will be dialled again. */
  readonly #redials = new Map<ReplicaId, Timer>();
  readonly #timers = new Set<Timer>();
  #handshakes = 0;
  #listener: Listener | null = null;
  #stopped = false;
  handlers: PeerHandlers | null = null;
  repair: RepairFrameHandlers | null = null;

  constructor(options: PeerLinksOptions) {
    this.#options = options;
    this.#peers = new Map(options.peers.map((peer) => [peer.replicaId, peer]));
  }

  async start(): Promise<void> {
    const { net, host, port } = this.#options;
    const listener = await net.listenStream(host, port, (connection) => {
      if (this.#stopped || this.#handshakes >= MAX_HANDSHAKES) connection.destroy();
      return this.#link(connection, null).streamHandlers;
    });
    if (this.#stopped) {
      await listener.close();
      return;
    }

    this.#listener = listener;
    for (const peer of this.#peers.values()) this.#dial(peer);
    this.#after(untilBeat(this.#options.clock, KEEPALIVE_INTERVAL_MS), () => this.#keepAlive());
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    for (const timer of this.#timers) this.#options.clock.clearTimer(timer);
    for (const link of [...this.#open]) link.destroy();
    await this.#listener?.close();
  }

  /** Reports this replica's health to a peer now, ahead of the next keep-alive. */
  reportHealth(peer: ReplicaId): void {
    this.#outbound.get(peer)?.sendKeepAlive(this.#options.health?.() ?? null);
  }

  /** Sets the group's other members. Removed members are not dialled again; their open links stay. */
  setPeers(peers: readonly PeerAddress[]): void {
    const ids = new Set(peers.map(({ replicaId }) => replicaId));
    for (const id of [...this.#peers.keys()]) {
      if (!ids.has(id)) this.#peers.delete(id);
    }

    this.dialAlso(peers);
  }

  /** Also dials replicas that are about to become members. A changed address is used from the next dial on. */
  dialAlso(peers: readonly PeerAddress[]): void {
    for (const peer of peers) {
      const isNew = !this.#peers.has(peer.replicaId);
      this.#peers.set(peer.replicaId, peer);
      if (isNew && !this.#isLookedFor(peer.replicaId) && this.#listener !== null) this.#dial(peer);
    }
  }

  /** The peer has announced a new address. Aborts a dial that may wait for the old one, and skips the redial delay. */
  moved(peer: ReplicaId): void {
    this.#redialMs.delete(peer);
    this.#dialling.get(peer)?.destroy();
    const redial = this.#redials.get(peer);
    if (redial !== undefined) this.#redial(peer, redial);
  }

  /** Identity of the replica that answers under this id, over links in both directions; null: none. */
  identityOf(peer: ReplicaId): PeerIdentity | null {
    const heard = this.#inbound.get(peer)?.peer ?? null;
    const dialed = this.#outbound.get(peer)?.peer ?? null;
    if (heard === null || dialed === null) return null;
    return heard.incarnation === dialed.incarnation ? heard : null;
  }

  /**
   * Identity of the replica that answers at exactly this address, over links in both directions; null: none so far. A
   * link that leads to the peer at another address is closed, and this address is dialled: the address that a peer
   * claims for itself does not prove that the one typed by an operator is right.
   */
  reach(address: PeerAddress): PeerIdentity | null {
    const { replicaId, host, port } = address;
    this.dialAlso([address]);

    const reached = this.reachedAt(replicaId);
    if (reached?.host === host && reached.port === port) return this.identityOf(replicaId);

    this.#inbound.get(replicaId)?.destroy();
    return null;
  }

  /** Address at which the peer was last reached; null: never. */
  reachedAt(peer: ReplicaId): PeerAddress | null {
    return this.#reached.get(peer)?.address ?? null;
  }

  #trusted(link: PeerLink): boolean {
    return link.peer !== null && (this.#options.trusts?.(link.peer) ?? true);
  }

  #accepts(link: PeerLink, type: Message['type']): boolean {
    if (this.#trusted(link)) return true;
    if (link.peer === null || ANSWERS.has(type)) return false;
    return this.#options.hears?.(link.peer) ?? false;
  }

  /** The link for Raft messages to a peer, if it is trusted. */
  #trustedOutbound(peer: ReplicaId): PeerLink | undefined {
    const link = this.#outbound.get(peer);
    return link !== undefined && this.#trusted(link) ? link : undefined;
  }

  /** The link for responses to a peer whose requests are processed, trusted or not. */
  #answeredOutbound(peer: ReplicaId): PeerLink | undefined {
    const link = this.#outbound.get(peer);
    return link?.peer && this.#options.hears?.(link.peer) ? link : this.#trustedOutbound(peer);
  }

  /** Whether there are links in both directions. */
  connected(peer: ReplicaId): boolean {
    return this.#inbound.has(peer) && this.#outbound.has(peer);
  }

  /** Messages to a peer without a link are dropped: Raft retries what matters. */
  send(message: Message): void {
    const { type, to } = message;
    const link = ANSWERS.has(type) ? this.#answeredOutbound(to) : this.#trustedOutbound(to);
    link?.sendMessage(message);
  }

  /** Takes over the runs' chunk references. Each is released when the socket has taken its bytes or the link closes. */
  sendAppend(message: AppendRequest, runs: readonly GroupRun[]): void {
    const link = this.#trustedOutbound(message.to);
    if (link === undefined) {
      for (const run of runs) run.ref.release();
      return;
    }

    link.sendAppend(message, runs);
  }

  sendSnapshotSlice(to: ReplicaId, head: Uint8Array, bytes: Uint8Array, onFlushed: () => void): boolean {
    const link = this.#trustedOutbound(to);
    link?.sendSnapshotSlice(head, bytes, onFlushed);
    return link !== undefined;
  }

  sendSnapshotWritten(to: ReplicaId, head: Uint8Array): void {
    this.#answeredOutbound(to)?.sendSnapshotWritten(head);
  }

  /** @returns false: no open link */
  sendRepair(
    to: ReplicaId,
    type: PeerFrameType,
    head: Uint8Array,
    bytes: Uint8Array | null,
    onFlushed?: () => void,
  ): boolean {
    return this.#outbound.get(to)?.sendRepair(type, head, bytes, onFlushed) ?? false;
  }

  /** Peers with open links in both directions. */
  repairPeers(): ReplicaId[] {
    const linked = [...this.#outbound].filter(([id, link]) => link.peer !== null && this.#inbound.has(id));
    return linked.map(([id]) => id);
  }

  /**
   * The hot tail is full because a peer reads too slowly. Closes the link that holds the most bytes; the peer then
   * catches up from the files.
   */
  destroySlowest(): void {
    let slowest: PeerLink | null = null;
    for (const link of this.#outbound.values()) {
      if (link.heldBytes > (slowest?.heldBytes ?? 0)) slowest = link;
    }
    slowest?.destroy();
  }

  /**
   * This replica has just learned that the group is formed. Closes links to peers that did not know it, so that a new
   * handshake tells them.
   */
  reintroduce(): void {
    for (const link of this.#established()) {
      if (!link.peerWasFormed) link.destroy();
    }
  }

  /**
   * The log has entered a newer epoch. Closes links that announced an older one: peers in the newer epoch ignore this
   * replica on them.
   */
  enterEpoch(epoch: number): void {
    for (const link of this.#established()) {
      if (link.saidEpoch < epoch) link.destroy();
    }
  }

  /** Closes the links to these peers. Their next handshake is judged by what this replica knows then. */
  disconnect(isUnwanted: (peer: PeerIdentity) => boolean): void {
    for (const link of this.#established()) {
      if (link.peer !== null && isUnwanted(link.peer)) link.destroy();
    }
  }

  #after(delayMs: number, callback: () => void): Timer {
    const timer = this.#options.clock.setTimer(delayMs, () => {
      this.#timers.delete(timer);
      if (!this.#stopped) callback();
    });
    this.#timers.add(timer);
    return timer;
  }

  #isLookedFor(peer: ReplicaId): boolean {
    return this.#inbound.has(peer) || this.#dialling.has(peer) || this.#redials.has(peer);
  }

  #dial(peer: PeerAddress): void {
    if (this.#stopped || this.#dialling.has(peer.replicaId)) return;

    const link = this.#link(null, peer);
    this.#dialling.set(peer.replicaId, link);
    link.attach(this.#options.net.dialStream(peer.host, peer.port, link.streamHandlers));
  }

  #link(connection: StreamConnection | null, dialled: PeerAddress | null): PeerLink {
    const { clusterId, brokerName, secret, secretAlso, host, port, random, clock, identity } = this.#options;
    const own = identity();

    this.#handshakes++;
    let pending = true;
    const handshakeEnds = (): void => {
      if (!pending) return;
      pending = false;
      this.#handshakes--;
      this.#options.clock.clearTimer(timer);
      this.#timers.delete(timer);
    };

    const events: PeerLinkEvents = {
      ready: (link, peer) => {
        handshakeEnds();
        this.#ready(link, peer, dialled);
      },
      message: (message) => {
        if (this.#accepts(link, message.type)) this.handlers?.onMessage(message);
      },
      append: (message, bytes) => {
        if (!this.#accepts(link, message.type)) return true;
        return this.handlers?.onAppend(message, bytes) ?? true;
      },
      clock: (peer, wallMs) => this.handlers?.onClock(peer, wallMs),
      health: (peer, health) => {
        if (health.isDuplicate) this.#options.refusedAsDuplicate?.(peer);
        if (!this.#standby.has(link)) this.handlers?.onHealth?.(peer, health);
      },
      repair: (peer, type, head, bytes) => this.repair?.onFrame(peer, type, head, bytes),
      snapshotSlice: (peer, head, bytes) => {
        if (this.#accepts(link, 'snapshotRequest')) this.handlers?.onSnapshotSlice?.(peer, head, bytes);
      },
      refused: (reason) => {
        // The remote port of an accepted connection is arbitrary, so it is left out.
        const address = dialled === null ? link.remoteHost : `${dialled.host}:${dialled.port}`;
        this.#options.onEvent('peer link refused', {
          reason,
          peer: dialled?.replicaId ?? 0,
          address,
          own: `${host}:${port}`,
        });
      },
      closed: (link, reset) => {
        handshakeEnds();
        this.#closed(link, reset, dialled);
      },
    };

    const screen = (peer: PeerIdentity): string | null => this.#options.screen?.(peer) ?? null;
    const link: PeerLink = new PeerLink({
      role: dialled === null ? 'acceptor' : 'dialer',
      own: { clusterId, brokerName, ...own },
      secret,
      ...(secretAlso === undefined ? {} : { secretAlso }),
      random,
      clock,
      ...(dialled === null ? {} : { expected: dialled.replicaId, screen }),
      events,
    });

    const timer = this.#after(HANDSHAKE_TIMEOUT_MS, () => link.destroy());
    this.#open.add(link);
    if (connection !== null) link.attach(connection);
    return link;
  }

  #ready(link: PeerLink, peer: PeerIdentity, dialled: PeerAddress | null): void {
    const isExpected = dialled === null || dialled.replicaId === peer.replicaId;
    const isAccepted = isExpected && this.#options.met(peer, dialled !== null);
    if (!isAccepted) {
      link.destroy();
      return;
    }

    if (dialled !== null) {
      this.#dialling.delete(dialled.replicaId);
      this.#reached.set(dialled.replicaId, { address: dialled, peer });
      this.#use(this.#inbound, link);
      this.#chooseOutbound(peer.replicaId);
    } else if (this.#isOfMember(link)) {
      this.#use(this.#outbound, link);
    } else {
      this.#putOnStandby(link);
    }

    this.#redialMs.delete(peer.replicaId);
    // A peer that dials is up. Dial it back without the redial delay, because its answers arrive over that link.
    const redial = this.#redials.get(peer.replicaId);
    if (dialled === null && redial !== undefined) this.#redial(peer.replicaId, redial);
  }

  #use(links: Map<ReplicaId, PeerLink>, link: PeerLink): void {
    const old = links.get(link.peerId);
    // Messages in flight on the old link are lost. Report that before anything is sent on the new one.
    if (old !== undefined) this.handlers?.onLost(link.peerId, false);

    links.set(link.peerId, link);
    old?.destroy();
    if (links === this.#outbound) this.reportHealth(link.peerId);
  }

  /** Whether the link leads to the process that was last reached under its id, or none was reached yet. */
  #isOfMember({ peer, peerId }: PeerLink): boolean {
    const member = this.#reached.get(peerId)?.peer;
    if (member === undefined) return true;
    return member.incarnation === peer?.incarnation && member.startedMs === peer.startedMs;
  }

  #putOnStandby(link: PeerLink): void {
    if (this.#standby.size >= MAX_STANDBY) link.destroy();
    else this.#standby.set(link, this.#options.clock.monotonicMs());
  }

  /** A dial has shown which process is the member: messages go to that one only. */
  #chooseOutbound(peer: ReplicaId): void {
    const current = this.#outbound.get(peer);
    if (current !== undefined && !this.#isOfMember(current)) {
      this.#outbound.delete(peer);
      this.handlers?.onLost(peer, false);
      this.repair?.onLost(peer);
      current.destroy();
    }

    for (const link of [...this.#standby.keys()]) {
      if (link.peerId !== peer || !this.#isOfMember(link)) continue;
      this.#standby.delete(link);
      this.#use(this.#outbound, link);
    }
  }

  /** Finds out for each link on standby whether the known process is gone, or both run. */
  #watchStandby(nowMs: number, health: PeerHealth | null): void {
    for (const [link, sinceMs] of this.#standby) {
      const member = this.#inbound.get(link.peerId);
      if (member === undefined) continue;

      if (nowMs - member.heardAtMs > CONTESTED_SILENCE_MS) {
        member.destroy();
        continue;
      }

      const bothHeardAtMs = Math.min(member.heardAtMs, link.heardAtMs);
      if (bothHeardAtMs - sinceMs >= DUPLICATE_AFTER_MS) {
        const { host, port } = this.reachedAt(link.peerId) as PeerAddress;
        this.#options.duplicate?.({ peer: link.peerId, address: hostPort(host, port), other: link.remoteHost });
        if (health !== null) link.sendKeepAlive({ ...health, isDuplicate: true });
      }
    }
  }

  #closed(link: PeerLink, reset: boolean, dialled: PeerAddress | null): void {
    this.#open.delete(link);
    this.#standby.delete(link);

    const peer = link.peerId;
    const links = dialled === null ? this.#outbound : this.#inbound;
    if (peer !== 0 && links.get(peer) === link) {
      links.delete(peer);
      this.handlers?.onLost(peer, reset);
      this.repair?.onLost(peer);
      this.#options.lost?.(peer, reset);
    }

    if (dialled === null) return;
    const { replicaId } = dialled;
    if (this.#dialling.get(replicaId) === link) this.#dialling.delete(replicaId);
    // At most one inbound link or pending dial per peer: two would replace each other for ever.
    if (this.#stopped || !this.#peers.has(replicaId) || this.#isLookedFor(replicaId)) return;

    const waitMs = this.#redialMs.get(replicaId) ?? REDIAL_MS;
    this.#redialMs.set(replicaId, Math.min(MAX_REDIAL_MS, waitMs * 2));
    const delayMs = waitMs * (0.5 + this.#options.random.unit());
    const timer = this.#after(delayMs, () => this.#redial(replicaId, timer));
    this.#redials.set(replicaId, timer);
  }

  #redial(replicaId: ReplicaId, timer: Timer): void {
    this.#options.clock.clearTimer(timer);
    this.#timers.delete(timer);
    this.#redials.delete(replicaId);

    const peer = this.#peers.get(replicaId);
    if (peer !== undefined) this.#dial(peer);
  }

  #established(): PeerLink[] {
    return [...this.#inbound.values(), ...this.#outbound.values(), ...this.#standby.keys()];
  }

  #keepAlive(): void {
    const nowMs = this.#options.clock.monotonicMs();
    const health = this.#options.health?.() ?? null;
    for (const link of this.#established()) {
      if (nowMs - link.heardAtMs > LINK_SILENCE_MS) link.destroy();
      else link.sendKeepAlive(health);
    }

    this.#watchStandby(nowMs, health);
    this.#after(untilBeat(this.#options.clock, KEEPALIVE_INTERVAL_MS), () => this.#keepAlive());
  }
}
