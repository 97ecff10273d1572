import { AssertionError } from '../base/assert.ts';
import { RenewedMap } from '../base/renewed-map.ts';
import type { Budget, Task } from '../base/task.ts';
import type { Identity } from '../broker/admin/access/identity.ts';
import type { Asked, RefusalTable } from '../broker/requests/refusals/refusal-table.ts';
import type { LargeBody, Request, Session } from '../broker/requests/session.ts';
import { withShiftedOffsets } from '../broker/storage/shift/bodies.ts';
import type { FrameConnection } from '../io/net.ts';
import type { Scheduler } from '../io/scheduler.ts';
import { ERRORS, type ErrorCode, errorCodeOf } from '../protocol/errors.ts';
import { encodePush, encodeRefusal, encodeResponse, pushHeader, responseHeader } from '../protocol/frame.ts';
import { encodeLargeFrame } from '../protocol/large-frame.ts';
import type { BodyCodec } from '../protocol/operations/operation.ts';
import {
  isPoll,
  isWait,
  Op,
  operationOf,
  PUSHES,
  type Pushes,
  PushKind,
  type PushKindNumber,
  type RequestBody,
  type RequestOp,
  type Responses,
  type SendOp,
} from '../protocol/operations.ts';
import { SendAckWriter } from '../protocol/send-acks.ts';
import { Backlog } from './backlog.ts';
import { type LargeResponses, UnfinishedFrames } from './large-frames.ts';
import type { GatewayLimits } from './limits.ts';
import { RequestKind } from './request-kind.ts';
import type { Traffic } from './traffic.ts';

const NO_FRAME = new Uint8Array(0);

/** Callbacks from a session to its gateway. */
export interface SessionOwner {
  readonly limits: GatewayLimits;
  readonly traffic: Traffic;
  readonly refusals?: RefusalTable | undefined;
  readonly scheduler: Scheduler;
  readonly largeResponses: LargeResponses;
  readonly waitingBacklogs: Set<Backlog>;
  offsetShift(): number;
  /** The session has queued acknowledgements: call flushAcks() at the end of this turn. Called once per turn. */
  acksWaiting(session: ClientSession): void;
  drained(session: ClientSession): void;
  /** A frame could not be built, and the connection is being closed. */
  failed(session: ClientSession, error: unknown): void;
  /** A request was answered; drain() waits for this. */
  answered(session: ClientSession): void;
}

/** Takes the frames that a session has received, in their order. */
export interface FrameReceiver {
  handle(frame: Uint8Array): void;
  /** No frame waits any more. */
  caughtUp(): void;
}

/**
 * A client connection after its hello. It encodes answers as frames, and counts unanswered requests and their raw
 * bytes, which use up the send window.
 */
export class ClientSession implements Session {
  readonly id: number;
  readonly clientId: string;
  readonly namespace: string;
  readonly zone: string;
  readonly agent: string;
  readonly address: string;
  readonly identity: Identity | null;
  readonly #connection: FrameConnection;
  readonly #owner: SessionOwner;
  /** Unanswered requests, with the size of their raw bytes. admit() bounds their number. */
  readonly #pending = new RenewedMap<number, Asked & { readonly rawBytes: number; readonly kind: RequestKind }>();
  readonly #polls: RequestKind;
  readonly #waits: RequestKind;
  readonly #others: RequestKind;
  #pendingRawBytes = 0;
  #isWindowFull = false;
  #paused = false;
  readonly #backlog: Backlog;
  /**
   * The broker is sending what it held back. Once that has used up the budget, the session counts as congested, which
   * stops it.
   */
  #catchingUp: 'no' | 'running' | 'stopped' = 'no';
  readonly #acks = new SendAckWriter();
  readonly #frames: UnfinishedFrames;
  #congested = false;
  #sentBytes = 0;
  /** Values at the last call of isStuck(). */
  #looked = { queuedBytes: 0, takenBytes: 0 };
  #closed = false;
  /** Whether the client has sent a message. */
  isProducer = false;
  /** mute(), end() or destroy() was called. */
  #isEnding = false;
  /** The connection has closed, and the session ends when its waiting frames are handled. */
  isGone = false;
  /** Between mute() and end(). */
  #isMuted = false;

