import { LedgerError } from '../../protocol/errors.ts';
import type { ControlsPush } from '../../protocol/operations/group-controls.ts';
import type { PopConsumerKind } from '../../protocol/operations/pops.ts';
import { backoffMs } from '../backoff.ts';
import { closingFor, waitedFor } from '../callbacks.ts';
import { type ClientCore, isTransient } from '../client-core.ts';
import { withErrorReports } from '../consuming/error-reports.ts';
import { Expiry } from '../consuming/expiry.ts';
import { failedAttempt, NO_FURTHER_ATTEMPT } from '../consuming/failed-messages.ts';
import { type MessageFilter, pullFilter, tagNames } from '../consuming/message-filter.ts';
import { Pauses, type Topics } from '../consuming/pauses.ts';
import type { ReceivedMessage } from '../message.ts';
import { guarded } from '../notify.ts';
import { bodyErrorOf, guardedOnError, Recipient } from '../recipient.ts';
import type { ErrorListener, Handler, HandlerStatistics } from '../types.ts';
import { PopHandlers } from './pop-handlers.ts';
import { POP_CONSUMER_OPTIONS, type PopConsumerOptions, type PopSettings, popSettings } from './pop-settings.ts';
import { PopSource } from './pop-source.ts';
import { PoppedMessage } from './popped-message.ts';

/**
 * With several broker groups, a pop() waits at each in turn, for this long at most. Messages that arrive at another group must wait for its
 * turn.
 */
const TURN_MS = 500;
/** pop() leaves out a broker group for this time after it did not answer, because each try costs the other groups seconds. */
const UNREACHABLE_MS = 15_000;
/**
 * Time for brokers to answer the pops that close() has ended. A broker of an older release continues to hold them; their messages are
 * returned when they arrive.
 */
const ENDED_MS = 200;
/**
 * An empty pop was parked by the broker if it took at least half of its wait time. This range limits that half, since a broker may shorten
 * long waits.
 */
const PARKED_MS = { min: 50, max: 1_000 } as const;
/** Pause after an empty pop that the broker did not hold. */
const EMPTY_BACKOFF = { baseMs: 50, factor: 2, capMs: 1_000, jitter: true } as const;
/** Pause after a failed pop. */
const FAILED_BACKOFF = { baseMs: 100, factor: 2, capMs: 5_000, jitter: true } as const;

/**
 * Pop consumption: any number of consumers share any number of queues, message by message. Queues have no owner, so there is no
 * rebalance. A message that is not acknowledged in time becomes visible to the other consumers again.
 */
export class PopConsumer<Data = unknown, Reply = unknown> {
  readonly #core: ClientCore;
  readonly #settings: PopSettings;
  /** By topic and broker group. */
  readonly #sources = new Map<string, ReadonlyMap<string, PopSource>>();
  /** Sources that probably have more messages for the handlers. */
  readonly #backlogged = new Set<PopSource>();
  readonly #popping = new Set<PopSource>();
  /** Broker group → monotonic ms until which pop() leaves it out. */
  readonly #unreachable = new Map<string, number>();
  /** Unanswered pops. */
  readonly #asked = new Set<Promise<unknown>>();
  readonly #handlers: PopHandlers;
  readonly #pauses: Pauses;
  readonly #expiry: Expiry;
  readonly #recipient: Recipient;
  /** The program's onError, which tells no requester. */
  readonly #onError: ErrorListener;
  #endRouteListener: (() => void) | null = null;
  #closed = false;
  /** Resolves at the next resume(). */
  #resumed = Promise.withResolvers<void>();
  #closing: Promise<void> | null = null;
  #next = 0;

