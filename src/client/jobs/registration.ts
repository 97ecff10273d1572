import { AsyncResource } from 'node:async_hooks';
import { LedgerError } from '../../protocol/errors.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import { type FailedGroup, groupsOf } from '../admin/every-group.ts';
import type { ClientCore } from '../client-core.ts';
import { PRODUCER_DEFAULTS } from '../options.ts';
import { isUnreached, UNREACHED_PAUSE_MS } from '../pop/waiting-start.ts';
import { type QueueNames, registerWorkers } from './register-workers.ts';

/** Time until a failed registration is tried again, with the next use of the queue. An outage ends sooner than a refusal. */
const AGAIN_MS = { unreached: 5_000, refused: 60_000 } as const;

/** A call that waits for the first registration. */
interface Held {
  /** Monotonic ms. */
  readonly deadlineMs: number;
  run(): void;
  reject(error: unknown): void;
}

/**
 * Registers the workers' group of one queue, once for all handles of a client.
 *
 * The first calls wait for it: a refused group must add nothing, and a group that begins at the end must get them. After that nothing
 * waits. If a broker group has missed the registration or the topic has changed, a later call repeats it in the background.
 */
export class Registration {
  readonly #core: ClientCore;
  readonly #names: QueueNames;
  /** The route of the last attempt; null until one has ended. */
  #route: TopicRoute | null = null;
  /** The broker groups to which `consumeFromWhere` applies. Those that the topic gets later have only jobs for this group. */
  #firstBrokers: ReadonlySet<string> | null = null;
  /** Monotonic ms; null: the last attempt has succeeded. */
  #againMs: number | null = null;
  #attempt: Promise<readonly FailedGroup[]> | null = null;
  #held: Held[] = [];
  #releasing: Promise<void> | null = null;
  #mayWork = false;
  readonly #warned = new Set<string>();

  constructor(core: ClientCore, names: QueueNames) {
    this.#core = core;
    this.#names = names;
  }

  /** Resolves when no call waits; null if none does. */
  get releasing(): Promise<void> | null {
    return this.#releasing;
  }

  /** Runs actions in the order of the calls, once the queue is registered or cannot be. @param timeoutMs for reaching a broker */
  after<T>(timeoutMs: number, action: () => Promise<T>): Promise<T> {
    if (this.#route !== null && this.#releasing === null) {
      this.#refresh(this.#route);
      return action();
    }
    if (this.#held.length >= PRODUCER_DEFAULTS.maxWaitingSends)
      return Promise.reject(new LedgerError('BUSY', `${this.#held.length} jobs wait for a broker to register ${this.#names.topic}`));
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    // Keeps the caller's span as the parent of the send.
    const run = AsyncResource.bind(() => resolve(action()));
    this.#held.push({ deadlineMs: this.#core.io.clock.monotonicMs() + timeoutMs, run, reject });
    this.#releasing ??= this.#release();
    return promise;
  }

  /** Makes sure of the topic and the group. Broker groups that miss it cause a warning. @throws LedgerError as attempt() */
  async #ensure(): Promise<void> {
    if (this.#route === null) this.#warn(await this.attempt());
    else this.#refresh(this.#route);
  }

  /** Makes sure of the queue before a worker starts. @throws LedgerError as attempt(); NO_PERMISSION if the user may not consume it */
  async ensureForWorker(): Promise<void> {
    await this.#ensure();
    if (this.#mayWork) return;
    const { topic, group } = this.#names;
    // A pop would take a job. Ending pops needs the same permissions, and any broker answers it at once.
    await this.#core.askAny(Op.popEnd, { group, topic }).catch((error: LedgerError) => {
      if (error.code === 'NO_PERMISSION') throw error;
    });
    this.#mayWork = true;
  }

