import type { Budget, Task } from '../../base/task.ts';
import type { ErrorCode, LedgerError } from '../../protocol/errors.ts';
import type { Request } from '../../protocol/frame.ts';
import type { BrokerTime } from '../../protocol/operations/connection.ts';
import type {
  Pushes,
  PushKindNumber,
  RequestBody,
  RequestOp,
  ResponseBody,
  Responses,
  SendOp,
} from '../../protocol/operations.ts';
import { type Identity, shownAddress } from '../admin/access/identity.ts';
import type { RefusalTable } from './refusals/refusal-table.ts';

/** A body that may be large, or the task that builds it. */
export type LargeBody<T> = T | ((budget: Budget) => Task<T>);

/**
 * One connected client as the broker sees it. The gateway implements it. The broker responds through it at any time and
 * in any order, exactly once per request (never to a one-way send). After RequestHandler.closed() every call is a
 * harmless no-op.
 */
export interface Session {
  /** Unique in this process, from 1. */
  readonly id: number;
  readonly clientId: string;
  readonly namespace: string;
  readonly zone: string;
  /** Name and version of the client library, as reported by the client. */
  readonly agent: string;
  /** host:port of the client, for display. */
  readonly address: string;
  /** The logged-in user; null without a login. */
  readonly identity: Identity | null;
  /**
   * The client reads more slowly than data is queued for it, or a large frame is being encoded: pulls and assignments
   * must wait until RequestHandler.drained().
   */
  readonly congested: boolean;
  /**
   * Whether a large answer may begin now. The gateway bounds the large answers that are being built or sent, for this
   * session and for all sessions together.
   */
  readonly hasCapacity: boolean;
  readonly closed: boolean;
  /**
   * The session was muted or ended, or its client has gone. It is not closed yet, but no answer or push reaches the
   * client.
   */
  readonly isEnding: boolean;
  /**
   * Answers one request; a send uses sendAck() instead.
   * @param raw record batches, after `headroomBytes` free bytes for the frame's header (pullHeadroomBytes() returns how
   *   many a pull needs), so that nothing is copied. The memory must not change until the frame is sent: pass memory
   *   that is not reused
   */
  respond<O extends Exclude<RequestOp, SendOp>>(
    op: O,
    requestId: number,
    body: Responses[O],
    raw?: Uint8Array,
    headroomBytes?: number,
  ): void;
  /**
   * Like respond(), but a large frame is built and encoded over several turns of the event loop. Later frames of this
   * session wait for it. The body must not change afterwards. Build a large one only if the session has capacity: see
   * whenCapacity().
   */
  respondInSteps<O extends Exclude<RequestOp, SendOp | 11>>(
    op: O,
    requestId: number,
    body: LargeBody<Responses[O]>,
  ): void;
  /**
   * Calls `begin` when it may begin one large answer: at once if the session has capacity, and never if the session
   * ends first. The state may change meanwhile.
   */
  whenCapacity(begin: () => void): void;
  /**
   * Answers with an error, sends included (the whole request failed).
   * @param detail cause and remedy: see refusals/causes.ts
   */
  refuse(requestId: number, code: ErrorCode, detail: string): void;
  /**
   * Answers a send of one part. Acks of one turn of the event loop are sent in one frame. `error` 0 = stored;
   * `baseOffset` −1 = unknown (replication mode `leader`).
   */
  sendAck(requestId: number, error: number, baseOffset: number, logTimeMs: number): void;
  /**
   * Answers a send of several parts, or a refused one: error, baseOffset, logTimeMs for each, flat and in order.
   * `results` is read only during the call.
   * @param causes by part, the text of its error
   */
  sendAckParts(requestId: number, results: ArrayLike<number>, causes?: readonly (string | undefined)[]): void;
  push<K extends PushKindNumber>(kind: K, body: Pushes[K]): void;
  /** See respondInSteps(). */
  pushInSteps<K extends PushKindNumber>(kind: K, body: LargeBody<Pushes[K]>): void;
  /**
   * Ignores the client's further requests, and sends it nothing but the reason of end(), which must follow. Much
   * cheaper than end().
   */
  mute(): void;
  /** Sends the reason to the client and closes the connection. Its further requests are ignored. */
  end(code: ErrorCode, detail: string): void;
}

/** Who made a request, for events. */
export function requester({ identity, clientId, address }: Session): { readonly [field: string]: string } {
  return {
    ...(identity === null ? {} : { user: identity.user }),
    client: clientId,
    address: shownAddress(address, identity),
  };
}

export type { Request } from '../../protocol/frame.ts';

/** The fields of a ResponseBody<'hello'> that the broker supplies; the gateway adds the version and its own limits. */
export type BrokerHello = Pick<
  ResponseBody<'hello'>,
  | 'clusterId'
  | 'brokerName'
  | 'replicaId'
  | 'maxBatchBytes'
  | 'maxCodec'
  | 'autoCreateTopics'
  | 'mayBeReplaced'
  | keyof BrokerTime
>;

/** The broker's interface for gateways. These methods throw nothing but AssertionErrors. */
export interface RequestHandler {
  /** What clients learn about this broker at their hello, before their login. */
  readonly greeting: BrokerHello;
  /** The gateway reports every refusal that it sends to this table. */
  readonly refusals?: RefusalTable;
  /**
   * The gateway adds this to the offsets in responses and pushes (storage/shift/state.ts). Acknowledgements of sends
   * have it already.
   */
  readonly offsetShift?: number;
  /**
   * Called after the login and before any request of the session.
   * @returns an error to reject the session: the connection is closed with it
   */
  opened(session: Session, hello: RequestBody<'hello'>): LedgerError | null;
  /** Handles every request but Op.hello, Op.authenticate and Op.relay. */
  request(session: Session, request: Request): void;
  /** `session.congested` became false again. */
  drained(session: Session): void;
  /**
   * The connection is closed; unanswered requests are dropped. Called once, and only if opened() accepted the session.
   */
  closed(session: Session): void;
}
