/**
 * # A client between two sites
 *
 * A site that was replaced goes on serving while it cannot read the archive. Its brokers know that they are in that
 * danger, and say so in their hello (`mayBeReplaced`). Their routes wait briefly for the other addresses. The routes of
 * all other brokers are used at once.
 *
 * If both sites name a leader for a broker group, the higher term wins, since a promotion raises it. The client also
 * compares the two leaders, which stops the replaced one. After `cluster resume --take-back`, that is the one with the
 * higher term: it is then *overruled*.
 */
import type { Clock } from '../../io/clock.ts';
import type { BrokerRoute, RouteResponse } from '../../protocol/operations/routes.ts';
import type { Connections } from '../connections/connections.ts';
import type { Link } from '../connections/link.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';
import { Sleeps } from '../waiting/sleeps.ts';
import { compareSites } from './comparison.ts';

/** Enough for TLS and a login on another continent. */
export const OTHER_SITE_MS = 2_000;
const FIRST_RETRY_MS = 250;
const LAST_RETRY_MS = 30_000;

/** The newest leader that one site has named for a broker group. */
interface Claim {
  readonly site: string;
  readonly route: BrokerRoute;
  readonly endpoint: string;
  isOverruled: boolean;
}

export interface SiteChoicePorts {
  readonly clock: Clock;
  readonly connections: Connections;
  readonly seeds: readonly string[];
  /** The client must use this route, although it may know a higher term. */
  overrule(route: BrokerRoute): void;
}

/** Exists only in a client that has met a broker with `standbyOf`. */
export class SiteChoice {
  readonly #ports: SiteChoicePorts;
  readonly #sleeps: Sleeps;
  /** By broker group: at most two, the higher term first. A change replaces the list. */
  readonly #claims = new Map<string, readonly Claim[]>();
  /** The comparisons that are under way, and whether each is a first attempt. */
  readonly #comparing = new Map<readonly Claim[], boolean>();
  /** Links that have answered a route request; null once the client has routes. */
  #answered: Set<Link> | null;
  #held: (() => void)[] = [];
  #holdTimer: DeadlineTimer | null = null;

  constructor(ports: SiteChoicePorts, hasRoutes: boolean) {
    this.#ports = ports;
    this.#sleeps = new Sleeps(ports.clock);
    this.#answered = hasRoutes ? null : new Set();
  }

  close(): void {
    this.#claims.clear();
    this.#held = [];
    this.#holdTimer?.clear();
    this.#sleeps.close();
  }

  /** The addresses that comparisons need now. */
  get endpoints(): string[] {
    return [...this.#comparing.keys()].flat().map(({ endpoint }) => endpoint);
  }

  /** @param use gets the answer without the routes that the other site has replaced, at once or within OTHER_SITE_MS */
  receive(link: Link, answer: RouteResponse, use: (current: RouteResponse) => void): void {
    const { clusterId: site = '', brokerName = '', mayBeReplaced = false } = link.hello ?? {};
    for (const route of answer.brokers) this.#note(site, route);
    this.#answered?.add(link);

    const pass = (): void => {
      const brokers = answer.brokers.filter((route) => !this.#isReplaced(site, route.brokerName));
      use({ ...answer, brokers, topics: this.#isReplaced(site, brokerName) ? [] : answer.topics });
    };
    if (mayBeReplaced) this.#held.push(pass);
    else {
      this.#answered = null;
      pass();
    }
    this.review();
  }

  /** Releases the held answers, unless they must wait. Call it when a dial has failed. */
  review(): void {
    if (this.#held.length === 0) return;
    const { clock, connections, seeds } = this.#ports;
    const answered = this.#answered;
    const awaitsSeed =
      answered !== null &&
      seeds.map((seed) => connections.to(seed)).some((link) => link.failedDials === 0 && !answered.has(link));
    if (awaitsSeed || [...this.#comparing.values()].includes(true))
      this.#holdTimer ??= new DeadlineTimer(clock, OTHER_SITE_MS, () => this.release());
    else this.release();
  }

  /** Passes on the held answers. */
  release(): void {
    this.#holdTimer?.clear();
    this.#holdTimer = null;
    this.#answered = null;
    for (const pass of this.#held.splice(0)) pass();
  }

  #isReplaced(site: string, brokerName: string): boolean {
    const serving = this.#claims.get(brokerName)?.find(({ isOverruled }) => !isOverruled);
    return serving !== undefined && serving.site !== site;
  }

  #note(site: string, route: BrokerRoute): void {
    const endpoint = route.replicas.find(({ replicaId }) => replicaId === route.leader)?.endpoint;
    const known = this.#claims.get(route.brokerName) ?? [];
    if (endpoint === undefined || known.some((claim) => claim.site === site && claim.route.term >= route.term)) return;

    const others = known.filter((claim) => claim.site !== site).slice(0, 1);
    const claims = [...others, { site, route, endpoint, isOverruled: false }].sort(
      (a, b) => b.route.term - a.route.term,
    );
    this.#claims.set(route.brokerName, claims);
    if (others.length > 0) void this.#resolve(route.brokerName, claims);
  }

  /** Tries until both leaders have answered, or a site names another one. */
  async #resolve(brokerName: string, claims: readonly Claim[]): Promise<void> {
    const isConnected = ({ site }: Claim): boolean =>
      this.#ports.connections.all.some(
        ({ ready, hello }) => ready && hello?.clusterId === site && hello.mayBeReplaced !== undefined,
      );
    for (let attempt = 0; this.#claims.get(brokerName) === claims; attempt++) {
      if (claims.every(isConnected)) {
        this.#comparing.set(claims, attempt === 0);
        const isDecided = await this.#compare(brokerName, claims);
        this.#comparing.delete(claims);
        this.review();
        if (isDecided) return;
      }
      await this.#sleeps.sleep(Math.min(FIRST_RETRY_MS * 2 ** attempt, LAST_RETRY_MS));
    }
  }

  async #compare(brokerName: string, claims: readonly Claim[]): Promise<boolean> {
    const [higher, lower] = claims as [Claim, Claim];
    const [ofHigher, ofLower] = await Promise.all([this.#leaderOf(higher), this.#leaderOf(lower)]);
    const outcome = ofHigher && ofLower && (await compareSites(ofHigher, ofLower, OTHER_SITE_MS));
    if (outcome === null || this.#claims.get(brokerName) !== claims) return false;

    higher.isOverruled = outcome.replaced === ofHigher;
    if (higher.isOverruled) this.#ports.overrule(lower.route);
    return true;
  }

  async #leaderOf({ site, endpoint }: Claim): Promise<Link | null> {
    const { connections } = this.#ports;
    connections.allowRelay(endpoint);
    const link = await connections.settled(endpoint, OTHER_SITE_MS);
    return link.ready && link.hello?.clusterId === site && link.hello.mayBeReplaced !== undefined ? link : null;
  }
}
