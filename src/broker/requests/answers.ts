/**
 * How requests are answered. A handler returns the response or a promise of it, and throws a LedgerError to refuse. For
 * an answer that is more than a body it returns a Reply: inSteps(), withBytes(), or change() of proposals/changes.ts.
 *
 * Sends, pulls, pops and the other requests that come with the traffic wait in their services, and are answered from
 * there through the session.
 */
import type { EventFields, EventName } from '../../metrics/events.ts';
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import type { OperationName, ResponseBody } from '../../protocol/operations.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import type { BrokerContext } from '../context.ts';
import type { PendingCommands } from './proposals/pending-commands.ts';
import { ANY_REQUEST, causeFor, refusalError, type Subject } from './refusals/causes.ts';
import { type LargeBody, requester, type Session } from './session.ts';

/** A request that waits for its answer. */
export interface Asking {
  readonly session: Session;
  readonly requestId: number;
  /** Recognises a repetition of the request; null if it has no key. */
  readonly key: RequestKey | null;
}

/** A request with the means to answer it. The dispatcher makes one for each call of a handler. */
export interface OpenRequest<T> extends Asking {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly respond: (body: T, raw?: Uint8Array) => void;
  readonly respondInSteps: (body: LargeBody<T>) => void;
}

/** Answers the request exactly once, at once or later. */
export type Reply<T> = (request: OpenRequest<T>) => void;

type Outcome<T> = T | Reply<T>;
export type ReadyAnswer<K extends OperationName> = Outcome<ResponseBody<K>>;
export type Answer<K extends OperationName> = ReadyAnswer<K> | Promise<ReadyAnswer<K>>;

/** Runs a handler and answers with its outcome. Only a promise defers the answer. */
export function answer<T>(request: OpenRequest<T>, handle: () => Outcome<T> | Promise<Outcome<T>>): void {
  let outcome: Outcome<T> | Promise<Outcome<T>>;
  try {
    outcome = handle();
  } catch (error) {
    if (!(error instanceof LedgerError)) throw error;
    refuseWith(request.session, request.requestId, error);
    return;
  }
  if (outcome instanceof Promise) void answerLater(request, outcome);
  else deliver(request, outcome);
}

/** Resolves when the outcome is delivered, or the request refused. */
export function answerLater<T>(request: OpenRequest<T>, outcome: Promise<Outcome<T>>): Promise<void> {
  return outcome
    .then((value) => deliver(request, value))
    .catch((error: unknown) => refuseWith(request.session, request.requestId, error));
}

function deliver<T>(request: OpenRequest<T>, outcome: Outcome<T>): void {
  if (typeof outcome === 'function') (outcome as Reply<T>)(request);
  else request.respond(outcome);
}

/** For a body that may be large: see Session.respondInSteps(). */
export function inSteps<T>(body: LargeBody<NoInfer<T>>): Reply<T> {
  return (request) => request.respondInSteps(body);
}

/** For a response that is followed by raw bytes, such as a batch of messages. */
export function withBytes<T>(body: NoInfer<T>, raw: Uint8Array): Reply<T> {
  return (request) => request.respond(body, raw);
}

/**
 * Call it before refusing a request because of the state, which may be outdated if this replica does not lead or is not
 * ready.
 * @throws LedgerError NOT_LEADER, NOT_READY
 */
export function checkReady(context: BrokerContext): void {
  const refusal = context.leadership.refusal();
  if (refusal !== null) throw refusalError(context, refusal, ANY_REQUEST);
}

/**
 * Runs `serve` once the state here includes everything that was acknowledged before the call; otherwise rejects the
 * request. A replica that lags, or that lost its leadership without knowing it, must not report that something does not
 * exist.
 */
export function readCurrent(context: BrokerContext, session: Session, requestId: number, serve: () => void): void {
  context.replica.readBarrier((ok) => {
    if (ok) serve();
    else refuse(context, session, requestId, context.leadership.leader ? 'NOT_READY' : 'NOT_LEADER', ANY_REQUEST);
  });
}

/** Like checkReady(), for a service that answers through the session. @returns whether the request was refused */
export function refuseUnlessReady(context: BrokerContext, session: Session, requestId: number): boolean {
  const refusal = context.leadership.refusal();
  if (refusal !== null) refuse(context, session, requestId, refusal, ANY_REQUEST);
  return refusal !== null;
}

/** Refuses a request with the standard text of the code (`refusals/causes.ts`), which names the subject. */
export function refuse(
  context: BrokerContext,
  session: Session,
  requestId: number,
  code: ErrorCode,
  subject: Subject,
): void {
  session.refuse(requestId, code, causeFor(context, session, code, subject));
}

/** Refuses a request with a caught error. Anything but a LedgerError becomes INTERNAL. */
export function refuseWith(session: Session, requestId: number, error: unknown): void {
  if (error instanceof LedgerError) session.refuse(requestId, error.code, error.detail);
  else session.refuse(requestId, 'INTERNAL', String(error));
}

/** The fields of an event that name the request behind it. */
export const askedBy = ({ session, requestId }: Asking): EventFields => ({ requestId, ...requester(session) });

/** Writes one event for a change by an operator, with the request that made it. */
export function reportChange(
  context: BrokerContext,
  asking: Asking,
  event: EventName,
  fields: EventFields,
  error?: ErrorCode | null,
): void {
  context.metrics.event(event, { ...fields, ...askedBy(asking), error: error ?? '' });
}