  /** @internal @throws LedgerError BAD_NAME, BAD_REQUEST, BAD_FILTER */
  constructor(core: ClientCore, options: PopConsumerOptions) {
    const settings = popSettings(options, core.warnings.of(`pop consumer group ${options?.group}`));
    const { clock } = core.io;
    this.#core = core;
    this.#onError = withErrorReports(core, settings.group, guardedOnError(core, settings.onError));
    this.#recipient = new Recipient(core, settings.typedTopics, this.#onError);
    this.#settings = {
      ...settings,
      onError: this.#recipient.reporting(this.#onError),
      onSlowHandler: guarded(clock, settings.onSlowHandler),
    };
    this.#pauses = new Pauses(settings.filters.keys());
    const { group } = settings;
    const handler = settings.typedTopics === null ? settings.handler : settings.handler && validating(settings.handler);
    const plain: Handler<readonly ReceivedMessage[]> = (messages, context) => handler?.(messages[0] as PoppedMessage, context);
    this.#expiry = new Expiry(core, group, settings.onExpired);
    const traced = core.tracing?.traced(plain, group) ?? plain;
    this.#handlers = new PopHandlers(core.io, this.#settings, waitedFor(core, this, traced), this.#expiry);
  }

  /** Maximum number of handlers that run at the same time. */
  get concurrency(): number {
    return this.#handlers.concurrency;
  }
  /** Changes the concurrency of a running consumer. Running handlers are not interrupted. @throws LedgerError BAD_REQUEST */
  setConcurrency(concurrency: number): void {
    POP_CONSUMER_OPTIONS.fields.concurrency.read(concurrency, 'concurrency');
    this.#handlers.setConcurrency(concurrency);
  }

  /** Number and duration of handler calls, by topic. */
  handlerStatistics(): HandlerStatistics[] {
    return this.#handlers.statistics();
  }

  /** Starts to receive messages and to call the handler. @throws LedgerError TOPIC_NOT_FOUND, CLOSED, BAD_REQUEST without a handler */
  async start(): Promise<void> {
    if (this.#settings.handler === undefined) throw new LedgerError('BAD_REQUEST', 'start() needs a handler: set the option handler');
    await this.#find();
    if (this.#closed) throw new LedgerError('CLOSED');
    this.#endRouteListener ??= this.#core.router.onChange(() => this.#popAll());
    this.#popAll();
  }

  /**
   * Returns messages of the next topic and broker group that have any. The caller must acknowledge them.
   * @param waitMs how long to wait if no message matches; topics and broker groups are asked in turn
   * @throws LedgerError BAD_REQUEST if a number is out of range, CLOSED, and errors of the brokers. If only some broker groups do not
   * answer, their errors go to onError
   */
  async pop(
    maxMessages: number = this.#settings.maxMessages,
    waitMs: number = this.#settings.waitMs,
  ): Promise<PoppedMessage<Data, Reply>[]> {
    const { maxMessages: messages, waitMs: wait } = POP_CONSUMER_OPTIONS.fields;
    messages.read(maxMessages, 'maxMessages');
    // Callers may pass the time until a deadline, which can be negative or fractional.
    wait.read(typeof waitMs === 'number' ? Math.ceil(Math.max(0, waitMs)) : waitMs, 'waitMs');
    if (this.#closed) throw new LedgerError('CLOSED');
    const known = await this.#find();
    return this.#popInTurn(known, maxMessages, this.#core.io.clock.monotonicMs() + waitMs) as Promise<PoppedMessage<Data, Reply>[]>;
  }

  /** Asks the reachable sources, or else all, until one has messages. @param endMs monotonic ms at which the wait ends */
  async #popInTurn(known: readonly PopSource[], maxMessages: number, endMs: number): Promise<PoppedMessage[]> {
    const { clock } = this.#core.io;
    const nowMs = clock.monotonicMs();
    const reachable = known.filter(({ brokerName }) => (this.#unreachable.get(brokerName) ?? nowMs) <= nowMs);
    const sources = reachable.length > 0 ? reachable : known;
    const first = this.#next++;
    // Number of consecutive groups without messages. A pop waits at a group only if all others have just been empty.
    let idle = 0;
    let rests = 0;
    for (let asked = 1; sources.length > 0 && !this.#closed; asked++) {
      const source = sources[(first + asked) % sources.length] as PopSource;
      // Requests can only carry whole milliseconds.
      const leftMs = idle < sources.length - 1 ? 0 : Math.max(0, Math.ceil(endMs - clock.monotonicMs()));
      const turnMs = sources.length === 1 ? leftMs : Math.min(leftMs, TURN_MS);
      const askedMs = clock.monotonicMs();
      let popped: PoppedMessage[] | null;
      try {
        popped = await this.#pop(source, maxMessages, turnMs);
      } catch (error) {
        return this.#popInTurn(this.#withoutUnreachable(known, source, error), maxMessages, endMs);
      }
      this.#unreachable.delete(source.brokerName);
      const valid = popped === null || this.#settings.typedTopics === null ? popped : await this.#withoutInvalid(popped);
      if (valid !== null && valid.length > 0) return valid;
      idle = popped === null ? idle + 1 : 0;
      if (asked < sources.length) continue;
      if (clock.monotonicMs() >= endMs) break;
      if (idle >= sources.length) rests = await this.#rest(askedMs, turnMs, rests, endMs - clock.monotonicMs());
    }
    return [];
  }

  /** @returns the sources in the other broker groups @throws the error if there are none, or if the broker group has answered */
  #withoutUnreachable(sources: readonly PopSource[], { brokerName }: PopSource, error: unknown): readonly PopSource[] {
    if (!(error instanceof LedgerError) || !isTransient(error) || error.code === 'TOO_MANY') throw error;
    this.#unreachable.set(brokerName, this.#core.io.clock.monotonicMs() + UNREACHABLE_MS);
    const others = sources.filter((source) => source.brokerName !== brokerName);
    if (others.length === 0) throw error;
    this.#onError(error);
    return others;
  }

  /**
   * Stops receiving messages of these topics and calling the handler for them until resume(). Running handlers continue. Messages that no
   * handler has started are returned, and no attempt is counted. pop() still works.
   * @param topics default: all topics of this consumer @throws LedgerError BAD_REQUEST if it has not subscribed to a topic
   */
  pause(topics?: Topics): void {
    this.#pauses.set(topics, true);
    this.#handlers.giveBackWaiting((topic) => this.#pauses.has(topic));
  }
  /** Continues after pause(). @param topics default: all */
  resume(topics?: Topics): void {
    this.#pauses.set(topics, false);
    this.#resumed.resolve();
    this.#resumed = Promise.withResolvers();
  }
  /** Topics that are paused now. */
  get paused(): readonly string[] {
    return this.#pauses.topics;
  }

  /**
   * Stops receiving, aborts context.signal, waits for running handlers (up to releaseTimeoutMs) and sends their acknowledgements. All other
   * messages go to other consumers at once, and no attempt is counted. Safe to repeat. If a handler of this consumer calls it, it resolves
   * immediately and continues after the handler has returned.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return closingFor(this, this.#closing);
  }

  async #close(): Promise<void> {
    this.#closed = true;
    this.#resumed.resolve();
    this.#endRouteListener?.();
    this.#handlers.close();
    // If the client closed before these pops are answered, their messages would be invisible to all consumers for invisibleMs.
    await this.#endPops();
    await this.#core.within(this.#handlers.idle(), this.#settings.releaseTimeoutMs);
    this.#handlers.abandon();
    await this.#handlers.idle();
    await Promise.all(this.#allSources().map((source) => source.receipts.settled()));
    this.#core.onClosed(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Called by the client when a broker pushes the controls of a group. Brokers deliver nothing after a pause, so it needs no state. */
  controlsPushed(_brokerName: string, { group, controls }: ControlsPush): void {
    if (group !== this.#settings.group || controls?.isPaused !== true) return;
    const giveBack = (): void => this.#handlers.giveBackWaiting(() => true);
    giveBack();
    // The messages of an answer that arrived just before this push have not reached the handlers yet.
    this.#core.io.clock.defer(giveBack);
  }

  /** Makes dead letters of the messages that do not match their schema. If that fails, they come again. @returns the others */
  async #withoutInvalid(popped: readonly PoppedMessage[]): Promise<PoppedMessage[]> {
    const given: Promise<void>[] = [];
    const valid = popped.filter((message) => {
      const error = bodyErrorOf(message);
      if (error === null) return true;
      this.#onError(error, failedAttempt([message], message.attempts + 1, true));
      given.push(message.deadLetter(undefined, error).catch(this.#onError));
      return false;
    });
    await Promise.all(given);
    return valid;
  }

  async #endPops(): Promise<void> {
    const ends = this.#allSources().flatMap((source) => (source.isKnown ? [source.end(ENDED_MS)] : []));
    // The answers need no wait: a later pop of this client follows them on the same connection.
    void Promise.allSettled(ends);
    if (this.#asked.size > 0) await this.#core.within(Promise.allSettled(this.#asked), ENDED_MS);
  }

  async #find(): Promise<PopSource[]> {
    const { router, requestTimeoutMs } = this.#core;
    await Promise.all([...this.#settings.filters.keys()].map((topic) => router.findToSend(topic, requestTimeoutMs)));
    return this.#known();
  }

  /** Follows the routes. @returns the current sources */
  #known(): PopSource[] {
    for (const [topic, filter] of this.#settings.filters) {
      const places = this.#core.router.topic(topic)?.route.placement;
      // The route is unknown, so keep the existing sources.
      if (places === undefined) continue;
      const old = this.#sources.get(topic);
      const sources = places.map(({ brokerName }) => old?.get(brokerName) ?? this.#newSource(topic, filter, brokerName));
      this.#sources.set(topic, new Map(sources.map((source) => [source.brokerName, source])));
    }
    return this.#allSources();
  }

  #allSources(): PopSource[] {
    return [...this.#sources.values()].flatMap((ofTopic) => [...ofTopic.values()]);
  }

  #newSource(topic: string, filter: MessageFilter | null, brokerName: string): PopSource {
    const { group, maxBytes, invisibleMs, waitMs, consumeFromWhere, ordered, isByKey, maxAttempts, onError } = this.#settings;
    // If the topic was extended to another broker group, start at the first message there: all of them were also sent to this consumer
    // group.
    const from = this.#sources.has(topic) ? 'first' : (consumeFromWhere ?? 'last');
    const bounds = { maxBytes, invisibleMs, waitMs, from, young: consumeFromWhere === undefined, ordered, isByKey, maxAttempts };
    return new PopSource(
      this.#core,
      brokerName,
      { group, topic, queueId: -1, ...bounds, ...pullFilter(filter), ...tagNames([filter]) },
      filter,
      onError,
      this.#expiry,
      this.#recipient,
    );
  }

  /**
   * Pauses after an empty pop. If the broker parked it for its time, the next one follows at once. A broker answers immediately if it
   * cannot park more pops or if the wait time is short; without a pause, all consumers together would flood it.
   * @param rests number of pauses since a pop was parked
   * @returns the value for the next call
   */
  async #rest(askedMs: number, waitMs: number, rests: number, mostMs = Number.POSITIVE_INFINITY): Promise<number> {
    const parkedMs = Math.min(Math.max(waitMs / 2, PARKED_MS.min), PARKED_MS.max);
    if (this.#core.io.clock.monotonicMs() - askedMs >= parkedMs) return 0;
    await this.#core.sleep(Math.min(backoffMs(EMPTY_BACKOFF, rests, this.#core.io.random), mostMs));
    return rests + 1;
  }

  /** Pops from one source. Messages that arrive after close() are given back. */
  async #pop(source: PopSource, maxMessages: number, waitMs: number, kind: PopConsumerKind = 'manual'): Promise<PoppedMessage[] | null> {
    const answer = source.pop(maxMessages, waitMs, { consumer: { kind } }).then((popped) => {
      if (!this.#closed || popped === null) return popped;
      this.#handlers.add(popped);
      return [];
    });
    this.#asked.add(answer);
    return answer.finally(() => this.#asked.delete(answer));
  }

  /** Pops from each source while a handler is free. */
  #popAll(): void {
    for (const source of this.#known()) void this.#popFrom(source);
  }

  async #popFrom(source: PopSource): Promise<void> {
    if (this.#popping.has(source)) return;
    this.#popping.add(source);
    // Runs until the topic has left the broker group.
    for (let failures = 0, rests = 0; !this.#closed && this.#sources.get(source.topic)?.get(source.brokerName) === source; ) {
      if (this.#pauses.has(source.topic)) {
        this.#backlogged.delete(source);
        await this.#resumed.promise;
        continue;
      }
      if (this.#handlers.unclaimed <= 0) {
        await this.#handlers.hungry();
        continue;
      }
      try {
        rests = this.#backlogged.has(source) ? await this.#popBacklog(source) : await this.#popWaiting(source, rests);
        failures = 0;
      } catch (error) {
        // A parked pop that ends because the client closes is not a failure.
        if (this.#closed) break;
        this.#backlogged.delete(source);
        this.#settings.onError(error);
        await this.#core.sleep(backoffMs(FAILED_BACKOFF, failures++, this.#core.io.random));
      }
    }
    this.#backlogged.delete(source);
    this.#popping.delete(source);
  }

  /** Only a backlog is fetched ahead, by pops that do not wait. @returns the rests for the next pop that waits */
  async #popBacklog(source: PopSource): Promise<number> {
    const { wanted, unclaimed } = this.#handlers;
    const count = Math.min(Math.ceil(wanted / this.#backlogged.size), unclaimed, this.#settings.maxMessagesForHandlers);
    const release = this.#popping.size > 1 ? this.#handlers.claim(count) : null;
    try {
      let popped: PoppedMessage[] | null;
      // Expired and filtered messages do not end the turn: each of them would wait for a job of another source.
      do popped = await this.#pop(source, count, 0, 'handler');
      while (popped?.length === 0 && !this.#closed && !this.#pauses.has(source.topic) && this.#handlers.wanted > 0);
      if (popped === null) this.#backlogged.delete(source);
      else if (this.#pauses.has(source.topic)) await PoppedMessage.giveBackAll(popped);
      else this.#handlers.add(popped);
    } finally {
      release?.();
    }
    return 0;
  }

  /**
   * A pop that waits asks for the free handlers alone: the messages that end its wait may be slow ones, which idle consumers must get. It
   * asks for one at least, or the backlog of another source would keep it out.
   * @param rests as in #rest() @returns the value for the next call
   */
  async #popWaiting(source: PopSource, rests: number): Promise<number> {
    const { waitMs, maxMessagesForHandlers, ordered } = this.#settings;
    const count = Math.min(Math.max(1, this.#handlers.free), maxMessagesForHandlers);
    const askedMs = this.#core.io.clock.monotonicMs();
    const popped = await this.#pop(source, count, waitMs, 'handler');
    if (popped === null) return this.#rest(askedMs, waitMs, rests);
    // After fewer messages than requested, a pop that does not wait would usually be a round trip for nothing. An ordered pop is seldom
    // full, and its source would always lose the handlers to a quicker one. So would a source that must first pass expired messages.
    if (popped.length >= count || ordered || (popped.length === 0 && this.#backlogged.size > 0)) this.#backlogged.add(source);
    // The consumer was paused while the pop was parked at the broker. Give the messages back, so that others can have them.
    if (this.#pauses.has(source.topic)) await PoppedMessage.giveBackAll(popped);
    else if (!this.#handlers.addAwaited(popped)) this.#backlogged.add(source);
    return 0;
  }
}

/** A message that does not match its schema fails its last attempt, without a call of the handler. */
function validating(handler: Handler<PoppedMessage>): Handler<PoppedMessage> {
  return (popped, context) => {
    const error = bodyErrorOf(popped);
    if (error === null) return handler(popped, context);
    context.delayLevelWhenNextConsume = NO_FURTHER_ATTEMPT;
    throw error;
  };
}
