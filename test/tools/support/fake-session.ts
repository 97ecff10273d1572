import { atOnce, NO_LIMIT } from '../../../src/base/task.ts';
import type { Identity } from '../../../src/broker/admin/access/identity.ts';
import type { LargeBody, Session } from '../../../src/broker/requests/session.ts';
import type { ErrorCode } from '../../../src/protocol/errors.ts';
import type { ItemErrors } from '../../../src/protocol/item-errors.ts';
import type { Pushes, PushKindNumber, RequestOp, Responses } from '../../../src/protocol/operations.ts';

let lastId = 0;

const built = <T extends object>(body: LargeBody<T>): T => (typeof body === 'function' ? atOnce(body(NO_LIMIT)) : body);

/** A client session that records everything the broker sends. */
export class FakeSession implements Session {
  readonly id = ++lastId;
  readonly clientId = `client-${this.id}`;
  readonly namespace = '';
  readonly agent = 'test/1.0';
  readonly zone = '';
  readonly address = '127.0.0.1:1';
  identity: Identity | null = null;
  congested = false;
  readonly hasCapacity = true;
  closed = false;
  isMuted = false;
  /** Response body or error code, by request id. */
  readonly answers = new Map<number, unknown>();
  /** Detail texts of errors, by request id. */
  readonly details = new Map<number, string>();
  readonly raws = new Map<number, Uint8Array>();
  readonly pushes: unknown[] = [];
  readonly ended: string[] = [];
  answerCount = 0;

  get isEnding(): boolean {
    return this.isMuted || this.ended.length > 0;
  }

  #answer(requestId: number, answer: unknown): void {
    if (this.answers.has(requestId)) throw new Error(`request ${requestId} is answered twice`);
    this.answerCount++;
    this.answers.set(requestId, answer);
  }
  respond<O extends Exclude<RequestOp, 10>>(
    _op: O,
    requestId: number,
    body: Responses[O],
    raw?: Uint8Array,
    headroomBytes = 0,
  ): void {
    // Like the text of a refusal, those of single items are kept apart from the codes.
    const { causes, ...rest } = body as Partial<ItemErrors>;
    this.#answer(requestId, causes === undefined ? body : rest);
    if (causes !== undefined) this.details.set(requestId, causes.map(({ text }) => text).join('\n'));
    if (raw !== undefined) this.raws.set(requestId, raw.subarray(headroomBytes));
  }
  respondInSteps<O extends Exclude<RequestOp, 10 | 11>>(op: O, requestId: number, body: LargeBody<Responses[O]>): void {
    this.respond(op, requestId, built(body));
  }
  whenCapacity(begin: () => void): void {
    begin();
  }
  refuse(requestId: number, code: ErrorCode, detail?: string): void {
    this.#answer(requestId, code);
    if (detail !== undefined) this.details.set(requestId, detail);
  }
  sendAck(requestId: number, error: number, baseOffset: number, logTimeMs: number): void {
    this.#answer(requestId, [error, baseOffset, logTimeMs]);
  }
  sendAckParts(requestId: number, results: ArrayLike<number>, causes?: readonly (string | undefined)[]): void {
    if (causes !== undefined) this.details.set(requestId, causes.filter(Boolean).join('\n'));
    this.#answer(requestId, Array.from(results));
  }
  mute(): void {
    this.isMuted = true;
  }
  end(code: ErrorCode, detail: string): void {
    this.ended.push(`${code}: ${detail}`);
  }
  push<K extends PushKindNumber>(_kind: K, body: Pushes[K]): void {
    this.pushes.push(body);
  }
  pushInSteps<K extends PushKindNumber>(kind: K, body: LargeBody<Pushes[K]>): void {
    this.push(kind, built(body));
  }
}
