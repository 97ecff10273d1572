import type { ResponseBody } from '../../protocol/operations.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';
import { Waiters } from '../waiting/waiters.ts';
import { type ClientIo, Link, type LinkEvents, type LinkOptions, NO_RELAYS } from './link.ts';

export type Greeting = ResponseBody<'hello'>;

/** A direct dial that has not succeeded after this time counts as failed, but goes on. */
const DIRECT_DIAL_MS = 1_000;
/**
 * A leader whose direct link was lost this long ago may be relayed. In an ordinary failover, another replica leads by
 * then.
 */
const LOST_LEADER_MS = 2_000;
/** Longest wait between two direct dials while a relay works. */
const RELAYED_REDIAL_MS = 30_000;

/** What a destination needs from its client. */
export interface DestinationOwner {
  readonly io: ClientIo;
  readonly options: LinkOptions;
  readonly events: LinkEvents;
  /** Addresses of the seeds that can relay, as far as the client knows. */
  entries(): readonly string[];
  /** See LinkPath. */
  objection(destination: Destination, greeting: Greeting): string | null;
  /** Whether the client has dialled all advertised addresses, and has never reached one. */
  isOutside(): boolean;
  /** The client begins to use a relay. @param entry null: it would, but no seed relays */
  onIndirect(destination: Destination, entry: string | null): void;
}

/**
 * One broker address, and the choice between a direct link and a relayed one.
 *
 * A failed dial does not say whether the replica is down or the network does not lead there. So the rules favour the
 * direct link:
 * - An address that was reached directly once is not relayed, so a failover is the same as without relays. The
 *   exception is a leader whose link has been down for LOST_LEADER_MS: it may run at a new address, while name servers
 *   still have the former one.
 * - Otherwise a relayed link is dialled beside the direct one. It is used only if it works while the direct one still
 *   fails.
 * - The direct link keeps dialling, and replaces the relayed one when it succeeds.
 */
export class Destination {
  readonly endpoint: string;
  readonly #owner: DestinationOwner;
  readonly #waiters: Waiters;
  /** null: the client must not dial this address. */
  readonly #direct: Link | null = null;
  #relayed: Link | null = null;
  #mayRelay = false;
  #usesRelay = false;
  #wasDirect = false;
  #isLeader = false;
  /** The direct link has been down for LOST_LEADER_MS. */
  #isLongLost = false;
  #hasFailed = false;
  #isClosed = false;
  #dialTimer: DeadlineTimer | null = null;
  /** Address of the broker that the relayed link has dialled last. */
  #entry = '';
  #nextEntry: number;
  /** The last answer to a hello, also while the connection is lost. */
  greeting: Greeting | null = null;

  /** @param firstEntry different for each destination, so that the relays are spread over the seeds */
  constructor(endpoint: string, owner: DestinationOwner, isAlwaysRelayed: boolean, firstEntry: number) {
    this.endpoint = endpoint;
    this.#owner = owner;
    this.#waiters = new Waiters(owner.io.clock);
    this.#nextEntry = firstEntry;
    if (isAlwaysRelayed) {
      this.#usesRelay = true;
      this.#relayed = this.#relayedLink();
    } else this.#direct = this.#directLink();
  }