  constructor(
    id: number,
    hello: RequestBody<'hello'>,
    identity: Identity | null,
    address: string,
    connection: FrameConnection,
    owner: SessionOwner,
    receiver: FrameReceiver,
  ) {
    this.id = id;
    this.clientId = hello.clientId;
    this.namespace = hello.namespace;
    this.zone = hello.zone;
    this.agent = hello.agentVersion === undefined ? hello.agent : `${hello.agent}/${hello.agentVersion}`;
    this.address = identity?.origin ?? address;
    this.identity = identity;
    this.#connection = connection;
    this.#owner = owner;
    this.#polls = new RequestKind('pulls and pops', owner.limits, true);
    this.#waits = new RequestKind('waits for results', owner.limits, true);
    this.#others = new RequestKind('requests', owner.limits, false);
    this.#frames = new UnfinishedFrames(
      owner.scheduler,
      owner.largeResponses,
      (frame) => this.#write(frame),
      this.#onEncoded,
    );
    this.#backlog = new Backlog(owner.scheduler, owner.waitingBacklogs, {
      handle: receiver.handle,
      catchUp: () => this.#catchUp(),
      framesWait: (doWait) => {
        this.#pauseOrResume();
        if (!doWait) receiver.caughtUp();
      },
    });
  }

  get congested(): boolean {
    // Answers to an ending session are dropped, so the broker must not build them.
    return this.#congested || this.#frames.count > 0 || this.#catchingUp === 'stopped' || this.isEnding;
  }
  get hasCapacity(): boolean {
    return this.#owner.largeResponses.hasCapacity;
  }
  get isEnding(): boolean {
    return !this.#closed && (this.#isEnding || this.isGone);
  }
  get closed(): boolean {
    return this.#closed;
  }
  /** Bytes that are queued for the client. */
  get queuedBytes(): number {
    return this.#connection.bufferedBytes;
  }
  /** Bytes of all whole frames in memory: queued, behind an unfinished frame, or received and not handled yet. */
  get heldBytes(): number {
    return this.queuedBytes + this.#frames.waitingBytes + this.#backlog.bytes;
  }
  /** Received frames that wait for a later turn. */
  get waitingFrames(): number {
    return this.#backlog.count;
  }
  /** Whether bytes have been queued for the client since the last call, and it has read none of them. */
  isStuck(): boolean {
    const { queuedBytes } = this;
    const takenBytes = this.#sentBytes - queuedBytes;
    const stuck = queuedBytes > 0 && this.#looked.queuedBytes > 0 && takenBytes === this.#looked.takenBytes;
    this.#looked = { queuedBytes, takenBytes };
    return stuck;
  }
  /** Waiting and unanswered requests, and unfinished frames. */
  get pending(): number {
    return this.#backlog.count + this.#pending.size + this.#frames.count;
  }
  get paused(): boolean {
    return this.#paused;
  }

  kindOf({ op, body }: Request): RequestKind {
    if (isPoll(op)) return this.#polls;
    return isWait(op, body) ? this.#waits : this.#others;
  }

  /** Passes a frame from the client to the receiver, in this turn or a later one. */
  receive(frame: Uint8Array): void {
    if (!this.#backlog.receive(frame)) this.#owner.traffic.framesPostponed++;
  }

  /** Registers a request. @returns why it is refused, or null */
  admit({ requestId, op, body, raw }: Request, kind: RequestKind): ErrorCode | null {
    // The client could not distinguish two answers with the same id.
    if (this.#pending.get(requestId) !== undefined) return 'BAD_REQUEST';
    if (kind.pending >= kind.maxPending) return 'TOO_MANY';

    this.#pending.set(requestId, { op, body, rawBytes: raw.length, kind });
    kind.pending++;
    this.#pendingRawBytes += raw.length;
    if (!this.#isWindowFull && this.#pendingRawBytes > this.#owner.limits.sendWindowBytes) {
      this.#isWindowFull = true;
      this.#pauseOrResume();
    }
    return null;
  }

  respond<O extends Exclude<RequestOp, SendOp>>(
    op: O,
    requestId: number,
    body: Responses[O],
    raw?: Uint8Array,
    headroomBytes?: number,
  ): void {
    const request = this.#settle(requestId);
    if (request === null) return;
    this.#owner.refusals?.answered(this, request, body);
    this.#send(encodeResponse(op, requestId, this.#shiftedResponse(op, body), raw, headroomBytes));
    this.#owner.answered(this);
  }

  respondInSteps<O extends Exclude<RequestOp, SendOp | typeof Op.pull>>(
    op: O,
    requestId: number,
    body: LargeBody<Responses[O]>,
  ): void {
    const request = this.#pending.get(requestId);
    if (request === undefined) return;
    if (typeof body !== 'function') this.#owner.refusals?.answered(this, request, body);
    // Settled afterwards: if the first step throws, the broker refuses the request.
    this.#sendInSteps(body, (built) => responseHeader(op, requestId, this.#shiftedResponse(op, built)));
    this.#settle(requestId);
    this.#owner.answered(this);
  }

  whenCapacity(begin: () => void): void {
    if (this.hasCapacity) begin();
    else if (!this.#closed) this.#owner.largeResponses.wait(this, () => this.#beginLate(begin));
  }

  refuse(requestId: number, code: ErrorCode, detail: string): void {
    const request = this.#settle(requestId);
    if (request === null) return;
    this.#owner.refusals?.refused(this, request, code, detail);
    this.#owner.traffic.errorCode(code);
    this.#send(encodeRefusal(requestId, code, detail));
    this.#owner.answered(this);
  }

  sendAck(requestId: number, error: number, baseOffset: number, logTimeMs: number): void {
    const request = this.#settle(requestId);
    if (request === null) return;
    if (error !== 0) this.#countPart(request, 0, error);
    this.#announceAcks();
    this.#acks.add(requestId, error, baseOffset, logTimeMs);
  }

  sendAckParts(requestId: number, results: ArrayLike<number>, causes?: readonly (string | undefined)[]): void {
    const request = this.#settle(requestId);
    if (request === null) return;
    for (let at = 0; at < results.length; at += 3)
      if (results[at] !== 0) this.#countPart(request, at / 3, results[at] as number, causes?.[at / 3]);
    this.#announceAcks();
    this.#acks.addParts(requestId, results, causes);
  }

  push<K extends PushKindNumber>(kind: K, body: Pushes[K]): void {
    if (!this.#closed) this.#send(encodePush(kind, this.#shiftedPush(kind, body)));
  }

  pushInSteps<K extends PushKindNumber>(kind: K, body: LargeBody<Pushes[K]>): void {
    if (!this.#closed) this.#sendInSteps(body, (built) => pushHeader(kind, this.#shiftedPush(kind, built)));
  }

  mute(): void {
    if (this.#isEnding) return;
    this.flushAcks();
    this.#isEnding = true;
    this.#isMuted = true;
    this.#backlog.clear();
  }

  end(code: ErrorCode, detail: string): void {
    if (this.#isMuted) {
      this.#isMuted = false;
      this.#isEnding = false;
    } else if (this.#isEnding) return;
    else this.flushAcks();
    this.push(PushKind.goAway, { error: ERRORS[code].number, detail });
    this.#isEnding = true;
    this.#backlog.clear();
    // Otherwise #onEncoded closes it.
    if (this.#frames.count === 0) this.#connection.close();
  }

  /**
   * Refuses waiting pulls, because the broker is stopping. The clients repeat them elsewhere. Nothing is lost, since a
   * pull changes no state. Yields after each pull.
   */
  *refusePulls(): Task {
    for (const [requestId, { op }] of this.#pending.entries()) {
      if (op === Op.pull) yield this.refuse(requestId, 'NOT_READY', 'the broker is stopping');
    }
  }

  /** Refuses a request that was never admitted. */
  refuseUnadmitted(requestId: number, code: ErrorCode, detail: string, request: Asked | null = null): void {
    this.#owner.refusals?.refused(this, request, code, detail);
    this.#owner.traffic.errorCode(code);
    this.#send(encodeRefusal(requestId, code, detail));
  }

  /** Closes the connection, and drops the frames in both directions. */
  destroy(): void {
    this.#isMuted = false;
    this.#isEnding = true;
    this.#backlog.clear();
    this.#connection.destroy();
  }

  /** The connection is gone. */
  markClosed(): void {
    this.#closed = true;
    this.#backlog.clear();
    this.#owner.largeResponses.forget(this);
    this.#frames.clear();
    this.#pending.clear();
    this.#pendingRawBytes = 0;
  }

  flushAcks(): void {
    if (this.#acks.empty) return;
    const frame = this.#acks.take();
    if (this.#closed) return;
    this.#send(frame);
    this.#owner.answered(this);
  }

  /** Marks a one-way send as done, without an answer. */
  settleOneWay(requestId: number): void {
    this.#settle(requestId);
  }

  #shiftedResponse<T>(op: RequestOp, body: T): T {
    const shift = this.#owner.offsetShift();
    return shift === 0 ? body : withShiftedOffsets(operationOf(op)?.response as BodyCodec<T>, body, shift);
  }

  #shiftedPush<K extends PushKindNumber>(kind: K, body: Pushes[K]): Pushes[K] {
    return withShiftedOffsets(PUSHES[kind], body, this.#owner.offsetShift());
  }

  #countPart(request: Asked, part: number, error: number, cause?: string): void {
    this.#owner.traffic.error(error);
    this.#owner.refusals?.refused(this, request, errorCodeOf(error), cause, part);
  }

  #announceAcks(): void {
    if (this.#acks.empty) this.#owner.acksWaiting(this);
  }

  /** @returns null if the request is not pending, or no longer */
  #settle(requestId: number): Asked | null {
    const request = this.#pending.take(requestId);
    if (request === undefined) return null;
    const { kind, rawBytes } = request;
    kind.pending--;
    this.#pendingRawBytes -= rawBytes;
    // Resume only at half the window: resuming at each answer would read one frame at a time.
    if (this.#isWindowFull && this.#pendingRawBytes <= this.#owner.limits.sendWindowBytes / 2) {
      this.#isWindowFull = false;
      this.#pauseOrResume();
    }
    return request;
  }

  #pauseOrResume(): void {
    const paused = this.#isWindowFull || this.#backlog.count > 0;
    if (paused === this.#paused) return;
    this.#paused = paused;
    if (paused) this.#connection.pause();
    else this.#connection.resume();
  }

  /** @returns false if the budget ended first */
  #catchUp(): boolean {
    if (this.congested || this.#closed) return true;
    this.#catchingUp = 'running';
    this.#owner.drained(this);
    const isComplete = this.#catchingUp === 'running';
    this.#catchingUp = 'no';
    return isComplete;
  }

  #sendInSteps<T extends object>(body: LargeBody<T>, headerOf: (built: T) => unknown[]): void {
    if (this.#isEnding) return;
    const encoding = frameOf(body, headerOf, this.#owner.scheduler);
    const first = encoding.next();
    if (first.done === true) this.#send(first.value);
    else this.#frames.add(this.#guarded(encoding));
  }

  #beginLate(begin: () => void): void {
    try {
      if (!this.isEnding) begin();
    } catch (error) {
      this.#fail(error);
    }
  }

  *#guarded(encoding: Task<Uint8Array>): Task<Uint8Array> {
    try {
      return yield* encoding;
    } catch (error) {
      this.#fail(error);
      return NO_FRAME;
    }
  }

  /**
   * A broken invariant ends the process. Any other error ends only this connection: its request can no longer be
   * refused.
   */
  #fail(error: unknown): void {
    if (error instanceof AssertionError) throw error;
    this.#owner.failed(this, error);
    this.destroy();
  }

  #send(frame: Uint8Array): void {
    if (this.#isEnding) return;
    if (this.#catchingUp === 'running' && this.#owner.scheduler.shouldYield()) this.#catchingUp = 'stopped';
    // The bound of #write() also applies to the frames that wait for an unfinished one.
    if (this.#frames.waitingBytes > 2 * this.#owner.limits.maxConnectionBufferBytes) this.destroy();
    else this.#frames.send(frame);
  }

  #write(frame: Uint8Array): void {
    if (this.#closed || frame === NO_FRAME) return;
    const connection = this.#connection;
    const bound = this.#owner.limits.maxConnectionBufferBytes;
    const queuedBytes = connection.bufferedBytes;
    this.#sentBytes += frame.length;
    this.#owner.traffic.out(frame.length);
    // A client that reads nothing while answers accumulate is gone or stuck, and must not use up the broker's memory.
    if (queuedBytes > 2 * bound) {
      this.destroy();
      return;
    }
    if (!this.#congested && queuedBytes + frame.length <= bound) {
      connection.send(frame);
      return;
    }
    // While the session is congested, every frame reports when it was flushed. So the last one certainly finds the
    // queue short.
    this.#congested = true;
    connection.send(frame, this.#onFlushed);
  }

  readonly #onFlushed = (): void => {
    if (!this.#congested || this.#closed) return;
    if (this.#connection.bufferedBytes > this.#owner.limits.maxConnectionBufferBytes / 2) return;
    this.#congested = false;
    if (!this.congested) this.#backlog.drained();
  };

  readonly #onEncoded = (): void => {
    this.#owner.answered(this);
    if (this.#isMuted || this.#closed) return;
    if (this.#isEnding) this.#connection.close();
    else if (!this.congested) this.#backlog.drained();
  };
}

function* frameOf<T extends object>(
  body: LargeBody<T>,
  headerOf: (built: T) => unknown[],
  budget: Budget,
): Task<Uint8Array> {
  return yield* encodeLargeFrame(headerOf(typeof body === 'function' ? yield* body(budget) : body), budget);
}
