import { ERRORS, type ErrorCode, LedgerError } from '../protocol/errors.ts';
import { checkRequest } from '../protocol/frame.ts';
import { isWait, operationOf, type RequestOp, type Requests, type Responses } from '../protocol/operations.ts';
import type { PropertyList } from '../protocol/properties.ts';
import type { RequestKey } from '../protocol/request-key.ts';
import type { Warnings } from './callbacks/warnings.ts';
import type { Connections } from './connections/connections.ts';
import { ANSWER_GRACE_MS, type ClientIo, type Link } from './connections/link.ts';
import { RequestKeys } from './connections/request-keys.ts';
import { ROUTE_WAIT_MS, type Router } from './connections/router.ts';
import type { Tracing } from './tracing/tracing.ts';
import type { Message } from './types.ts';
import { backoffMs } from './waiting/backoff.ts';
import { type Deadline, DeadlineTimer } from './waiting/deadline-timer.ts';
import { Sleeps } from './waiting/sleeps.ts';

/** Wait between attempts of a request that reached no leader. */
const REDIRECT_BACKOFF = { baseMs: 10, factor: 2, capMs: 500, jitter: true } as const;

export interface Reply<O extends RequestOp> {
  readonly body: Responses[O];
  readonly raw: Uint8Array;
  /** An earlier attempt of the request has failed, perhaps after some of its work. */
  readonly isRepeated?: true;
}

export interface LeaderRequestOptions {
  /** Record batches, for a send. */
  readonly sent?: Uint8Array;
  /** An error that is not retried, although another attempt might help: the caller knows that it would not. */
  readonly final?: ErrorCode;
  /**
   * Asked each time that `timeoutMs` has passed. true: the request gets that time again. An unanswered attempt stays
   * open then: repeating it would add to the load of a slow leader, whose answers would all come too late.
   */
  readonly goesOn?: () => boolean;
  /**
   * For a caller that would repeat the request after its timeout. Asked when an attempt is still unanswered then. true:
   * the attempt stays open. Its connection has not lost it, so a repetition would only queue behind it.
   */
  readonly staysOpen?: () => boolean;
  /**
   * Runs in the background after a failure, and must not reject. Until it ends, brokers remember their answer for this
   * key.
   */
  readonly followUp?: (error: LedgerError, key: RequestKey) => Promise<void>;
  /** For a followUp that repeats the request. */
  readonly key?: RequestKey;
  /** It differs from a request that a broker has accepted only in numbers that the client has chosen itself. */
  readonly isChecked?: boolean;
}

/**
 * Sends requests as promises and retries them at the current leader. Shared by consumers, transaction producers and the
 * admin API.
 */
export class ClientCore {
  readonly io: ClientIo;
  readonly router: Router;
  readonly connections: Connections;
  readonly clientId: string;
  readonly requestTimeoutMs: number;
  readonly tracing: Tracing | null;
  readonly warnings: Warnings;
  /**
   * Called with each consumer and transaction producer that has closed, so that the client drops its reference to it.
   */
  onClosed: (closed: object) => void = () => undefined;
  /** Called with the name of each topic and consumer group that this client has deleted. */
  onDeleted: (name: string) => void = () => undefined;
  /** Sends the reply to a request, with its reserved properties. Set by LedgerClient, which has the producers. */
  sendReply: (reply: Message, properties: PropertyList) => Promise<unknown> = () =>
    Promise.reject(new LedgerError('CLOSED'));
  /** Unanswered pops of all workers, beyond the first of each source (pop/pop-fetcher.ts). */
  sparePops = 0;
  readonly #sleeps: Sleeps;
  readonly #keys: RequestKeys;

  constructor(
    io: ClientIo,
    router: Router,
    connections: Connections,
    clientId: string,
    requestTimeoutMs: number,
    warnings: Warnings,
    tracing: Tracing | null = null,
  ) {
    this.io = io;
    this.router = router;
    this.connections = connections;
    this.clientId = clientId;
    this.requestTimeoutMs = requestTimeoutMs;
    this.tracing = tracing;
    this.warnings = warnings;
    this.#sleeps = new Sleeps(io.clock);
    this.#keys = new RequestKeys(io.random);
  }

  get isClosed(): boolean {
    return this.#sleeps.closed;
  }

  /** Ends early when the client closes. */
  sleep(delayMs: number): Promise<void> {
    return this.#sleeps.sleep(delayMs);
  }