  /** The link to use now, ready or not. */
  get link(): Link {
    return ((this.#usesRelay && this.#relayed?.ready ? null : this.#direct) ?? this.#relayed) as Link;
  }

  /** Whether the address has ever been reached directly. */
  get wasDirect(): boolean {
    return this.#wasDirect;
  }
  /** Whether the address is advertised, and a relay is tried if it cannot be reached. */
  get mayRelay(): boolean {
    return this.#mayRelay;
  }
  /** Whether the address was dialled, and has never been reached directly. */
  get isUnreached(): boolean {
    return this.#hasFailed && !this.#wasDirect;
  }
  /** Whether a relayed link is being dialled, and no link is ready. */
  get seeksRelay(): boolean {
    return this.#relayed !== null && !this.link.ready;
  }
  /** Why the last direct dial failed. */
  get directTrouble(): string {
    return this.#direct?.ownTrouble ?? '';
  }

  allowRelay(): void {
    if (this.#mayRelay || this.#isClosed) return;
    this.#mayRelay = true;
    if (!this.#wasDirect) this.#limitDial();
  }

  /** @param isLeader whether the routes name this replica as the leader of its group */
  setLeader(isLeader: boolean): void {
    if (isLeader === this.#isLeader) return;
    this.#isLeader = isLeader;
    if (!this.#isLongLost || this.#isClosed || this.#usesRelay) return;
    if (isLeader) this.#dialDirectly(() => this.#directFailed());
    else {
      this.#dropRelay();
      if (this.#isSettled) this.#waiters.wake();
    }
  }

  /** Calls back when a link is ready, when the last dial of each link has failed, or after `timeoutMs`. */
  whenSettled(timeoutMs: number, callback: () => void): void {
    if (this.#isSettled) callback();
    else this.#waiters.add(timeoutMs, callback);
  }

  /** See Link.close(). */
  close(isObsolete = false): void {
    this.#isClosed = true;
    this.#dialTimer?.clear();
    this.#direct?.close(isObsolete);
    this.#relayed?.close(isObsolete);
    this.#waiters.wake();
  }

  get #isSettled(): boolean {
    return (
      this.#isClosed || this.link.ready || (this.#direct?.isRefused !== false && this.#relayed?.isRefused !== false)
    );
  }

  #directLink(): Link {
    const { io, options, events } = this.#owner;
    const onReady = (link: Link): void => {
      this.#wasDirect = true;
      this.#isLongLost = false;
      link.capBackoff(options.reconnect.capMs);
      this.#dropRelay();
      this.#ready(link);
    };
    const onLost = (link: Link): void => {
      if (this.#mayRelay && !this.#isClosed) this.#timeLoss();
      events.onLost(link);
    };
    const onRefused = (link: Link): void => {
      this.#directFailed();
      this.#refused(link);
    };
    const objection = (greeting: Greeting): string | null => this.#owner.objection(this, greeting);
    return new Link(
      this.endpoint,
      io,
      options,
      { ...events, onReady, onLost, onRefused },
      { objection, remark: () => this.#remark() },
    );
  }

  #relayedLink(): Link {
    const { io, options, events } = this.#owner;
    const onReady = (link: Link): void => {
      if (this.#usesRelay) this.#useRelay(link);
      else this.#dialDirectly(() => this.#useRelay(link));
    };
    const onLost = (link: Link): void => {
      // The seeds may be gone for good, while the network now leads to the replica.
      this.#direct?.capBackoff(options.reconnect.capMs);
      this.#direct?.dialNow();
      events.onLost(link);
    };
    const entry = (): string => {
      const entries = this.#owner.entries();
      // The list changes, so the rotation can arrive at the relay that has just fallen silent. Dialling that one again
      // would take longer than a stream's session has left.
      if (entries[this.#nextEntry % entries.length] === this.#entry) this.#nextEntry++;
      this.#entry = entries[this.#nextEntry++ % entries.length] ?? this.#entry;
      return this.#entry;
    };
    const remark = (): string => ` (relayed by ${this.#entry})`;
    return new Link(
      this.endpoint,
      io,
      options,
      { ...events, onReady, onLost, onRefused: (link) => this.#refused(link) },
      { entry, remark },
    );
  }

  /**
   * The replica may have started after the last failed dial.
   * @param otherwise called if the current dial has had its time already
   */
  #dialDirectly(otherwise: () => void): void {
    const leftMs = DIRECT_DIAL_MS - (this.#direct?.dialNow() ?? DIRECT_DIAL_MS);
    if (leftMs > 0) this.#limitDial(leftMs);
    else otherwise();
  }

  #limitDial(limitMs = DIRECT_DIAL_MS): void {
    this.#dialTimer?.clear();
    this.#dialTimer = new DeadlineTimer(this.#owner.io.clock, limitMs, () => this.#directFailed());
  }

  #timeLoss(): void {
    this.#dialTimer = new DeadlineTimer(this.#owner.io.clock, LOST_LEADER_MS, () => {
      this.#isLongLost = true;
      this.#directFailed();
    });
  }

  #directFailed(): void {
    this.#hasFailed = true;
    if (!this.#mayRelay || (this.#wasDirect && !(this.#isLeader && this.#isLongLost)) || this.#usesRelay) return;
    if (this.#relayed !== null) {
      if (this.#relayed.ready) this.#useRelay(this.#relayed);
    } else if (this.#owner.entries().length > 0) {
      this.#relayed = this.#relayedLink();
      this.#relayed.connect();
    } else if (this.#owner.isOutside()) this.#owner.onIndirect(this, null);
  }

  #useRelay(link: Link): void {
    this.#dialTimer?.clear();
    if (!this.#usesRelay) this.#owner.onIndirect(this, this.#entry);
    this.#usesRelay = true;
    this.#direct?.capBackoff(Math.max(RELAYED_REDIAL_MS, this.#owner.options.reconnect.capMs));
    this.#ready(link);
  }

  #dropRelay(): void {
    const relayed = this.#relayed;
    this.#usesRelay = false;
    this.#relayed = null;
    this.#dialTimer?.clear();
    relayed?.close(true);
  }

  #ready(link: Link): void {
    this.greeting = link.hello;
    this.#waiters.wake();
    this.#owner.events.onReady(link);
  }

  #refused(link: Link): void {
    if (this.#isSettled) this.#waiters.wake();
    this.#owner.events.onRefused?.(link);
  }

  /** Adds to the trouble of the direct link why no relay replaces it. */
  #remark(): string {
    if (this.#relayed !== null) return `, and through ${this.#entry}: ${this.#relayed.ownTrouble}`;
    return this.#mayRelay && this.#owner.isOutside() ? `, and ${NO_RELAYS}` : '';
  }
}
