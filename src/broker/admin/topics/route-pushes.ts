import type { Task } from '../../../base/task.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import { ACTIONS, onTopic } from '../../../protocol/access/actions.ts';
import type { RouteResponse } from '../../../protocol/operations/routes.ts';
import { Op, PushKind } from '../../../protocol/operations.ts';
import type { RouteChange } from '../../../routing/routing.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { OwnRoutes } from '../../ports.ts';
import type { Session } from '../../requests/session.ts';
import type { Access } from '../access/access.ts';

/**
 * Maximum number of topics in a request whose permissions are checked; further ones count as unknown. Clients also ask
 * for each topic alone when they first use it, so they find those as well.
 */
const MAX_CHECKED = 10_000;
/** Maximum number of refused topics that a response names. Finding a reason costs much more than the refusal itself. */
const MAX_REASONS = 100;
/** An answer with so few routes is encoded in one step, and need not wait for Session.whenCapacity(). */
const MAX_ROUTES_OF_SMALL_ANSWER = 200;
/**
 * Limit for the topic names in the requests of one session that wait for capacity. Further requests are answered at
 * once, or the waiting ones could take gigabytes.
 */
const MAX_WAITING_NAMES = 200_000;
const MAX_TOPICS_PER_PUSH = 200;

/** Names of the broker groups and topics whose routes have changed. */
interface Changed {
  readonly brokers: Set<string>;
  readonly topics: Set<string>;
}

interface RoutePushPorts {
  /** Whether this replica leads, but has not applied the log that it found at its start. */
  isStartingLeader(): boolean;
  /** A drill reports no broker group as absent, although its topics may name some that were not restored. */
  isDrill(): boolean;
}

/**
 * Answers route requests, and pushes route changes to the sessions that asked for the topics. A pass over many sessions
 * takes several turns of the event loop. Changes that occur meanwhile share the next pass.
 */
export class RoutePushes implements Lifecycle {
  readonly #scheduler: Scheduler;
  readonly #routes: OwnRoutes;
  readonly #access: Access;
  readonly #ports: RoutePushPorts;
  /** The topics whose routes each session has got, and whose changes are pushed to it until it closes. */
  readonly #asked = new Map<Session, Set<string>>();
  readonly #waitingNames = new WeakMap<Session, number>();
  readonly #endListener: () => void;
  /** The changes that the next pass will push; null: none. */
  #changed: Changed | null = null;
  #isPushing = false;

  constructor(scheduler: Scheduler, routes: OwnRoutes, access: Access, ports: RoutePushPorts) {
    this.#ports = ports;
    this.#scheduler = scheduler;
    this.#routes = routes;
    this.#access = access;
    this.#endListener = routes.onChange((change) => this.#recordChange(change));
  }

  get sessions(): number {
    return this.#asked.size;
  }

  /** Tells the clients that a test has moved log time forwards. They would learn that only with their next ping. */
  timeStepped(logTimeMs: number): void {
    for (const session of this.#asked.keys()) session.push(PushKind.timeStepped, { logTimeMs });
  }

  answer(session: Session, requestId: number, topics: readonly string[]): void {
    const respond = (): void => {
      const routes = this.#routesFor(session, topics);
      // A client believes a leader's answer that a topic does not exist, so a leader that may not know all must refuse.
      const mayLackTopics = routes.topics.length < topics.length && this.#ports.isStartingLeader();
      if (mayLackTopics) session.refuse(requestId, 'NOT_READY', 'the leader is still reading its topics; try again');
      else session.respondInSteps(Op.route, requestId, routes);
    };
    const waiting = (this.#waitingNames.get(session) ?? 0) + topics.length;
    if (topics.length <= MAX_ROUTES_OF_SMALL_ANSWER || waiting > MAX_WAITING_NAMES) {
      respond();
      return;
    }
    this.#waitingNames.set(session, waiting);
    session.whenCapacity(() => {
      this.#waitingNames.set(session, (this.#waitingNames.get(session) as number) - topics.length);
      respond();
    });
  }

  #routesFor(session: Session, topics: readonly string[]): RouteResponse {
    const wanted = this.#asked.get(session) ?? new Set<string>();
    const named = [...new Set(topics)];
    const refused: { readonly topic: string; readonly reason: string }[] = [];
    const isSeen = (topic: string): boolean => {
      if (refused.length >= MAX_REASONS) return this.#access.seesTopic(session, topic);
      const reason = this.#access.refusalOf(session, 'route', [onTopic(topic, ACTIONS)]);
      if (reason !== null) refused.push({ topic, reason });
      return reason === null;
    };
    const { absent, ...answer } = this.#routes.route(
      this.#access.mode === 'open' ? named : named.slice(0, MAX_CHECKED).filter(isSeen),
    );
    for (const { topic } of answer.topics) wanted.add(topic);
    if (!session.closed) this.#asked.set(session, wanted);
    return { ...answer, ...(absent && !this.#ports.isDrill() && { absent }), ...(refused.length > 0 && { refused }) };
  }

  closed(session: Session): void {
    this.#asked.delete(session);
  }

  close(): void {
    this.#endListener();
    this.#asked.clear();
  }

  /**
   * Adds a change to the next pass. A push can't say that a topic was deleted: clients find out at their next request
   * for it.
   */
  #recordChange({ brokers, topics }: RouteChange): void {
    if (this.#asked.size === 0 || brokers.length + topics.length === 0) return;
    this.#changed ??= { brokers: new Set(), topics: new Set() };
    for (const { brokerName } of brokers) this.#changed.brokers.add(brokerName);
    for (const { topic } of topics) this.#changed.topics.add(topic);
    if (this.#isPushing) return;
    this.#isPushing = true;
    this.#scheduler.spawn(this.#pushAll(), { priority: 'request' });
  }

  *#pushAll(): Task {
    for (let changed = this.#changed; changed !== null; changed = this.#changed) {
      this.#changed = null;
      for (const [session, wanted] of this.#asked) {
        const [few, many] = wanted.size < changed.topics.size ? [wanted, changed.topics] : [changed.topics, wanted];
        const topics = [...few].filter((topic) => many.has(topic));
        if (topics.length > 0 || changed.brokers.size > 0) yield* this.#pushTo(session, changed.brokers, topics);
        if (this.#scheduler.shouldYield(1 + few.size)) yield;
      }
    }
    this.#isPushing = false;
  }

  /**
   * Reads routes and permissions when it sends, so that a push is never older than an answer that the session got
   * before it.
   */
  *#pushTo(session: Session, brokerNames: ReadonlySet<string>, names: readonly string[]): Task {
    for (let at = 0; (at === 0 || at < names.length) && this.#asked.has(session); at += MAX_TOPICS_PER_PUSH) {
      const part = names.slice(at, at + MAX_TOPICS_PER_PUSH);
      const { brokers: all, topics } = this.#routes.route(
        part.filter((topic) => this.#access.seesTopic(session, topic)),
      );
      const brokers =
        at === 0 && brokerNames.size > 0 ? all.filter(({ brokerName }) => brokerNames.has(brokerName)) : [];
      if (brokers.length > 0 || topics.length > 0) session.push(PushKind.routeChanged, { brokers, topics });
      if (this.#scheduler.shouldYield()) yield;
    }
  }
}
