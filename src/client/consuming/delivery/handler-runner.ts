import type { Timer } from '../../../io/clock.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { retryDelayOf } from '../../../protocol/operations/group-controls.ts';
import { CONSUMER_DIED, MAX_SENT_BACK } from '../../../protocol/operations/retries.ts';
import { HandlerContext } from '../../attempts/call-signals.ts';
import { ConsumeTimeouts, timedOut } from '../../attempts/consume-timeouts.ts';
import { HandlerTimings } from '../../attempts/handler-timings.ts';
import { RateLimit } from '../../attempts/rate-limit.ts';
import { failureOf } from '../../attempts/verdict.ts';
import { backoffMs } from '../../backoff.ts';
import type { ClientIo } from '../../link.ts';
import type { ReceivedMessage } from '../../message.ts';
import { isPromiseLike } from '../../promise-like.ts';
import { bodyErrorOf } from '../../recipient.ts';
import type { HandlerStatistics } from '../../types.ts';
import type { ConsumerSettings } from '../consumer-settings.ts';
import type { Expiry } from '../expiry.ts';
import {
  type FailedMessages,
  type FailureSeams,
  failedAttempt,
  MIN_SUSPEND_MS,
  NO_FURTHER_ATTEMPT,
  type RetryRequest,
  retryAtLevel,
  suspendedMs,
  type TakeFailed,
} from '../failed-messages.ts';
import { Pauses } from '../pauses.ts';
import type { ProcessQueue } from '../process-queue.ts';
import { type Attempt, attemptAt, doneCount, mostAttempts, without } from './attempt.ts';
import { ByQueue } from './by-queue.ts';
import { blocked, countHung, countKilled, levelAfterHanging, PAUSE_AFTER_DEATH_MS } from './hung-members.ts';
import { ReadyQueues } from './ready-queues.ts';

/** Maximum number of synchronous handler calls before the event loop serves sockets and heartbeats. */
const MAX_CALLS_PER_TURN = 256;
/** Maximum duration of such a turn. A broker that gets no heartbeats considers the member dead and reassigns its messages. */
const MAX_TURN_MS = 50;

export interface HandlerRunnerEvents {
  /** Messages are processed, or were dropped because the queue is lost. */
  finished(queue: ProcessQueue, messages: readonly ReceivedMessage[]): void;
  /** Asked before each attempt. Default: no message expires. */
  readonly expiry?: Pick<Expiry, 'skips'>;
}

/** A `for await` loop over the consumer. */
export interface MessageLoop {
  /** Messages that the loop has received and neither acknowledged nor left, in the order of delivery. */
  readonly held: ReceivedMessage[];
}

interface Waiter {
  readonly loop: MessageLoop;
  readonly resolve: (message: ReceivedMessage | null) => void;
}

/**
 * Gives messages to handlers: `concurrency` at a time, fairly among the topics, in offset order within each queue; with
 * `ordered`, one call at a time for each queue. Failed messages go where `seams` say, or to the handler again after a delay.
 * They are never acknowledged or skipped: until they are processed or sent back, the queue's committed offset stays before them.
 */
export class HandlerRunner {
  readonly #io: ClientIo;
  readonly #settings: ConsumerSettings;
  readonly #events: HandlerRunnerEvents;
  readonly #seams: FailureSeams;
  readonly #pauses: Pauses;
  /** Messages of paused topics, set aside so that the group's retry queue continues for the other topics. */
  readonly #aside = new ByQueue<Attempt>();
  /** null: no rate limit. */
  readonly #rate: RateLimit | null;
  readonly #timings: HandlerTimings;
  readonly #timeouts: ConsumeTimeouts<Attempt>;
  #concurrency: number;
  readonly #ready = new ReadyQueues();
  readonly #retries: Attempt[] = [];
  #waiters: Waiter[] = [];
  /** Messages that a loop left without acknowledging them. The next loop that asks gets them first. */
  readonly #left = new ByQueue<ReceivedMessage>();
  readonly #owners = new WeakMap<ReceivedMessage, ProcessQueue>();
  /** Asynchronous calls that count towards the concurrency. */
  readonly #running = new Set<Attempt>();
  /** Number of messages that loops took since the event loop last served sockets. */
  #takenInTurn = 0;
  #turnBeganMs: number;
  #scheduled = false;
  readonly #retryTimers = new Set<Timer>();
  /** Retries that came due while their queue was being revoked. */
  readonly #shelved = new WeakMap<ProcessQueue, Attempt[]>();
  #closed = false;