  /** @returns the broker groups that missed it @throws LedgerError SECOND_GROUP, TOPIC_NOT_FOUND; another one if no broker group answers */
  attempt(): Promise<readonly FailedGroup[]> {
    this.#attempt ??= this.#register().finally(() => {
      this.#attempt = null;
    });
    return this.#attempt;
  }

  async #register(): Promise<readonly FailedGroup[]> {
    const { io, requestTimeoutMs } = this.#core;
    const route = await this.#findRoute();
    const brokerNames = route.placement.map(({ brokerName }) => brokerName);
    if (route.topicId !== (this.#route ?? route).topicId) this.#firstBrokers = new Set();
    const first = this.#firstBrokers ?? new Set(brokerNames);
    const register = (isFirst: boolean, names: QueueNames) =>
      registerWorkers(
        groupsOf(this.#core),
        brokerNames.filter((name) => first.has(name) === isFirst),
        names,
        requestTimeoutMs,
      );
    const outcomes = [await register(true, this.#names), await register(false, { ...this.#names, consumeFromWhere: 'first' })];
    const failed = outcomes.flatMap((outcome) => outcome.failed);
    const unreached = failed.filter(({ error }) => isUnreached(error));
    if (unreached[0] !== undefined && unreached.length === brokerNames.length) throw unreached[0].error;
    this.#firstBrokers = first;
    this.#route = route;
    this.#againMs = failed.length === 0 ? null : io.clock.monotonicMs() + (unreached.length > 0 ? AGAIN_MS.unreached : AGAIN_MS.refused);
    return failed;
  }

  async #findRoute(): Promise<TopicRoute> {
    const { topic, group } = this.#names;
    try {
      return (await this.#core.router.findToSend(topic, this.#core.requestTimeoutMs)).route;
    } catch (error) {
      if (!(error instanceof LedgerError) || error.code !== 'TOPIC_NOT_FOUND') throw error;
      const remedy = `Check the name, or create the queue with \`ledgermq topic create ${topic} --workers ${group}\``;
      throw new LedgerError(error.code, `${error.detail}, and these brokers create none on first use. ${remedy}`);
    }
  }

  async #release(): Promise<void> {
    while (this.#held.length > 0) {
      try {
        await this.#ensure();
        for (const { run } of this.#held.splice(0)) run();
      } catch (error) {
        const nowMs = isUnreached(error) ? this.#core.io.clock.monotonicMs() : Number.POSITIVE_INFINITY;
        for (const { deadlineMs, reject } of this.#held) if (deadlineMs <= nowMs) reject(error);
        this.#held = this.#held.filter(({ deadlineMs }) => deadlineMs > nowMs);
        if (this.#held.length > 0) await this.#core.sleep(UNREACHED_PAUSE_MS);
      }
    }
    this.#releasing = null;
  }

  #refresh(registered: TopicRoute): void {
    const { io, router } = this.#core;
    const { topicId, version } = router.topic(this.#names.topic)?.route ?? registered;
    const isDue =
      this.#againMs === null ? topicId !== registered.topicId || version !== registered.version : io.clock.monotonicMs() >= this.#againMs;
    if (!isDue || this.#attempt !== null) return;
    this.#againMs = io.clock.monotonicMs() + AGAIN_MS.unreached;
    this.attempt().then(
      (failed) => this.#warn(failed),
      // Sends and pops report an outage themselves.
      (error: LedgerError) => isUnreached(error) || error.code === 'CLOSED' || this.#warn([{ error }]),
    );
  }

  /** Once for each cause. */
  #warn(failed: readonly Pick<FailedGroup, 'error'>[]): void {
    const { topic, group, consumeFromWhere } = this.#names;
    const isLast = consumeFromWhere === 'last';
    for (const { error } of failed) {
      // A broker group learns of a new topic within moments.
      if (this.#warned.has(error.code) || error.code === 'TOPIC_NOT_FOUND') continue;
      this.#warned.add(error.code);
      const effect = isLast
        ? `If group ${group} is new, it skips the jobs that are added until it is registered`
        : `Until a worker of group ${group} has run, retention may delete waiting jobs`;
      const command = `ledgermq topic create ${topic} --workers ${group}${isLast ? ' --from last' : ''}`;
      const remedy = error.code === 'NO_PERMISSION' ? `. An operator can register it: \`${command}\`` : '';
      this.#core.warnings.warn(
        `registration of ${topic} ${error.code}`,
        () => `job queue ${topic} is not registered: ${error.message}. ${effect}${remedy}`,
      );
    }
  }
}
