import type { Timer } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { checkRequest } from '../../protocol/frame.ts';
import { awayRemedy, isReservedTopic, topicNotFound } from '../../protocol/names.ts';
import type { BrokerRoute, RouteResponse, TopicRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { text } from '../options/field.ts';
import { configuredQueues } from '../producing/selector.ts';
import { SiteChoice } from '../sites/site-choice.ts';
import { type BackoffOptions, backoffMs } from '../waiting/backoff.ts';
import { DeadlineTimer } from '../waiting/deadline-timer.ts';
import { Sleeps } from '../waiting/sleeps.ts';
import type { Connections } from './connections.ts';
import type { ClientIo, Link } from './link.ts';
import { LogTimes } from './log-times.ts';
import { RouteListeners } from './route-listeners.ts';
import { noLeaderText, UnreachableError } from './unreachable-error.ts';

/**
 * After NOT_LEADER, a client waits this long for a newer route before it asks the same replica again. Long enough for a
 * route request to complete, so that a stale route costs one redirect; short enough that a lost answer does not prolong
 * a failover.
 */
export const ROUTE_WAIT_MS = 200;

/** The route of a topic and the values derived from it, computed once. */
export interface KnownTopic {
  readonly route: TopicRoute;
  /** All configured queues in the stable order of selectors. */
  readonly queues: readonly MessageQueue[];
  /** The router has a newer route. Until then, a caller that keeps this one need not look the topic up again. */
  isReplaced: boolean;
}

export interface RouterOptions {
  readonly seeds: readonly string[];
  readonly requestTimeoutMs: number;
  readonly refreshMs: number;
  readonly backoff: BackoffOptions;
}

/**
 * Knows the leader of each broker group and the route of each topic in use. Any broker can answer a route request.
 * Answers are merged: a higher term or version wins, so that a broker with old data cannot replace newer routes. Routes
 * are refreshed every refreshMs. When a route proves wrong, all connected brokers are asked at once, since any of them
 * may be the first to know the new leader.
 */
export class Router {
  readonly logTimes: LogTimes;
  readonly #io: ClientIo;
  readonly #connections: Connections;
  readonly #options: RouterOptions;
  readonly #brokers = new Map<string, BrokerRoute>();
  /** The results of leader(), each until the route of its broker group or any link changes. */
  readonly #leaders = new Map<string, Link>();
  readonly #topics = new Map<string, KnownTopic>();
  /** Topics that were requested. Each refresh asks for them again. */
  readonly #wanted = new Set<string>();
  /** Pending isGone() checks, by topic. */
  readonly #goneQuestions = new Map<string, Promise<boolean>>();
  /** Since when a request for all routes is unanswered, monotonic ms. */
  readonly #askedMs = new WeakMap<Link, number>();
  readonly #listeners = new RouteListeners();
  readonly #sleeps: Sleeps;
  #absent: readonly string[] = [];
  #sites: SiteChoice | null = null;
  #refreshTimer: Timer | null = null;
  #urgentTimer: Timer | null = null;
  #urgentAttempts = 0;
  #urgentAt = Number.NEGATIVE_INFINITY;
  #closed = false;
  /** Sends do not wait for a refused login to succeed again. Set by LedgerClient. */
  givesUpIfDenied = false;
  /** Creates a topic. Set by LedgerClient. */
  makeTopic: (name: string) => Promise<void> = () => Promise.resolve();

  constructor(io: ClientIo, connections: Connections, options: RouterOptions) {
    this.#io = io;
    this.#connections = connections;
    this.#options = options;
    this.#sleeps = new Sleeps(io.clock);
    this.logTimes = new LogTimes(io.clock);
  }

  start(): void {
    for (const seed of this.#options.seeds) this.#connections.to(seed);
    this.#armRefresh();
  }

  close(): void {
    this.#closed = true;
    if (this.#refreshTimer !== null) this.#io.clock.clearTimer(this.#refreshTimer);
    if (this.#urgentTimer !== null) this.#io.clock.clearTimer(this.#urgentTimer);
    this.#sleeps.close();
    this.#sites?.close();
    // Wakes callers that wait for a change, so that they notice the close.
    this.#brokersChanged();
    this.#listeners.clear();
  }

  topic(name: string): KnownTopic | undefined {
    return this.#topics.get(name);
  }
  get brokers(): Iterable<BrokerRoute> {
    return this.#brokers.values();
  }
  /** Names of the broker groups that have queues, but of which no replica is known. */
  get absent(): string[] {
    return this.#absent.filter((brokerName) => !this.#brokers.has(brokerName));
  }
  /** Term of the route to a broker group; 0 = unknown. */
  term(brokerName: string): number {
    return this.#brokers.get(brokerName)?.term ?? 0;
  }

  /** The link to the leader, ready or not; null if the leader is unknown. */
  leader(brokerName: string): Link | null {
    const known = this.#leaders.get(brokerName);
    if (known?.ready) return known;

    const route = this.#brokers.get(brokerName);
    const endpoint = route === undefined || route.leader === 0 ? undefined : leaderEndpointOf(route);
    if (endpoint === undefined) return null;
    const link = this.#connections.to(endpoint);
    this.#leaders.set(brokerName, link);
    return link;
  }

  /** The link to one replica, ready or not; null when no route names it. */
  replica(brokerName: string, replicaId: number): Link | null {
    const endpoint = this.#brokers
      .get(brokerName)
      ?.replicas.find((replica) => replica.replicaId === replicaId)?.endpoint;
    return endpoint === undefined ? null : this.#connections.to(endpoint);
  }

  /** Whether no broker has answered since the client was created, although each address was tried. */
  get isLost(): boolean {
    return this.#brokers.size === 0 && this.#connections.all.every(({ failedDials }) => failedDials > 0);
  }

  /**
   * @returns a NO_ROUTE error that lists the addresses tried and the state of each connection; AUTHENTICATION_FAILED if
   * brokers reject this client
   */
  unreachable(what: string, links: readonly Link[] = this.#connections.all): LedgerError {
    const denial = links.find(({ denials }) => denials.error !== null)?.denials.error;
    if (denial && !links.some(({ ready }) => ready)) return denial;
    return new UnreachableError(what, links);
  }

  /** The error that ends the waiting sends; null if they go on. */
  get finalDenial(): LedgerError | null {
    return this.givesUpIfDenied && this.#isDenied ? this.unreachable('the login has failed') : null;
  }

  /** Whether no broker is connected because the login failed repeatedly. */
  get #isDenied(): boolean {
    const links = this.#connections.all;
    return !links.some(({ ready }) => ready) && links.some(({ denials }) => denials.isFinal);
  }

  /** @returns a NO_ROUTE error that lists the replicas of one broker group */
  noLeader(brokerName: string): LedgerError {
    const replicas = this.#brokers.get(brokerName)?.replicas ?? [];
    if (replicas.length === 0)
      return this.unreachable(
        `no replica of broker group ${JSON.stringify(brokerName)} is known (start it, or, ${awayRemedy(brokerName)})`,
      );
    const links = replicas.map(({ endpoint }) => this.#connections.to(endpoint));
    return this.unreachable(noLeaderText(brokerName), links);
  }

  /**
   * Calls `listener` after each change of any leader or link. The listener must check whether the change concerns it.
   * @returns a function that unsubscribes it
   */
  onBrokerChange(listener: () => void): () => void {
    return this.#listeners.addForBrokers(listener);
  }

  /** Calls `listener` after each change of the topic's route. @returns a function that unsubscribes it */
  onTopicChange(topic: string, listener: () => void): () => void {
    return this.#listeners.addForTopic(topic, listener);
  }

  /** Both of the above. One answer of a broker causes one call. @returns a function that unsubscribes it */
  onChange(topics: Iterable<string>, listener: () => void): () => void {
    const ends = [this.onBrokerChange(listener), ...Array.from(topics, (topic) => this.onTopicChange(topic, listener))];
    return () => {
      for (const end of ends) end();
    };
  }

  /** Requests routes from a broker that has just connected: it may know missing ones. */
  linkReady(link: Link): void {
    if (link.hello?.mayBeReplaced !== undefined) {
      this.#sites ??= this.#newSiteChoice();
      // A site that does not serve yet refuses to describe topics, but names its leaders.
      if (this.#wanted.size > 0) this.#ask(link, []);
    }
    this.#ask(link);
    this.#brokersChanged();
  }

  #newSiteChoice(): SiteChoice {
    const overrule = (route: BrokerRoute): void => {
      this.#forgetBroker(route.brokerName);
      this.merge({ brokers: [route], topics: [] });
    };
    const ports = { clock: this.#io.clock, connections: this.#connections, seeds: this.#options.seeds, overrule };
    return new SiteChoice(ports, this.#brokers.size > 0);
  }

  /** A broker has pushed changed routes. */
  pushed(link: Link, changes: RouteResponse): void {
    this.#receive(link, changes, (current) => this.merge(current));
  }

  #receive(link: Link, answer: RouteResponse, use: (current: RouteResponse) => void): void {
    if (this.#sites === null || this.#closed) use(answer);
    else this.#sites.receive(link, answer, use);
  }

  /** A dial has failed. If the broker rejects this client, callers that wait for a broker end their wait. */
  linkRefused(link: Link): void {
    if (link.denials.isFinal) this.#brokersChanged();
    this.#sites?.review();
    this.#dropObsoleteRelay(link);
  }

  linkLost(link: Link): void {
    this.#dropObsoleteRelay(link);
    this.suspect();
    this.#brokersChanged();
  }

  /**
   * Each relayed dial costs a seed a handshake and a login, even if the replica is gone. After a promotion, all
   * replicas of the former site would be dialled that way until the next refresh.
   */
  #dropObsoleteRelay(link: Link): void {
    this.#connections.retain(
      this.#endpoints(),
      ({ endpoint, seeksRelay }) => endpoint !== link.endpoint || !seeksRelay,
    );
  }

  /** Number of broker groups that the brokers have reported. */
  get groupCount(): number {
    return this.#brokers.size;
  }

  /**
   * Requests routes from all connected brokers, because a route seems to be wrong. At most one round is scheduled at a
   * time, with backoff.
   */
  suspect(): void {
    if (this.#urgentTimer !== null || this.#closed) return;
    // Restart the backoff after a quiet period: an earlier problem, like a restarted follower, must not delay this
    // request.
    const now = this.#io.clock.monotonicMs();
    if (now - this.#urgentAt > 2 * this.#options.backoff.capMs) this.#urgentAttempts = 0;
    this.#urgentAt = now;
    // The first round starts at once. Later ones wait, since an election takes time.
    const delayMs =
      this.#urgentAttempts === 0 ? 0 : backoffMs(this.#options.backoff, this.#urgentAttempts - 1, this.#io.random);
    this.#urgentAttempts += 1;
    this.#urgentTimer = this.#io.clock.setTimer(delayMs, () => {
      this.#urgentTimer = null;
      for (const endpoint of this.#endpoints()) {
        const link = this.#connections.to(endpoint);
        if (link.ready) this.#ask(link);
      }
    });
  }

  /**
   * Returns the route of a topic and requests it if it is unknown.
   * @throws LedgerError TOPIC_NOT_FOUND if no leader knows the topic, NO_PERMISSION if the user may not use it,
   * NO_ROUTE if no broker answered in time
   */
  async find(name: string, timeoutMs: number): Promise<KnownTopic> {
    const known = this.#topics.get(name);
    if (known !== undefined) return known;
    // Each later route request repeats the name, and a broker ends the connection at a request that it cannot read.
    checkRequest(Op.route, { topics: [text.read(name, 'topic')] });
    const clock = this.#io.clock;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    for (let attempt = 0; !this.#closed; attempt++) {
      const missing = await this.#askForTopic(
        name,
        Math.min(this.#options.requestTimeoutMs, deadlineAt - clock.monotonicMs()),
      );
      const found = this.#topics.get(name);
      if (found !== undefined) return found;
      if (missing !== null) throw missing;
      if (clock.monotonicMs() >= deadlineAt || this.#isDenied)
        throw this.unreachable(`no broker has answered where topic ${JSON.stringify(name)} is`);
      const delayMs = Math.min(
        backoffMs(this.#options.backoff, attempt, this.#io.random),
        deadlineAt - clock.monotonicMs(),
      );
      await this.#sleeps.sleep(Math.max(1, delayMs));
    }
    throw new LedgerError('CLOSED');
  }

  /**
   * Like find(), but creates a missing topic if the brokers allow it (autoCreateTopics).
   * @throws LedgerError as find()
   */
  findToSend(name: string, timeoutMs: number): Promise<KnownTopic> {
    return this.creatingIfMissing(name, () => this.find(name, timeoutMs));
  }

  /** Resolves when `logTimes` is not outdated. @throws LedgerError NO_ROUTE, CLOSED */
  async refreshTimes(timeoutMs: number): Promise<void> {
    const { clock, random } = this.#io;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    for (let attempt = 0; this.logTimes.isOutdated; attempt++) {
      if (this.#closed) throw new LedgerError('CLOSED');
      if (clock.monotonicMs() >= deadlineAt) throw this.unreachable('no broker has told its time');

      for (const link of this.#connections.all) if (link.ready) link.ping();
      await this.#sleeps.sleep(Math.max(1, backoffMs(this.#options.backoff, attempt, random)));
    }
  }

  /** If `use` does not find the topic and the brokers have autoCreateTopics, creates it and calls `use` again. */
  async creatingIfMissing<T>(name: string, use: () => Promise<T>): Promise<T> {
    try {
      return await use();
    } catch (error) {
      const isWanted = this.#connections.all.some(({ hello }) => hello?.autoCreateTopics === true);
      if (!(isWanted && error instanceof LedgerError && error.code === 'TOPIC_NOT_FOUND') || isReservedTopic(name))
        throw error;
    }
    await this.makeTopic(name);
    return use();
  }

  /**
   * Whether a known topic was deleted: every leader was asked and none has it. The answer of one group is not enough,
   * since a group that was just added to the topic may learn of it later than the clients. Concurrent calls for a topic
   * share one check.
   */
  isGone(name: string): Promise<boolean> {
    const asked =
      this.#goneQuestions.get(name) ??
      this.#isMissingIn([...this.#brokers.keys()], name).finally(() => this.#goneQuestions.delete(name));
    this.#goneQuestions.set(name, asked);
    return asked;
  }

  /** Whether another broker group in the topic's route describes the topic, or cannot be asked. */
  async mayExistBeside(name: string, brokerName: string): Promise<boolean> {
    const placed = this.#topics.get(name)?.route.placement.map((place) => place.brokerName) ?? [];
    const others = placed.filter((other) => other !== brokerName);
    return !(await this.#isMissingIn(others, name));
  }

  async #isMissingIn(brokerNames: readonly string[], name: string): Promise<boolean> {
    const leaders = brokerNames.map((brokerName) => this.leader(brokerName));
    const answers = await Promise.all(
      leaders.map((link) =>
        link?.ready ? this.#askOne(link, [name], this.#options.requestTimeoutMs) : Promise.resolve(null),
      ),
    );
    return answers.every((answer) => answer?.topics.length === 0);
  }

  /** Waits until a broker has answered a route request. @throws LedgerError NO_ROUTE */
  async findBrokers(timeoutMs: number): Promise<BrokerRoute[]> {
    const clock = this.#io.clock;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    while (this.#brokers.size === 0 && !this.#closed) {
      if (clock.monotonicMs() >= deadlineAt || this.#isDenied) throw this.unreachable('no broker answered');
      await this.#nextChange(deadlineAt - clock.monotonicMs());
      // The wait for a silent site must not hide the one that has answered.
      if (clock.monotonicMs() >= deadlineAt) this.#sites?.release();
    }
    return [...this.#brokers.values()];
  }

  /**
   * Names of all broker groups, sorted. They include groups that no broker reports but that hold queues of a topic, for
   * example a group that is down while the other brokers have just restarted: callers must get an error for it instead
   * of skipping its data.
   * @throws LedgerError NO_ROUTE
   */
  async findBrokerNames(timeoutMs: number): Promise<string[]> {
    const seen = (await this.findBrokers(timeoutMs)).map(({ brokerName }) => brokerName);
    const placed = [...this.#topics.values()].flatMap(({ route }) =>
      route.placement.map(({ brokerName }) => brokerName),
    );
    return [...new Set([...seen, ...placed, ...this.#absent])].sort((a, b) => (a < b ? -1 : 1));
  }

  /**
   * Waits until the route of the group has a term other than `staleTerm`, for `timeoutMs` at most. Each term has only
   * one leader, so a route of the same term leads to the replica that has just rejected the request.
   */
  async otherTerm(brokerName: string, staleTerm: number, timeoutMs: number): Promise<void> {
    const clock = this.#io.clock;
    const deadlineAt = clock.monotonicMs() + timeoutMs;
    while (this.term(brokerName) === staleTerm && !this.#closed) {
      const leftMs = deadlineAt - clock.monotonicMs();
      if (leftMs <= 0) return;
      await this.#nextChange(leftMs);
    }
  }

  #nextChange(timeoutMs: number, topics: readonly string[] = []): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        timer.clear();
        forget();
        resolve();
      };
      const timer = new DeadlineTimer(this.#io.clock, timeoutMs, done);
      const forget = this.onChange(topics, done);
    });
  }

  /**
   * Followers are not asked: they may not have applied the creation of the topic yet.
   * @returns the error for the caller if every leader answered and none described the topic
   */
  async #askForTopic(name: string, timeoutMs: number): Promise<LedgerError | null> {
    this.#wanted.add(name);
    const leaders = [...this.#brokers.keys()].map((brokerName) => this.leader(brokerName));
    const links = leaders.filter((link) => link?.ready) as Link[];
    if (links.length === 0) {
      this.suspect();
      await this.#nextChange(Math.max(1, timeoutMs), [name]);
      return null;
    }
    const answers = await this.#answersFor(name, links, timeoutMs);
    if (answers.length < leaders.length || this.#topics.has(name)) return null;
    this.#wanted.delete(name);
    const [refusal] = answers.flatMap(({ refused = [] }) => refused);
    return refusal === undefined ? topicNotFound(name) : new LedgerError('NO_PERMISSION', refusal.reason);
  }

  /**
   * Asks leaders for a topic and waits until one of them has described it: another one may be frozen.
   * @returns the answers until then
   */
  #answersFor(name: string, links: readonly Link[], timeoutMs: number): Promise<RouteResponse[]> {
    return new Promise((resolve) => {
      let open = links.length;
      const answers: RouteResponse[] = [];
      const answered = (answer: RouteResponse | null): void => {
        open -= 1;
        if (answer !== null) answers.push(answer);
        if (open === 0 || this.#topics.has(name)) resolve(answers);
      };
      for (const link of links) void this.#askOne(link, [name], timeoutMs).then(answered);
    });
  }

  /**
   * @returns null if the broker did not answer, or does not lead: after a restart, it may not have read its topics yet
   */
  #askOne(link: Link, topics: readonly string[], timeoutMs: number): Promise<RouteResponse | null> {
    return new Promise((resolve) => {
      // The routes of a late answer still count, or a slow broker could never tell them.
      const extension = (): number => {
        resolve(null);
        return Number.POSITIVE_INFINITY;
      };
      link.request(Op.route, { topics }, { ms: Math.max(1, timeoutMs), extension }, (_error, body) => {
        if (body !== null) this.merge(body);
        const own = body?.brokers.find(({ brokerName }) => brokerName === link.hello?.brokerName);
        resolve(own === undefined || own.leader === link.hello?.replicaId ? body : null);
      });
    });
  }

  #ask(link: Link, topics: readonly string[] = [...this.#wanted]): void {
    const nowMs = this.#io.clock.monotonicMs();
    const askedMs = this.#askedMs.get(link);
    // A slow broker gets no second request, which would only queue behind the first. Its late answer counts.
    if (askedMs !== undefined && nowMs - askedMs > ROUTE_WAIT_MS) return;

    this.#askedMs.set(link, askedMs ?? nowMs);
    link.request(Op.route, { topics }, Number.POSITIVE_INFINITY, (_error, body) => {
      this.#askedMs.delete(link);
      if (body === null) return;
      this.#receive(link, body, (current) => {
        this.#absent = body.absent ?? [];
        this.merge(current);
        this.#forgetRemoved(body, link.hello?.brokerName);
      });
    });
  }

  /**
   * Forgets removed broker groups: those that are missing from a complete answer, hold no queues of a known topic and
   * have no connected replica.
   * @param answering the group of the replica that has answered. If it omits itself, it runs but was given up
   */
  #forgetRemoved(answer: RouteResponse, answering: string | undefined): void {
    if (answer.brokers.length === 0) return;
    const placed = [...this.#topics.values()].flatMap(({ route }) => route.placement);
    for (const [brokerName, { replicas }] of this.#brokers) {
      const known = answer.brokers.some((broker) => broker.brokerName === brokerName);
      if (known || placed.some((place) => place.brokerName === brokerName)) continue;
      const isConnected = replicas.some(({ endpoint }) => this.#connections.to(endpoint).ready);
      if (!isConnected || brokerName === answering) this.#forgetBroker(brokerName);
    }
  }

  #forgetBroker(brokerName: string): void {
    this.#brokers.delete(brokerName);
    this.#leaders.delete(brokerName);
  }

  /** Merges newer routes into the known ones. */
  merge(answer: RouteResponse): void {
    if (this.#closed) return;
    let haveBrokersChanged = false;
    for (const broker of answer.brokers) {
      const known = this.#brokers.get(broker.brokerName);
      const merged = known === undefined ? broker : mergedRoute(known, broker);
      if (merged === known) continue;
      this.#brokers.set(broker.brokerName, merged);
      this.#leaders.delete(broker.brokerName);
      const former = known === undefined ? undefined : leaderEndpointOf(known);
      if (former !== undefined && former !== leaderEndpointOf(merged)) this.#connections.deposed(former);
      for (const { replicaId, endpoint } of merged.replicas)
        this.#connections.advertised(endpoint, replicaId === merged.leader);
      // Brokers may disagree about which replicas are alive. Listeners are notified only of a new leader: a caller that
      // misses the leader requests routes from all brokers after each change, and their differing answers would cause
      // an endless burst of requests.
      if (known === undefined || !leadsAlike(known, merged)) haveBrokersChanged = true;
    }

    const changedTopics: string[] = [];
    for (const route of answer.topics) {
      const known = this.#topics.get(route.topic);
      // A different topicId means that the topic was deleted and created again. Ids are not ordered in time, so the
      // latest answer wins.
      const old = known?.route.topicId === route.topicId ? known.route : undefined;
      if (old !== undefined && old.version >= route.version) continue;
      if (known !== undefined) known.isReplaced = true;
      this.#topics.set(route.topic, { route, queues: configuredQueues(route), isReplaced: false });
      changedTopics.push(route.topic);
    }

    if (!haveBrokersChanged && changedTopics.length === 0) return;
    this.#urgentAttempts = 0;
    this.#listeners.notify(changedTopics, haveBrokersChanged);
  }

  #brokersChanged(): void {
    this.#leaders.clear();
    this.#listeners.notify([], true);
  }

  #endpoints(): Set<string> {
    const endpoints = new Set([...this.#options.seeds, ...(this.#sites?.endpoints ?? [])]);
    for (const { replicas } of this.#brokers.values()) for (const { endpoint } of replicas) endpoints.add(endpoint);
    return endpoints;
  }

  #armRefresh(): void {
    this.#refreshTimer = this.#io.clock.setTimer(this.#options.refreshMs, () => {
      this.#connections.retain(this.#endpoints());
      const ready = this.#connections.all.filter((link) => link.ready);
      const link = ready[Math.floor(this.#io.random.unit() * ready.length)];
      if (link === undefined) this.suspect();
      else this.#ask(link);
      this.#armRefresh();
    });
  }
}

/** Merges a broker's answer into a known route. @returns `known` itself if nothing changed */
function mergedRoute(known: BrokerRoute, said: BrokerRoute): BrokerRoute {
  // If all replicas of a group are down, answers list none. Keep their addresses: the replicas will return there.
  const replicas = said.replicas.length === 0 ? known.replicas : said.replicas;
  const named = said.leader !== 0;
  if (named && (known.leader === 0 || said.term > known.term)) return { ...said, replicas };
  if (said.term < known.term) return known;
  // Two replicas cannot lead in one term.
  if (named && said.leader !== known.leader) return known;
  // An answer without a leader does not replace a known leader. The broker's gossip may have lost a leader that still
  // serves. Or a replica that is cut off from the others campaigns in ever higher terms, which it may never win.
  const { leader } = known;
  const term = leader === 0 ? said.term : known.term;
  const kept = replicas.some(({ replicaId }) => replicaId === leader)
    ? []
    : known.replicas.filter(({ replicaId }) => replicaId === leader);
  const merged = { ...said, term, leader, replicas: [...replicas, ...kept].sort((x, y) => x.replicaId - y.replicaId) };
  return known.term === term && sameReplicas(known, merged) ? known : merged;
}

/** Whether both routes have the same term and the same leader at the same address. Other replicas may differ. */
function leadsAlike(a: BrokerRoute, b: BrokerRoute): boolean {
  return a.term === b.term && a.leader === b.leader && leaderEndpointOf(a) === leaderEndpointOf(b);
}

function leaderEndpointOf({ leader, replicas }: BrokerRoute): string | undefined {
  return replicas.find(({ replicaId }) => replicaId === leader)?.endpoint;
}

/** Compares replica ids and addresses, in any order. */
function sameReplicas(a: BrokerRoute, b: BrokerRoute): boolean {
  if (a.replicas.length !== b.replicas.length) return false;
  return a.replicas.every(({ replicaId, endpoint }) =>
    b.replicas.some((other) => other.replicaId === replicaId && other.endpoint === endpoint),
  );
}