  constructor(io: ClientIo, settings: ConsumerSettings, events: HandlerRunnerEvents, seams: FailureSeams, pauses = new Pauses()) {
    this.#io = io;
    this.#settings = settings;
    this.#events = events;
    this.#seams = seams;
    this.#pauses = pauses;
    this.#concurrency = settings.concurrency;
    this.#turnBeganMs = io.clock.monotonicMs();
    const { maxMessagesPerSecond } = settings;
    this.#rate = maxMessagesPerSecond === 0 ? null : new RateLimit(io.clock, maxMessagesPerSecond, () => this.#schedule());
    this.#timings = new HandlerTimings(io.clock, settings);
    this.#timeouts = new ConsumeTimeouts(io.clock, seams.sendBack === null ? 0 : settings.consumeTimeoutMs, (attempt) =>
      this.#late(attempt),
    );
  }

  get concurrency(): number {
    return this.#concurrency;
  }

  /** If the limit is lowered, running handlers continue; new ones start when the number is below the limit. */
  setConcurrency(concurrency: number): void {
    this.#concurrency = concurrency;
    this.#schedule();
  }

  statistics(): HandlerStatistics[] {
    return this.#timings.statistics();
  }

  /** Called when the queue has messages. */
  offer(queue: ProcessQueue): void {
    this.#ready.add(queue);
    this.#schedule();
  }

  /** Retries the messages of paused topics that were set aside. The caller offers the queues again. */
  resume(): void {
    for (const attempt of this.#aside.takeAll()) {
      if (this.#settings.handler !== null) this.#due(attempt);
      else for (const message of attempt.messages) this.#left.add(attempt.queue, message);
    }
    this.#schedule();
  }

  /** The revocation was cancelled: retries the queue's failed messages. Otherwise its committed offset would never advance. */
  kept(queue: ProcessQueue): void {
    const shelved = this.#shelved.get(queue) ?? [];
    this.#shelved.delete(queue);
    for (const attempt of shelved) this.#due(attempt);
    this.offer(queue);
  }

  close(): void {
    this.#closed = true;
    this.#timings.close();
    this.#timeouts.close();
    this.#rate?.close();
    for (const timer of this.#retryTimers) this.#io.clock.clearTimer(timer);
    this.#retryTimers.clear();
    for (const { resolve } of this.#waiters.splice(0)) resolve(null);
  }

  /** After close(): the consumer no longer waits for the handlers that still run. */
  abandon(): void {
    for (const { context } of this.#running) context?.abandon();
  }

  /** For iteration: the next message, which is added to `loop.held`, or null when the runner is closed or the loop was left. */
  next(loop: MessageLoop): ReceivedMessage | null | Promise<ReceivedMessage | null> {
    if (this.#closed) return null;
    const turnIsOver = this.#takenInTurn >= MAX_CALLS_PER_TURN || this.#io.clock.monotonicMs() - this.#turnBeganMs >= MAX_TURN_MS;
    if (this.#waiters.length > 0 || turnIsOver || !this.#allowed()) return this.#wait(loop);
    this.#takenInTurn += 1;
    return this.#takeOne(loop) ?? this.#wait(loop);
  }

  /** For iteration: the loop asked for the next message, so `message` is processed. */
  acknowledge(message: ReceivedMessage): void {
    const queue = this.#owners.get(message);
    if (queue !== undefined) this.#finish(queue, [message]);
  }

  /** For iteration: the loop ended. Its messages are not processed and go to the next loop that asks. */
  leave(loop: MessageLoop): void {
    const waiters = this.#waiters.filter((waiter) => waiter.loop === loop);
    this.#waiters = this.#waiters.filter((waiter) => waiter.loop !== loop);
    for (const { resolve } of waiters) resolve(null);
    for (const message of loop.held.splice(0)) {
      const queue = this.#owners.get(message) as ProcessQueue;
      queue.rest([message]);
      this.#left.add(queue, message);
    }
    this.#schedule();
  }

  #takeLeft(loop: MessageLoop): ReceivedMessage | null {
    // Messages of a revoking queue stay until the queue is lost or kept.
    const mayServe = (queue: ProcessQueue): boolean => queue.state === 'active' && this.#mayHave(loop, queue);
    for (let message = this.#left.take(mayServe); message !== null; message = this.#left.take(mayServe)) {
      const queue = this.#owners.get(message) as ProcessQueue;
      if (this.#unpaused(attemptAt(queue, [message], 0)) === null) continue;
      queue.due([message]);
      if (this.#unexpired(attemptAt(queue, [message], 0)) !== null) return message;
    }
    return null;
  }

  /** With `ordered`, only one loop at a time has messages of a queue. */
  #mayHave(loop: MessageLoop, queue: ProcessQueue): boolean {
    return !this.#settings.ordered || !queue.busy || loop.held.some((held) => this.#owners.get(held) === queue);
  }

  /** With `ordered`, a busy queue gives further messages only to the loop that already holds some of it. */
  #queueHeldBy({ held }: MessageLoop): ProcessQueue | null {
    for (const message of held) {
      const queue = this.#owners.get(message);
      if (queue?.mayStart && !this.#pauses.has(queue.queue.topic)) return queue;
    }
    return null;
  }

  #wait(loop: MessageLoop): Promise<ReceivedMessage | null> {
    return new Promise((resolve) => {
      this.#waiters.push({ loop, resolve });
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#scheduled || this.#closed) return;
    this.#scheduled = true;
    this.#io.clock.defer(() => {
      this.#scheduled = false;
      this.#takenInTurn = 0;
      this.#turnBeganMs = this.#io.clock.monotonicMs();
      if (this.#settings.handler === null) this.#serveWaiters();
      else this.#pump();
    });
  }

  #serveWaiters(): void {
    for (const attempt of this.#retries.splice(0)) {
      // Undecodable messages must still reach the dead letters. Others were not sent back after members hung: a loop gets them.
      if (this.#isReadable(attempt.messages[0] as ReceivedMessage))
        for (const message of attempt.messages) this.#left.add(attempt.queue, message);
      else this.#again(attempt);
    }
    for (let at = 0; at < this.#waiters.length && this.#allowed(); ) {
      const { loop, resolve } = this.#waiters[at] as Waiter;
      const message = this.#takeOne(loop);
      if (message !== null) {
        this.#waiters.splice(at, 1);
        resolve(message);
      } else if (this.#settings.ordered) at += 1;
      else return;
    }
  }

  #takeOne(loop: MessageLoop): ReceivedMessage | null {
    const message = (this.#left.isEmpty ? null : this.#takeLeft(loop)) ?? this.#takeReady(loop);
    if (message !== null) loop.held.push(message);
    return message;
  }

  #takeReady(loop: MessageLoop): ReceivedMessage | null {
    for (;;) {
      const queue = this.#nextQueue() ?? (this.#settings.ordered ? this.#queueHeldBy(loop) : null);
      const message = queue?.takeOne() ?? null;
      if (queue === null || message === null) return null;
      this.#owners.set(message, queue);
      const attempt = attemptAt(queue, [message], 0);
      if (this.#unexpired(attempt) === null) continue;
      if (!message.decodable) this.#undecodable(attempt);
      const isFree =
        message.decodable &&
        this.#unpaused(attempt) !== null &&
        this.#valid(attempt) !== null &&
        (!queue.hasUncountedAttempts(attempt.messages) || this.#harmless(attempt) !== null);
      if (queue.readyCount > 0) this.#ready.add(queue);
      if (!isFree) continue;
      this.#rate?.take(1);
      return message;
    }
  }

  #pump(): void {
    for (let calls = 0; this.#running.size < this.#concurrency && !this.#closed; calls++) {
      if (calls === MAX_CALLS_PER_TURN || this.#timings.endedMs - this.#turnBeganMs >= MAX_TURN_MS) {
        this.#schedule();
        return;
      }
      const retry = this.#retries.shift();
      if (retry !== undefined) {
        this.#again(retry);
        continue;
      }
      if (!this.#allowed()) return;
      const queue = this.#nextQueue();
      if (queue === null) return;
      const { consumeMessageBatchMaxSize } = this.#settings;
      const messages = queue.take(this.#rate?.atMost(consumeMessageBatchMaxSize) ?? consumeMessageBatchMaxSize);
      // An ordered queue is listed again when its handler has finished.
      if (!this.#settings.ordered && queue.readyCount > 0) this.#ready.add(queue);
      const unpaused = this.#unpaused(attemptAt(queue, messages, 0));
      const attempt = unpaused === null ? null : this.#unexpired(unpaused);
      if (attempt === null) continue;
      this.#rate?.take(attempt.messages.length);
      this.#run(attempt);
    }
  }

  #nextQueue(): ProcessQueue | null {
    for (let queue = this.#ready.take(); queue !== null; queue = this.#ready.take()) {
      const busy = this.#settings.ordered && queue.startedCount > 0;
      if (queue.mayStart && !busy && !this.#pauses.has(queue.queue.topic)) return queue;
    }
    return null;
  }

  #allowed(): boolean {
    return this.#rate?.allows() ?? true;
  }

  /** Runs a due retry. Until then its messages count as resting, so that a release of the queue does not wait for them. */
  #again(attempt: Attempt): void {
    const { queue, messages } = attempt;
    // The queue is released without this message: the next owner gets it, or this member if the queue stays.
    if (queue.state === 'revoking') {
      const shelved = this.#shelved.get(queue);
      if (shelved === undefined) this.#shelved.set(queue, [attempt]);
      else shelved.push(attempt);
      return;
    }
    queue.due(messages);
    const rest = queue.state === 'lost' ? attempt : this.#unexpired(attempt);
    if (rest !== null) this.#run(rest);
  }

  #run(whole: Attempt): void {
    // The queue is lost: its new owner processes the messages.
    if (whole.queue.state === 'lost') {
      this.#finish(whole.queue, whole.messages);
      return;
    }
    const unpaused = this.#unpaused(whole);
    const decodable = unpaused === null ? null : this.#decodable(unpaused);
    const valid = decodable === null ? null : this.#valid(decodable);
    const attempt = valid?.queue.hasUncountedAttempts(valid.messages) ? this.#harmless(valid) : valid;
    if (attempt === null) return;
    const context = this.#contextOf(attempt);
    attempt.context = context;
    this.#timings.begin(attempt);
    let outcome: unknown;
    try {
      outcome = this.#settings.handler?.(attempt.messages, context);
    } catch (error) {
      this.#settled(attempt, true, error);
      this.#notifyBlocked(attempt, this.#timings.endedMs);
      return;
    }
    if (!isPromiseLike(outcome)) {
      const failure = failureOf(outcome);
      this.#settled(attempt, failure !== null, failure);
      this.#notifyBlocked(attempt, this.#timings.endedMs);
      return;
    }
    this.#notifyBlocked(attempt, this.#io.clock.monotonicMs());
    this.#running.add(attempt);
    this.#ready.count(attempt.queue, 1);
    this.#timings.running(attempt);
    if (!this.#settings.ordered) this.#timeouts.watch(attempt);
    outcome.then(
      (returned) => {
        const failure = failureOf(returned);
        this.#ended(attempt, failure !== null, failure);
      },
      (error: unknown) => this.#ended(attempt, true, error),
    );
  }

  #uncount(attempt: Attempt): void {
    if (this.#running.delete(attempt)) this.#ready.count(attempt.queue, -1);
  }

  /** The promise that a handler returned has settled. */
  #ended(attempt: Attempt, failed: boolean, error: unknown): void {
    this.#uncount(attempt);
    attempt.ended = true;
    this.#timeouts.forget(attempt);
    if (attempt.late === null) {
      this.#settled(attempt, failed, error);
      return;
    }
    this.#timings.end(attempt, true);
    attempt.context?.end();
    this.#schedule();
    // Messages that were sent back belong to a later attempt, whatever this result is. For the others the result still counts.
    void attempt.late.then(() => {
      if (attempt.undone.length > 0) this.#outcome(attempt, failed, error);
    });
  }

  /**
   * The handler exceeded consumeTimeoutMs: sends its messages back as failed, except those that it has acknowledged. The handler may
   * never end, so it no longer counts towards the concurrency: otherwise each attempt at one such message would block another handler.
   */
  #late(attempt: Attempt): void {
    const { queue } = attempt;
    const { sendBack } = this.#seams;
    const context = attempt.context as HandlerContext;
    const error = timedOut(this.#settings.consumeTimeoutMs);
    context.abandon(error);
    this.#uncount(attempt);
    this.#schedule();
    if (sendBack === null || queue.state === 'lost') return;
    context.check(this.#settings.onError);
    const done = doneCount(attempt, false);
    const messages = attempt.undone.slice(done);
    if (done > 0) this.#finish(queue, attempt.undone.slice(0, done));
    attempt.undone = messages;
    if (messages.length === 0) return;
    const retry = context.retryRequest(error);
    for (const message of messages) message.reconsumeTimes += 1;
    this.#report(error, queue, messages, retry);
    attempt.late = this.#give(sendBack, failedMessages(queue, messages, retry, error), (taken) => {
      attempt.undone = without(messages, taken);
      for (const message of attempt.undone) message.reconsumeTimes -= 1;
      if (taken.length > 0) this.#finish(queue, taken);
      // The handler still runs, so its messages are not retried here. After another consumeTimeoutMs they are sent back again.
      if (attempt.undone.length > 0 && !attempt.ended && !this.#closed) {
        attempt.late = null;
        this.#timeouts.watch(attempt);
      }
    });
  }

  /** Sets messages of paused topics aside. @returns the rest; null if none is left */
  #unpaused(attempt: Attempt): Attempt | null {
    if (!this.#pauses.isAny) return attempt;
    const { queue, messages, failures } = attempt;
    const paused = messages.filter(({ topic }) => this.#pauses.has(topic));
    if (paused.length === 0) return attempt;
    queue.rest(paused);
    this.#aside.add(queue, attemptAt(queue, paused, failures));
    return paused.length === messages.length ? null : attemptAt(queue, without(messages, paused), failures);
  }

  /** Finishes the expired messages. @returns the rest; null if none is left */
  #unexpired(attempt: Attempt): Attempt | null {
    const { queue, messages, failures } = attempt;
    let expired: ReceivedMessage[] | null = null;
    for (const message of messages) {
      if (this.#events.expiry?.skips(message) !== true) continue;
      expired ??= [];
      expired.push(message);
    }
    if (expired === null) return attempt;
    this.#finish(queue, expired);
    return expired.length === messages.length ? null : attemptAt(queue, without(messages, expired), failures);
  }

  /** Sends undecodable messages to the dead letters. @returns the rest; null if none is left */
  #decodable(attempt: Attempt): Attempt | null {
    const { queue, messages, failures } = attempt;
    if (messages.every(({ decodable }) => decodable)) return attempt;
    const valid = messages.filter(({ decodable }) => decodable);
    this.#undecodable(
      attemptAt(
        queue,
        messages.filter(({ decodable }) => !decodable),
        failures,
      ),
    );
    return valid.length === 0 ? null : attemptAt(queue, valid, failures);
  }

  /** Sends messages that do not match their schema to the dead letters, each with its own reason. @returns the rest; null if none is left */
  #valid(attempt: Attempt): Attempt | null {
    if (this.#settings.typedTopics === null) return attempt;
    const { queue, messages, failures } = attempt;
    const valid = messages.filter((message) => {
      const error = bodyErrorOf(message);
      if (error !== null) this.#giveUp(attemptAt(queue, [message], failures), error);
      return error === null;
    });
    if (valid.length === messages.length) return attempt;
    return valid.length === 0 ? null : attemptAt(queue, valid, failures);
  }

  #isReadable(message: ReceivedMessage): boolean {
    return message.decodable && (this.#settings.typedTopics === null || bodyErrorOf(message) === null);
  }

  /** Previous owners hung or died at the first message: sends it back after too many attempts. @returns the rest; null if none is left */
  #harmless({ queue, messages, failures }: Attempt): Attempt | null {
    const { silentOwners, killedOwners } = queue;
    queue.silentOwners = 0;
    queue.killedOwners = 0;
    const [first, ...rest] = messages as [ReceivedMessage, ...ReceivedMessage[]];
    const isKiller = killedOwners > 0;
    const error = isKiller
      ? countKilled(first, killedOwners + silentOwners)
      : countHung(first, silentOwners, this.#settings.maxReconsumeTimes);
    if (error === null) return attemptAt(queue, messages, failures);
    const retry =
      isKiller && this.#settings.ordered ? { ...retryAtLevel(0), delayMs: PAUSE_AFTER_DEATH_MS } : retryAtLevel(levelAfterHanging(first));
    this.#report(error, queue, [first], retry);
    this.#failed(attemptAt(queue, [first], failures + silentOwners + killedOwners), retry, isKiller ? CONSUMER_DIED : error);
    return rest.length === 0 ? null : attemptAt(queue, rest, failures);
  }

  #notifyBlocked({ messages, startedMs }: Attempt, nowMs: number): void {
    const { sessionTimeoutMs, onError } = this.#settings;
    if (nowMs - startedMs >= sessionTimeoutMs) onError(blocked(messages[0], nowMs - startedMs, sessionTimeoutMs));
  }

  #undecodable(attempt: Attempt): void {
    // A damaged compressed batch loses up to 65,535 messages at once: send them back in full requests, not one by one.
    const messages = [...attempt.messages, ...attempt.queue.takeUndecodable(MAX_SENT_BACK - 1)];
    const error = new LedgerError('CORRUPT_BATCH', `cannot decode message ${messages[0]?.msgId}`);
    this.#giveUp(attemptAt(attempt.queue, messages, attempt.failures), error);
  }

  /** Counts a failed last attempt, without a call of the handler. */
  #giveUp({ queue, messages, failures }: Attempt, error: Error): void {
    const retry = retryAtLevel(NO_FURTHER_ATTEMPT);
    for (const message of messages) message.reconsumeTimes += 1;
    this.#report(error, queue, messages, retry);
    this.#failed(attemptAt(queue, messages, failures + 1), retry, error);
  }

  /** Reuses the context of the queue's last finished call, so that synchronous handlers allocate none. */
  #contextOf({ queue, messages }: Attempt): HandlerContext {
    const context = queue.spareContext ?? new HandlerContext(this.#settings.group, queue.queue, queue.signals);
    queue.spareContext = null;
    context.begin(messages[0]?.reconsumeTimes ?? 0, queue.epoch);
    return context;
  }

  #settled(attempt: Attempt, failed: boolean, error: unknown): void {
    this.#timings.end(attempt, failed);
    this.#outcome(attempt, failed, error);
  }

  #outcome(attempt: Attempt, failed: boolean, error: unknown): void {
    const { queue, undone } = attempt;
    const context = attempt.context as HandlerContext;
    if (failed || context.ackIndex !== null) context.check(this.#settings.onError);
    const done = doneCount(attempt, !failed);
    const retry = done === undone.length ? null : context.retryRequest(error);
    context.end();
    queue.spareContext = context;
    if (retry === null) {
      if (failed) this.#settings.onError(error);
      this.#finish(queue, undone);
      return;
    }
    // Count the failed messages first: finishing the others may resolve idle().
    const rest = attemptAt(queue, undone.slice(done), attempt.failures + 1);
    for (const message of rest.messages) message.reconsumeTimes += 1;
    if (failed) this.#report(error, queue, rest.messages, retry);
    if (done > 0) this.#finish(queue, undone.slice(0, done));
    this.#failed(rest, retry, error);
  }

  /** Calls onError. @param messages their reconsumeTimes count the attempt that has failed */
  #report(error: unknown, queue: ProcessQueue, messages: readonly ReceivedMessage[], { delayLevel }: RetryRequest): void {
    const { maxReconsumeTimes, onError } = this.#settings;
    const attempt = messages[0]?.reconsumeTimes ?? 1;
    const isSpent = delayLevel === NO_FURTHER_ATTEMPT || (attempt > maxReconsumeTimes && !this.#closed);
    onError(error, failedAttempt(messages, attempt, isSpent && queue.state !== 'lost'));
  }

  #finish(queue: ProcessQueue, messages: readonly ReceivedMessage[]): void {
    for (const message of messages) queue.finish(message);
    this.#events.finished(queue, messages);
    if (queue.readyCount > 0) this.offer(queue);
    else if (!this.#ready.isEmpty || this.#retries.length > 0) this.#schedule();
  }

  #failed(attempt: Attempt, retry: RetryRequest, error: unknown): void {
    const { queue, messages } = attempt;
    if (queue.state === 'lost') {
      this.#finish(queue, messages);
      return;
    }
    this.#schedule();
    const failed = failedMessages(queue, messages, retry, error);
    const delayMs = this.#delayMs(attempt, retry);
    const take = this.#takerOf(failed.attempts, retry.delayLevel);
    if (take === null) this.#retryAfter(attempt, delayMs);
    else void this.#give(take, failed, (taken) => this.#given(attempt, delayMs, taken));
  }

  /** Returns the function that takes the failed messages over; null if they are retried in place. */
  #takerOf(attempts: number, delayLevel: number): TakeFailed | null {
    const { ordered, broadcasting, maxReconsumeTimes } = this.#settings;
    // A handler that was aborted by close() says nothing about its messages: this attempt must not be their last.
    if (this.#closed && attempts > maxReconsumeTimes && delayLevel >= 0) return null;
    if (!ordered && !broadcasting) return this.#seams.sendBack;
    return attempts > maxReconsumeTimes || delayLevel < 0 ? this.#seams.onAttemptsExhausted : null;
  }

  /** Delay before a retry in place. It is never 0, or a handler that always fails would keep the process busy. */
  #delayMs({ failures }: Attempt, { delayMs, suspendMs }: RetryRequest): number {
    const { ordered, inPlaceBackoff, groupSettings } = this.#settings;
    if (delayMs === null && suspendMs !== null && ordered) return suspendedMs(suspendMs);
    const wantedMs = delayMs ?? retryDelayOf(groupSettings, failures) ?? backoffMs(inPlaceBackoff, failures - 1, this.#io.random);
    return Math.max(ordered ? MIN_SUSPEND_MS : 1, wantedMs);
  }

  /**
   * Calls `then` with the messages that `take` took over, never at once. An async function would keep the handler's error alive until then,
   * and the collector would copy thousands of stack traces.
   */
  #give(take: TakeFailed, failed: FailedMessages, then: (taken: readonly ReceivedMessage[]) => void): Promise<void> {
    let taken: ReturnType<TakeFailed>;
    try {
      taken = take(failed);
    } catch (error) {
      this.#settings.onError(error);
      taken = [];
    }
    return Promise.resolve(taken).then(then, (error: unknown) => {
      this.#settings.onError(error);
      then([]);
    });
  }

  #given({ queue, messages, failures }: Attempt, delayMs: number, taken: readonly ReceivedMessage[]): void {
    const rest = without(messages, taken);
    // Also while closing: the last commit then covers the messages that were sent back.
    if (taken.length > 0) this.#finish(queue, taken);
    if (rest.length > 0) this.#retryAfter(attemptAt(queue, rest, failures), delayMs);
  }

  #retryAfter(attempt: Attempt, delayMs: number): void {
    attempt.queue.rest(attempt.messages);
    // Failed while closing: the message is not committed, so the next owner gets it.
    if (this.#closed) return;
    const timer = this.#io.clock.setTimer(delayMs, () => {
      this.#retryTimers.delete(timer);
      this.#due(attempt);
    });
    this.#retryTimers.add(timer);
  }

  #due(attempt: Attempt): void {
    this.#retries.push(attempt);
    this.#schedule();
  }
}

function failedMessages(
  { queue }: ProcessQueue,
  messages: readonly ReceivedMessage[],
  retry: RetryRequest,
  error: unknown,
): FailedMessages {
  return { queue, messages, attempts: mostAttempts(messages), delayLevel: retry.delayLevel, delayMs: retry.delayMs, error };
}