  /**
   * Closes all connections, and ends all waits between retries, so that no timer of a closed client keeps the process
   * alive.
   */
  close(): void {
    this.#sleeps.close();
    this.router.close();
    this.connections.close();
  }

  /** Waits for `work`, for `timeoutMs` at most. Clears its timer, which would otherwise keep the process alive. */
  within(work: Promise<unknown>, timeoutMs: number): Promise<void> {
    if (timeoutMs === Number.POSITIVE_INFINITY) return work.then(() => undefined);

    return new Promise((resolve, reject) => {
      const timer = new DeadlineTimer(this.io.clock, timeoutMs, () => resolve());
      work.finally(() => timer.clear()).then(() => resolve(), reject);
    });
  }

  /**
   * One attempt at one broker.
   * @param sent record batches, for a send
   * @param key the same for each attempt
   * @throws LedgerError
   */
  ask<O extends RequestOp>(
    link: Link,
    op: O,
    body: Requests[O],
    deadline: number | Deadline,
    sent?: Uint8Array,
    key: RequestKey | null = null,
  ): Promise<Reply<O>> {
    return new Promise((resolve, reject) => {
      const answered = (error: LedgerError | null, answer: unknown, raw: Uint8Array): void => {
        if (error !== null) reject(error);
        else resolve({ body: answer as Responses[O], raw });
      };
      link.request(op, body, deadline, answered, sent, 0, key);
    });
  }

  /**
   * Sends a request to the leader of a broker group and retries until `timeoutMs` while no leader has answered. All
   * attempts carry the same key, so that the broker executes the request only once. Operations without a key are safe
   * to repeat.
   * @throws LedgerError the error of the leader, or the last failure after `timeoutMs`
   */
  async askLeader<O extends RequestOp>(
    brokerName: string,
    op: O,
    body: Requests[O],
    timeoutMs = this.requestTimeoutMs,
    options: LeaderRequestOptions = {},
  ): Promise<Reply<O>> {
    const key = options.key ?? this.#keys.begin(op);
    let followUp: Promise<void> | undefined;
    try {
      return await this.#askLeader(brokerName, op, body, timeoutMs, options, key);
    } catch (error) {
      if (key !== null) followUp = options.followUp?.(error as LedgerError, key);
      throw error;
    } finally {
      if (followUp === undefined) this.#keys.end(key);
      else void followUp.then(() => this.#keys.end(key));
    }
  }

  async #askLeader<O extends RequestOp>(
    brokerName: string,
    op: O,
    body: Requests[O],
    timeoutMs: number,
    { sent, final, goesOn, staysOpen, isChecked }: LeaderRequestOptions,
    key: RequestKey | null,
  ): Promise<Reply<O>> {
    if (isChecked !== true) checkRequest(op, body);
    const { clock, random } = this.io;
    const beganMs = clock.monotonicMs();
    let deadlineAt = beganMs + timeoutMs;
    let failure: LedgerError | null = null;
    /** Of an attempt that may have changed something. A later BUSY must not hide it, because BUSY denies any change. */
    let doubt: LedgerError | null = null;
    const extension = (): number => {
      if (goesOn?.() !== true && staysOpen?.() !== true) return 0;
      // Another replica may lead by now.
      this.router.suspect();
      deadlineAt = clock.monotonicMs() + timeoutMs;
      return timeoutMs;
    };
    for (let attempt = 0; ; attempt++) {
      const nowMs = attempt === 0 ? beganMs : clock.monotonicMs();
      if (nowMs >= deadlineAt && goesOn?.() === true) deadlineAt = nowMs + timeoutMs;
      const leftMs = deadlineAt - nowMs;
      if (this.isClosed) throw new LedgerError('CLOSED');
      if (leftMs <= 0 && failure?.code === 'BUSY') throw doubt ?? failure;
      if (leftMs <= 0) throw failure ?? this.router.noLeader(brokerName);
      const link = this.router.leader(brokerName);
      const term = this.router.term(brokerName);
      let stale = false;
      if (link?.ready) {
        try {
          const deadline = { ms: leftMs, wholeMs: timeoutMs, extension };
          const answer = this.ask(link, op, withWaitLimit(op, body, leftMs), deadline, sent, key);
          const reply = await (operationOf(op)?.changesLeader ? answer : this.#whileLeading(brokerName, link, answer));
          return failure === null ? reply : { ...reply, isRepeated: true };
        } catch (error) {
          failure = withEarlier(error as LedgerError, failure);
          if (key !== null && failure.retry === 'unknown') doubt = failure;
          if (!isRetried(failure) || failure.code === final) throw failure;
          stale = failure.code === 'NOT_LEADER';
          // A lookup that was held until its deadline says nothing about the route.
          if (failure.code === 'BUSY' && clock.monotonicMs() >= deadlineAt) continue;
        }
      }
      this.router.suspect();
      if (stale)
        await this.router.otherTerm(brokerName, term, Math.min(deadlineAt - clock.monotonicMs(), ROUTE_WAIT_MS));
      else await this.sleep(Math.min(leftMs, Math.max(1, backoffMs(REDIRECT_BACKOFF, attempt, random))));
    }
  }

  /**
   * Waits for the answer of a leader until another one is connected. A frozen leader never answers, and its connection
   * stays open for seconds after the election.
   * @throws LedgerError NOT_LEADER once another replica leads
   */
  #whileLeading<T>(brokerName: string, link: Link, answer: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const forget = this.router.onBrokerChange(() => {
        const leader = this.router.leader(brokerName);
        if (leader === null || leader === link || !leader.ready) return;
        forget();
        reject(
          new LedgerError('NOT_LEADER', `${link.endpoint} did not answer before another replica became the leader`),
        );
      });
      answer.then(forget, forget);
      answer.then(resolve, reject);
    });
  }

  /**
   * Asks one replica, whether it leads or not. Waits until it is connected, but not after a refused connection.
   * @param endpoint an address from the routes
   * @throws LedgerError NO_ROUTE if it cannot be reached
   */
  async askReplica<O extends RequestOp>(
    endpoint: string,
    op: O,
    body: Requests[O],
    timeoutMs = this.requestTimeoutMs,
  ): Promise<Reply<O>> {
    checkRequest(op, body);
    const link = await this.connections.settled(endpoint, Math.min(timeoutMs, this.requestTimeoutMs));
    if (!link.ready) throw this.router.unreachable('the replica does not answer', [link]);
    return this.ask(link, op, body, timeoutMs);
  }

  /** Asks all connected brokers, and returns the first answer. @throws LedgerError if none answers */
  async askAny<O extends RequestOp>(op: O, body: Requests[O], timeoutMs = this.requestTimeoutMs): Promise<Reply<O>> {
    checkRequest(op, body);
    await this.router.findBrokers(timeoutMs);
    const links = this.connections.all.filter(({ ready }) => ready);
    if (links.length === 0) throw this.router.unreachable('no broker is connected');
    try {
      return await Promise.any(links.map((link) => this.ask(link, op, body, timeoutMs + ANSWER_GRACE_MS)));
    } catch (error) {
      throw (error as AggregateError).errors[0];
    }
  }
}

