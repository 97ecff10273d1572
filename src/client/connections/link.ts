import { RenewedMap } from '../../base/renewed-map.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { Io } from '../../io/io.ts';
import { type DialFailureKind, type FrameConnection, PATIENT_DIAL_MS } from '../../io/net.ts';
import { asLedgerError, errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { type BrokerFrame, decodeBrokerFrame, encodeRequest, largeHeaderError } from '../../protocol/frame.ts';
import type { BrokerTime } from '../../protocol/operations/connection.ts';
import type { SendResult } from '../../protocol/operations/send.ts';
import {
  isPoll,
  isWait,
  Op,
  PROTOCOL_VERSION,
  type Pushes,
  PushKind,
  type PushKindNumber,
  type RequestBody,
  type RequestOp,
  type Requests,
  type ResponseBody,
  type Responses,
} from '../../protocol/operations.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import { forEachSendAck } from '../../protocol/send-acks.ts';
import { type BackoffOptions, backoffMs } from '../waiting/backoff.ts';
import { type Deadline, DeadlineTimer } from '../waiting/deadline-timer.ts';
import { Waiters } from '../waiting/waiters.ts';
import type { TimeSample } from './log-times.ts';
import { Denials, type Greeting, type Login } from './login.ts';
import { isLookup, LOOKUPS, type LookupRequest, LookupWindow, WAITS } from './lookup-window.ts';

export type ClientIo = Pick<Io, 'clock' | 'random' | 'net'>;

export interface LinkOptions {
  readonly hello: Pick<RequestBody<'hello'>, 'clientId' | 'namespace' | 'zone' | 'agent'>;
  /** Default: the client has no user. */
  readonly login?: Login | null;
  readonly requestTimeoutMs: number;
  readonly reconnect: BackoffOptions;
  readonly keepAliveMs: number;
  readonly maxFrameBytes: number;
  /**
   * Maximum number of a link's unanswered pulls and pops, of its other unanswered requests, and of the lookups and
   * of the waits that it holds back; further ones fail with BUSY. They are counted separately, so that idle consumers
   * cannot displace sends, heartbeats and commits.
   */
  readonly maxPendingRequests: number;
  /** Addresses behind which a load balancer may stand. Default: none. */
  readonly balanced?: ReadonlySet<string>;
}

export interface LinkEvents {
  onReady(link: Link): void;
  /** Called after all pending requests have failed with CONNECTION_LOST, or with CLOSED if the client was closed. */
  onLost(link: Link): void;
  /** A dial failed; `trouble` gives the reason. */
  onRefused?(link: Link): void;
  /** The broker has told its log time. */
  onTime?(sample: TimeSample): void;
  onPush<K extends PushKindNumber>(link: Link, kind: K, body: Pushes[K]): void;
}

/** How a link reaches its broker, if it does not just dial the address and use whatever answers there. */
export interface LinkPath {
  /** Returns the address of the broker that is to relay the next connection. */
  entry?(): string;
  /**
   * Judges the first answer on a connection, before any proof of a password is sent.
   * @returns why the broker is not used, or null
   */
  objection?(greeting: ResponseBody<'hello'>): string | null;
  /** Returns text to append to `trouble`. */
  remark?(): string;
}

export type ResponseCallback<O extends RequestOp> = (
  error: LedgerError | null,
  body: Responses[O] | null,
  raw: Uint8Array,
) => void;

interface Pending {
  readonly op: RequestOp;
  readonly answer: (error: LedgerError | null, body: unknown, raw: Uint8Array) => void;
  deadlineAt: number;
  readonly extension: Deadline['extension'] | undefined;
}

/** A broker holds a long poll for its wait time; the answer may take this much longer. */
export const ANSWER_GRACE_MS = 3_000;
/** A broker answers a failed login after 1 s. */
const LOGIN_TIMEOUT_MS = 3_000;
/** A dial that fails after this time has run out of time, even if `requestTimeoutMs` is longer. */
const SLOW_DIAL_MS = 3_000;
/** Requests encode their deadline in 32 bits. */
const MAX_DEADLINE_MS = 0xffff_ffff;
/** Fewer buffered bytes may be only a corked ping, which the kernel accepts even when the broker is unreachable. */
const MIN_BACKLOG_BYTES = 16 * 1024;
/** Even a busy connection is pinged this often, because the clocks of client and broker drift apart. */
const TIME_REFRESH_MS = 30_000;
/** If an answer took longer, its time is imprecise, and the next check of the connection asks again. */
const MAX_TIME_ERROR_MS = 250;
/** A shorter silence of a relayed connection says nothing about its relay. */
const MIN_RELAY_SILENCE_MS = 2_000;
export const NO_RELAYS = 'the broker does not relay connections: raise its setting maxRelays above 0';
const OLD_BROKER = 'the broker runs a release before 0.8.0: upgrade the brokers before their clients';
const NO_BYTES = new Uint8Array(0);

/**
 * The connection to one broker address, dialled again after each loss until close(). Answers are matched to requests by
 * id. A request ends at its deadline; if the connection is lost, all pending requests fail with CONNECTION_LOST, and
 * their callers decide whether to retry.
 */
export class Link {
  readonly endpoint: string;
  readonly #io: ClientIo;
  readonly #options: LinkOptions;
  readonly #events: LinkEvents;
  readonly #path: LinkPath;
  readonly #pending = new RenewedMap<number, Pending>();
  readonly #lookups: LookupWindow;
  readonly #waits: LookupWindow;
  readonly #waiters: Waiters;
  #reconnect: BackoffOptions;
  #connection: FrameConnection | null = null;
  #hello: Greeting | null = null;
  #pendingPolls = 0;
  #nextRequestId = 1;
  #generation = 0;
  #failedDials = 0;
  #redialTimer: Timer | null = null;
  #keepAliveTimer: DeadlineTimer | null = null;
  #sweepTimer: DeadlineTimer | null = null;
  #sweepAt = Number.POSITIVE_INFINITY;
  #dialledAt = 0;
  /** The least time for each step of the next or current dial: see FrameHandlers.isPatient. 0 once connected. */
  #patienceMs = 0;
  #heardAt = 0;
  /** When the last connection that was ready ended, or fell silent if that ended it. */
  #downAt = 0;
  /** The silence for which the connection is being dropped. */
  #droppedAfterMs = 0;
  /** When to ask for the broker's time again, monotonic ms. Infinity: it does not tell it. */
  #timeDueAt = Number.POSITIVE_INFINITY;
  #closed = false;
  #trouble = 'no answer yet';
  #troubleKind: DialFailureKind = 'absent';
  /** Why the broker is closing the current connection; null if it has not said so. */
  #farewell: string | null = null;
  #isRefused = false;
  readonly #denials: Denials;

  constructor(endpoint: string, io: ClientIo, options: LinkOptions, events: LinkEvents, path: LinkPath = {}) {
    this.endpoint = endpoint;
    this.#io = io;
    this.#options = options;
    this.#events = events;
    this.#path = path;
    const send = ({ op, body, key }: LookupRequest, answer: Pending['answer']): void =>
      this.#sendIfReady(op, body as Requests[RequestOp], Number.POSITIVE_INFINITY, answer, undefined, 0, key);
    this.#lookups = new LookupWindow(io.clock, endpoint, LOOKUPS, send);
    this.#waits = new LookupWindow(io.clock, endpoint, WAITS, send);
    this.#waiters = new Waiters(io.clock);
    this.#reconnect = options.reconnect;
    this.#denials = new Denials(endpoint, (options.login ?? null) !== null);
  }

  /** The broker's answer to the hello request; null while not connected. */
  get hello(): Greeting | null {
    return this.#hello;
  }
  get ready(): boolean {
    return this.#hello !== null;
  }
  /** Incremented each time a connection becomes ready. */
  get generation(): number {
    return this.#generation;
  }
  /** Dials that failed in a row; 0 once connected. */
  get failedDials(): number {
    return this.#failedDials;
  }

  /** Time since a connection that was ready has last worked; 0 while one is ready. */
  get downMs(): number {
    return this.ready ? 0 : this.#io.clock.monotonicMs() - this.#downAt;
  }

  /** Whether the last dial failed. */
  get isRefused(): boolean {
    return this.#isRefused;
  }

  /** Why the last connection or dial ended, for errors that list the addresses tried. */
  get trouble(): string {
    return this.ready ? 'connected' : this.#trouble + (this.#path.remark?.() ?? '');
  }

  get troubleKind(): DialFailureKind {
    return this.ready ? 'other' : this.#troubleKind;
  }

  /** `trouble` without the remark of the path. */
  get ownTrouble(): string {
    return this.#trouble;
  }

  /** Failed logins of this connection. */
  get denials(): Pick<Denials, 'error' | 'isFinal'> {
    return this.#denials;
  }

  /** Dials unless connected, dialling or waiting to dial again. */
  connect(): void {
    if (this.#closed || this.#connection !== null || this.#redialTimer !== null) return;
    this.#dial();
  }

  /** Ends the wait for the next dial, if there is one. @returns how long ago the latest dial began */
  dialNow(): number {
    if (this.#redialTimer !== null) {
      this.#io.clock.clearTimer(this.#redialTimer);
      this.#redialTimer = null;
      this.#dial();
    }
    return this.#io.clock.monotonicMs() - this.#dialledAt;
  }

  /** Sets the longest wait between two dials, from the next failure on. */
  capBackoff(capMs: number): void {
    this.#reconnect = { ...this.#options.reconnect, capMs };
  }

  /**
   * Calls back when ready (at once if it is), or with false when `timeoutMs` passed, the dial failed or the link was
   * closed. After a failed dial it does not wait for the next one.
   */
  whenReady(timeoutMs: number, callback: (ready: boolean) => void): void {
    if (this.ready || this.#closed || this.#isRefused) {
      callback(this.ready);
      return;
    }
    this.connect();
    this.#waiters.add(timeoutMs, () => callback(this.ready));
  }

  /**
   * Sends one request: now, or a lookup when it is its turn (LookupWindow).
   * @param deadline how long the answer may take, in ms; then DEADLINE_EXCEEDED
   * @param raw record batches behind `headroomBytes` free bytes (encodeFrame()); not to be used for another frame
   * @param key the same for each attempt (RequestKeys)
   */
  request<O extends RequestOp>(
    op: O,
    body: Requests[O],
    deadline: number | Deadline,
    answer: ResponseCallback<O>,
    raw?: Uint8Array,
    headroomBytes?: number,
    key: RequestKey | null = null,
  ): void {
    if (!isLookup(op, body) || !this.ready) {
      this.#sendIfReady(op, body, deadline, answer, raw, headroomBytes, key);
      return;
    }

    const window = isWait(op, body) ? this.#waits : this.#lookups;
    if (window.heldCount >= this.#options.maxPendingRequests)
      answer(new LedgerError('BUSY', `too many lookups wait for ${this.endpoint}; try again`), null, NO_BYTES);
    else {
      const limit = typeof deadline === 'number' ? { ms: deadline, extension: () => 0 } : deadline;
      window.add({ op, body, key }, limit, answer as Pending['answer']);
    }
  }

  #sendIfReady<O extends RequestOp>(
    op: O,
    body: Requests[O],
    deadline: number | Deadline,
    answer: ResponseCallback<O>,
    raw: Uint8Array | undefined,
    headroomBytes: number | undefined,
    key: RequestKey | null,
  ): void {
    if (this.#connection === null || this.#hello === null) {
      answer(new LedgerError('CONNECTION_LOST', `${this.endpoint}: ${this.trouble}`), null, NO_BYTES);
      return;
    }
    const most = this.#options.maxPendingRequests;
    if ((isPoll(op) ? this.#pendingPolls : this.#pending.size - this.#pendingPolls) >= most) {
      const detail = isPoll(op)
        ? `this client has ${most} unanswered pulls and pops at ${this.endpoint}, the maximum, and needs one for each queue: divide the queues among more clients`
        : 'too many requests on this connection are not answered yet; try again';
      answer(new LedgerError('BUSY', detail), null, NO_BYTES);
      return;
    }
    this.#sendRequest(op, body, deadline, answer as Pending['answer'], raw, headroomBytes, key);
  }

  /** Sends a request that is never answered (one-way sends). It is dropped unless the link is ready. */
  post<O extends RequestOp>(op: O, body: Requests[O], raw: Uint8Array, headroomBytes: number): void {
    if (this.ready) this.#connection?.send(encodeRequest(op, this.#takeRequestId(), 0, body, raw, headroomBytes));
  }

  /**
   * For a caller that cannot wait for the keep-alive. No route tells of a relay's lost machine, since the replica
   * behind it still leads.
   * @returns a function for when a request that is sent now has timed out: if the connection was silent since, it dials
   * the next relay
   */
  watchRelay(): () => void {
    const connection = this.#connection;
    if (connection === null || this.#path.entry === undefined) return () => undefined;

    const heardAt = this.#heardAt;
    const hadTraffic = this.watchTraffic();
    return () => {
      const silentMs = this.#io.clock.monotonicMs() - heardAt;
      const isSilent = silentMs >= MIN_RELAY_SILENCE_MS && !hadTraffic();
      if (isSilent && this.#connection === connection) this.#dropSilent(connection, silentMs);
    };
  }

  /**
   * @returns a function that tells whether the broker has sent or taken bytes since. On a slow line, answers wait
   * behind large frames
   */
  watchTraffic(): () => boolean {
    const connection = this.#connection;
    if (connection === null) return () => false;

    const heardAt = this.#heardAt;
    const { bufferedBytes, receivedBytes } = connection;
    return () =>
      this.#heardAt !== heardAt || hasSent(connection, bufferedBytes) || connection.receivedBytes !== receivedBytes;
  }

  /** Bytes that the socket has not taken yet. */
  get bufferedBytes(): number {
    return this.#connection?.bufferedBytes ?? 0;
  }

  /**
   * Ends the connection for good.
   * @param isObsolete the client stays open, but no route contains this address any more, or another link replaces this
   * one: pending requests fail with CONNECTION_LOST, so that they are retried elsewhere
   */
  close(isObsolete = false): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#redialTimer !== null) this.#io.clock.clearTimer(this.#redialTimer);
    this.#redialTimer = null;
    const connection = this.#connection;
    if (isObsolete) this.#lost('the client no longer uses this connection');
    else this.#lost('the client was closed', 'other', new LedgerError('CLOSED'));
    connection?.close();
  }

  #dial(): void {
    const entry = this.#path.entry?.();
    this.#connection = this.#io.net.dialFrames(entry ?? this.endpoint, this.#options.maxFrameBytes, {
      mayBeBalanced: this.#options.balanced?.has(entry ?? this.endpoint) === true,
      isPatient: this.#patienceMs > 0,
      onOpen: (connection) => {
        if (this.#connection === connection) this.#greet(connection, entry !== undefined);
      },
      onFrame: (connection, frame) => {
        if (this.#connection === connection) this.#received(connection, frame);
      },
      onClose: (connection, reason = 'the connection was refused or ended', kind = 'other') => {
        if (this.#connection !== connection) return;
        this.#denials.clear();
        this.#lost(this.#farewell ?? reason, kind);
      },
    });
    this.#dialledAt = this.#io.clock.monotonicMs();
    this.#heardAt = this.#dialledAt;
    this.#armKeepAlive(this.#connection);
  }

  /**
   * @param isEntry the broker is asked to relay the connection. It then has two logins: at this broker, and at the
   * replica
   */
  #greet(connection: FrameConnection, isEntry: boolean): void {
    const { hello: own, login } = this.#options;
    const timeoutMs = Math.max(this.#options.requestTimeoutMs, this.#patienceMs);
    const relay = isEntry ? { relay: this.endpoint } : {};
    const body: RequestBody<'hello'> = { minVersion: PROTOCOL_VERSION, maxVersion: PROTOCOL_VERSION, ...own, ...relay };
    const beganMs = this.#io.clock.monotonicMs();
    const answer = (error: LedgerError | null, hello: unknown): void => {
      if (this.#connection !== connection) return;
      this.#denials.ended(error, beganMs, this.#io.clock.monotonicMs());
      if (error !== null) {
        this.#lost(
          error.code === 'DEADLINE_EXCEEDED' ? 'it is connected, but does not answer as a broker' : error.message,
        );
        connection.destroy();
      } else if (isEntry && (hello as ResponseBody<'hello'>).isRelayed === true) this.#greet(connection, false);
      else this.#greeted(hello as ResponseBody<'hello'>, beganMs);
    };
    if (login === undefined || login === null)
      this.#sendRequest(Op.hello, body, timeoutMs, this.#judging(connection, body, answer));
    else
      login
        .greet(body, (op, request) => this.#ask(connection, op, request))
        .then(
          (hello) => answer(null, hello),
          (error: unknown) => answer(asLedgerError(error), null),
        );
  }

  #greeted(hello: ResponseBody<'hello'>, askedMs: number): void {
    this.#hello = hello;
    this.#failedDials = 0;
    this.#patienceMs = 0;
    this.#isRefused = false;
    this.#generation += 1;
    this.#heardTime(hello, askedMs);
    this.#waiters.wake();
    this.#events.onReady(this);
  }

  #heardTime({ logTimeMs, isTimeEstimated = false }: BrokerTime, askedMs: number): void {
    this.#timeDueAt = Number.POSITIVE_INFINITY;
    if (logTimeMs === undefined || this.#hello === null) return;
    const answeredMs = this.#io.clock.monotonicMs();
    this.#timeDueAt = answeredMs - askedMs > MAX_TIME_ERROR_MS ? answeredMs : answeredMs + TIME_REFRESH_MS;
    this.#events.onTime?.({
      brokerName: this.#hello.brokerName,
      logTimeMs,
      isEstimated: isTimeEstimated,
      askedMs,
      answeredMs,
    });
  }

  /** Asks for the broker's time, too. */
  ping(): void {
    const askedMs = this.#io.clock.monotonicMs();
    this.#sendRequest(Op.ping, {}, 2 * this.#options.keepAliveMs, (error, time) => {
      if (error === null) this.#heardTime(time as BrokerTime, askedMs);
    });
  }

  /** Wraps the callback of a hello: it gets an error if the broker that answers must not be used. */
  #judging(connection: FrameConnection, { relay }: RequestBody<'hello'>, answer: Pending['answer']): Pending['answer'] {
    return (error, body, raw) => {
      const objection = error === null ? this.#objectionTo(body as ResponseBody<'hello'>, relay !== undefined) : null;
      if (objection !== null) {
        this.#denials.clear();
        this.#lost(objection);
        connection.destroy();
      }
      answer(objection === null ? error : new LedgerError('CONNECTION_LOST'), body, raw);
    };
  }

  /** @returns why the broker that has answered a hello must not be used, or null */
  #objectionTo(greeting: ResponseBody<'hello'>, wantsRelay: boolean): string | null {
    // It would ignore parts of requests.
    if (greeting.enforcesLevel !== true) return OLD_BROKER;
    // A broker without relays answers as if it were the replica.
    if (wantsRelay && greeting.relays !== true) return NO_RELAYS;
    return this.#path.objection?.(greeting) ?? null;
  }

  /** Sends a request of the login. @throws LedgerError */
  #ask<O extends RequestOp>(connection: FrameConnection, op: O, body: Requests[O]): Promise<Responses[O]> {
    return new Promise((resolve, reject) => {
      if (this.#connection !== connection) {
        reject(new LedgerError('CONNECTION_LOST'));
        return;
      }
      const answered = (error: LedgerError | null, response: unknown) =>
        error === null ? resolve(response as Responses[O]) : reject(error);
      const answer = op === Op.hello ? this.#judging(connection, body as RequestBody<'hello'>, answered) : answered;
      this.#sendRequest(op, body, Math.max(this.#options.requestTimeoutMs, LOGIN_TIMEOUT_MS, this.#patienceMs), answer);
    });
  }

  #sendRequest<O extends RequestOp>(
    op: O,
    body: Requests[O],
    deadline: number | Deadline,
    answer: Pending['answer'],
    raw?: Uint8Array,
    headroomBytes?: number,
    key: RequestKey | null = null,
  ): void {
    const requestId = this.#takeRequestId();
    const deadlineMs = typeof deadline === 'number' ? deadline : deadline.ms;
    const deadlineAt = this.#io.clock.monotonicMs() + deadlineMs;
    this.#pending.set(requestId, {
      op,
      answer,
      deadlineAt,
      extension: typeof deadline === 'number' ? undefined : deadline.extension,
    });
    if (isPoll(op)) this.#pendingPolls++;
    if (deadlineAt < this.#sweepAt) this.#armSweep(deadlineAt);

    const wireDeadlineMs = Math.min(Math.ceil(deadlineMs), MAX_DEADLINE_MS);
    const frame = encodeRequest(op, requestId, wireDeadlineMs, body, raw, headroomBytes, key);
    const refusal = largeHeaderError(frame);
    if (refusal !== null) this.#answered(requestId, refusal, null, NO_BYTES);
    else this.#connection?.send(frame);
  }

  #takeRequestId(): number {
    const requestId = this.#nextRequestId;
    this.#nextRequestId = requestId === 0xffff_ffff ? 1 : requestId + 1;
    return requestId;
  }

  #received(connection: FrameConnection, frame: Uint8Array): void {
    this.#heardAt = this.#io.clock.monotonicMs();
    try {
      const incoming = decodeBrokerFrame(frame, this.#opOf);
      if (incoming.kind === 'sendAcks') forEachSendAck(incoming.raw, this.#sendAnswered, incoming.causes);
      else this.#dispatch(incoming);
    } catch (error) {
      // After a malformed frame, the rest of the stream cannot be trusted. Any other error is a bug in the client and
      // must stay visible.
      if (!(error instanceof LedgerError && error.code === 'BAD_REQUEST')) throw error;
      connection.destroy();
    }
  }

  readonly #opOf = (requestId: number): RequestOp | undefined => this.#pending.get(requestId)?.op;

  readonly #sendAnswered = (requestId: number, results: readonly SendResult[]): void =>
    this.#answered(requestId, null, { results }, NO_BYTES);

  #dispatch(incoming: BrokerFrame): void {
    switch (incoming.kind) {
      case 'push':
        if (incoming.push.kind === PushKind.goAway)
          this.#farewell = `${errorCodeOf(incoming.push.body.error)}: ${incoming.push.body.detail}`;
        if (incoming.push.kind === PushKind.timeStepped)
          this.#heardTime(incoming.push.body, this.#io.clock.monotonicMs());
        else this.#events.onPush(this, incoming.push.kind, incoming.push.body);
        break;
      case 'error':
        this.#answered(
          incoming.requestId,
          new LedgerError(errorCodeOf(incoming.error), incoming.detail),
          null,
          NO_BYTES,
        );
        break;
      case 'response':
        this.#answered(incoming.requestId, null, incoming.body, incoming.raw);
    }
  }

  #answered(requestId: number, error: LedgerError | null, body: unknown, raw: Uint8Array): void {
    // An answer may come after the deadline, at which the request has already failed.
    this.#forget(requestId)?.answer(error, body, raw);
  }

  #forget(requestId: number): Pending | undefined {
    const pending = this.#pending.take(requestId);
    if (pending !== undefined && isPoll(pending.op)) this.#pendingPolls--;
    return pending;
  }

  /** @param error for pending requests */
  #lost(
    reason: string,
    kind: DialFailureKind = 'other',
    error = new LedgerError('CONNECTION_LOST', `${this.endpoint}: ${reason}`),
  ): void {
    const wasReady = this.#hello !== null;
    if (wasReady) this.#downAt = this.#io.clock.monotonicMs() - this.#droppedAfterMs;
    this.#droppedAfterMs = 0;
    this.#isRefused = !wasReady;
    if (!wasReady) this.#patienceMs = this.#deservesPatience ? PATIENT_DIAL_MS : 0;
    this.#trouble = reason;
    this.#troubleKind = kind;
    this.#farewell = null;
    this.#connection = null;
    this.#hello = null;
    this.#keepAliveTimer?.clear();
    this.#sweepTimer?.clear();
    this.#keepAliveTimer = null;
    this.#sweepTimer = null;
    this.#sweepAt = Number.POSITIVE_INFINITY;
    const pending = this.#pending.entries();
    this.#pending.clear();
    this.#pendingPolls = 0;
    if (!this.#closed) this.#redialLater();
    this.#lookups.refuseHeld(error);
    this.#waits.refuseHeld(error);
    for (const [, { answer }] of pending) answer(error, null, NO_BYTES);
    this.#waiters.wake();
    if (wasReady) this.#events.onLost(this);
    else if (!this.#closed) this.#events.onRefused?.(this);
  }

  /** Whether the dial that has just failed ran out of time, and no other broker may answer the next one. */
  get #deservesPatience(): boolean {
    const tookMs = this.#io.clock.monotonicMs() - this.#dialledAt;
    const hasOtherBrokers = this.#path.entry !== undefined || this.#options.balanced?.has(this.endpoint) === true;
    return !hasOtherBrokers && tookMs >= Math.min(this.#options.requestTimeoutMs, SLOW_DIAL_MS);
  }

  #redialLater(): void {
    const delayMs = backoffMs(this.#reconnect, this.#failedDials++, this.#io.random);
    this.#redialTimer = this.#io.clock.setTimer(delayMs, () => {
      this.#redialTimer = null;
      this.connect();
    });
  }

  /**
   * Pings a silent connection and drops it if it stays silent: a broker that is frozen or cut off does not reset it.
   * @param hasPinged the previous check has sent a ping
   */
  #armKeepAlive(connection: FrameConnection, hasPinged = false): void {
    const { clock } = this.#io;
    const { keepAliveMs } = this.#options;
    const { bufferedBytes, receivedBytes = 0 } = connection;
    const heardAt = this.#heardAt;
    this.#keepAliveTimer = new DeadlineTimer(clock, keepAliveMs, (readUpToMs) => {
      if (this.#connection !== connection) return;
      // On a slow line, the answer to a ping waits behind a large frame in either direction. While a broker receives
      // such a frame, it sends pongs of the WebSocket protocol.
      const isSending = hasSent(connection, bufferedBytes);
      const isReceiving = this.#heardAt === heardAt && (connection.receivedBytes ?? 0) > receivedBytes;
      if (isSending || isReceiving) this.#heardAt = clock.monotonicMs();
      const silentMs = readUpToMs - this.#heardAt;
      // A broker answers a failed login only after a while.
      const isLoggingIn = this.#hello === null && (this.#options.login ?? null) !== null;
      // If the broker owes no answer, a long silence means that this program has blocked its event loop.
      const isOwed = this.#hello === null || (hasPinged && this.#heardAt === heardAt);
      if (isOwed && silentMs >= Math.max(2 * keepAliveMs, isLoggingIn ? LOGIN_TIMEOUT_MS : 0, this.#patienceMs)) {
        this.#dropSilent(connection, silentMs);
        return;
      }
      const pings = silentMs >= keepAliveMs / 2 && this.#hello !== null;
      if (pings || (this.#hello !== null && clock.monotonicMs() >= this.#timeDueAt)) this.ping();
      this.#armKeepAlive(connection, pings);
    });
  }

  #dropSilent(connection: FrameConnection, silentMs: number): void {
    this.#droppedAfterMs = silentMs;
    connection.destroy();
    if (this.#connection === connection) this.#lost(`nothing was heard from it for ${Math.round(silentMs)} ms`);
  }

  #armSweep(deadlineAt: number): void {
    const clock: Clock = this.#io.clock;
    this.#sweepTimer?.clear();
    this.#sweepAt = deadlineAt;
    this.#sweepTimer = new DeadlineTimer(clock, deadlineAt - clock.monotonicMs(), (now) => this.#sweep(now));
  }

  #sweep(now: number): void {
    this.#sweepTimer = null;
    this.#sweepAt = Number.POSITIVE_INFINITY;
    const late: Pending[] = [];
    let next = Number.POSITIVE_INFINITY;
    for (const [requestId, pending] of this.#pending.entries()) {
      if (pending.deadlineAt <= now) pending.deadlineAt = now + (pending.extension?.() ?? 0);
      if (pending.deadlineAt <= now) {
        this.#forget(requestId);
        late.push(pending);
      } else if (pending.deadlineAt < next) next = pending.deadlineAt;
    }
    if (next !== Number.POSITIVE_INFINITY) this.#armSweep(next);
    for (const { answer } of late)
      answer(new LedgerError('DEADLINE_EXCEEDED', `${this.endpoint} did not answer in time`), null, NO_BYTES);
  }
}

/** Whether the peer has taken some of the bytes that were buffered earlier. */
const hasSent = ({ bufferedBytes }: FrameConnection, earlierBytes: number): boolean =>
  earlierBytes >= MIN_BACKLOG_BYTES && bufferedBytes < earlierBytes;