/**
 * The last attempt may get too little time for an answer. Its error must not hide why the broker refused the one
 * before.
 */
function withEarlier(error: LedgerError, earlier: LedgerError | null): LedgerError {
  if (error.code !== 'DEADLINE_EXCEEDED' || earlier === null || earlier.retry === 'unknown') return error;
  return new LedgerError(error.code, `${error.detail}; before that: ${earlier.message}`, [earlier]);
}

/**
 * Shortens the long poll of a retried request to the time that its caller still waits. A pop that was answered later
 * would hide messages from all consumers without delivering them.
 */
function withWaitLimit<B extends object>(op: RequestOp, body: B, leftMs: number): B {
  if (!('waitMs' in body)) return body;
  // Without any time, a wait for a result would bypass its window.
  const leastMs = isWait(op, body) ? 1 : 0;
  const waitMs = Math.max(leastMs, Math.min(body.waitMs as number, Math.ceil(leftMs - ANSWER_GRACE_MS)));
  return waitMs === body.waitMs ? body : { ...body, waitMs };
}

/**
 * Errors that are retried. OUTCOME_UNKNOWN: the leader changed while a command was pending; the next leader knows
 * whether it was applied.
 */
const AGAIN: ReadonlySet<string> = new Set(['CONNECTION_LOST', 'DEADLINE_EXCEEDED', 'OUTCOME_UNKNOWN', 'TOO_MANY']);

/** Whether another attempt may succeed: the request reached no leader, or its answer was lost. */
export function isTransient(error: LedgerError): boolean {
  const { retry } = ERRORS[error.code];
  return retry === 'redirect' || AGAIN.has(error.code);
}

/** Whether askLeader() makes another attempt after this error. If it is thrown nevertheless, the time was over. */
export function isRetried(error: LedgerError): boolean {
  // BUSY: the request was not executed. A leader also answers this while it transfers its leadership.
  return isTransient(error) || error.code === 'BUSY';
}
